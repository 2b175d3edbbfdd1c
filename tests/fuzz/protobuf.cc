// SPDX-License-Identifier: Apache-2.0
//
// Compares the hand-written decoder of the hot requests with libprotobuf. The first byte selects the request type.
#include <google/protobuf/io/coded_stream.h>

#include <algorithm>

#include "codec/decode.h"
#include "etcd/rpc.pb.h"
#include "target.h"

namespace keyway::fuzz {
namespace {

namespace pb = etcdserverpb;
using api_etcd::Decoded;

bool IsSame(kw_slice ours, const std::string& theirs) {
  return std::string_view(reinterpret_cast<const char*>(ours.ptr), ours.len) == theirs;
}

// The decoder maps every enum value that does not fit a byte to 255.
bool IsSameEnum(uint32_t ours, int theirs) { return ours == std::min(static_cast<uint32_t>(theirs), 255U); }

bool HasFlag(uint32_t flags, uint32_t flag) { return (flags & flag) != 0; }

bool IsSame(const kw_range& ours, const pb::RangeRequest& theirs) {
  return IsSame(ours.key, theirs.key()) && IsSame(ours.end, theirs.range_end()) &&
         ours.limit == std::max<int64_t>(theirs.limit(), 0) && ours.revision == theirs.revision() &&
         IsSameEnum(ours.sort_order, theirs.sort_order()) &&
         IsSameEnum(ours.sort_target, theirs.sort_target()) &&
         HasFlag(ours.flags, KW_RANGE_KEYS_ONLY) == theirs.keys_only() &&
         HasFlag(ours.flags, KW_RANGE_COUNT_ONLY) == theirs.count_only() &&
         ours.mod_min == theirs.min_mod_revision() && ours.mod_max == theirs.max_mod_revision() &&
         ours.create_min == theirs.min_create_revision() && ours.create_max == theirs.max_create_revision();
}

bool IsSame(const kw_op& ours, const pb::PutRequest& theirs) {
  return ours.kind == KW_OP_PUT && IsSame(ours.key, theirs.key()) && IsSame(ours.value, theirs.value()) &&
         ours.lease == theirs.lease() && HasFlag(ours.flags, KW_PUT_PREV_KV) == theirs.prev_kv() &&
         HasFlag(ours.flags, KW_PUT_IGNORE_VALUE) == theirs.ignore_value() &&
         HasFlag(ours.flags, KW_PUT_IGNORE_LEASE) == theirs.ignore_lease();
}

bool IsSame(const kw_op& ours, const pb::DeleteRangeRequest& theirs) {
  return ours.kind == KW_OP_DELETE && IsSame(ours.key, theirs.key()) &&
         IsSame(ours.end, theirs.range_end()) && HasFlag(ours.flags, KW_DELETE_PREV_KV) == theirs.prev_kv();
}

// Returns the number that a compare tests against. The getter of an unset oneof member returns zero.
int64_t GetOperand(const pb::Compare& compare) {
  switch (compare.target()) {
    case pb::Compare::VERSION:
      return compare.version();
    case pb::Compare::CREATE:
      return compare.create_revision();
    case pb::Compare::MOD:
      return compare.mod_revision();
    case pb::Compare::LEASE:
      return compare.lease();
    default:
      return 0;
  }
}

bool IsSame(const kw_cmp& ours, const pb::Compare& theirs) {
  return IsSame(ours.key, theirs.key()) && IsSame(ours.end, theirs.range_end()) &&
         IsSameEnum(ours.relation, theirs.result()) && IsSameEnum(ours.target, theirs.target()) &&
         ours.number == GetOperand(theirs) &&
         IsSame(ours.value, theirs.target() == pb::Compare::VALUE ? theirs.value() : "");
}

bool IsSame(const kw_txn& ours, const pb::TxnRequest& theirs);

bool IsSame(const kw_op& ours, const pb::RequestOp& theirs) {
  if (theirs.has_request_range())
    return ours.kind == KW_OP_RANGE && IsSame(*ours.range, theirs.request_range());
  if (theirs.has_request_put()) return IsSame(ours, theirs.request_put());
  if (theirs.has_request_delete_range()) return IsSame(ours, theirs.request_delete_range());
  if (theirs.has_request_txn()) return ours.kind == KW_OP_TXN && IsSame(*ours.txn, theirs.request_txn());
  return ours.kind == 0;
}

bool IsSame(const kw_txn& ours, const pb::TxnRequest& theirs) {
  const auto is_same_list = [](const auto* first, size_t count, const auto& list) {
    return std::equal(first, first + count, list.begin(), list.end(),
                      [](const auto& left, const auto& right) { return IsSame(left, right); });
  };
  return is_same_list(ours.cmps, ours.cmp_count, theirs.compare()) &&
         is_same_list(ours.then_ops, ours.then_count, theirs.success()) &&
         is_same_list(ours.else_ops, ours.else_count, theirs.failure());
}

// Reports whether `bytes` may hold a tag or a length of five bytes or more. libprotobuf refuses or truncates those,
// and Go, which the decoder follows, does not. Only the decoded values can be compared for such an input.
bool MayHaveLongVarint(std::string_view bytes) {
  const auto is_continued = [](char byte, int /*unused*/) { return (byte & 0x80) != 0; };
  return std::search_n(bytes.begin(), bytes.end(), 4, 0, is_continued) != bytes.end();
}

template <typename Message, typename Request>
void CompareDecoders(std::string_view bytes, Decoded decoded, const Request& ours) {
  if (decoded == Decoded::kTooManyOps) return;
  google::protobuf::io::CodedInputStream stream(reinterpret_cast<const uint8_t*>(bytes.data()),
                                                static_cast<int>(bytes.size()));
  stream.SetRecursionLimit(4096);
  Message theirs;
  const bool is_valid = theirs.ParseFromCodedStream(&stream) && stream.ConsumedEntireMessage();
  if (is_valid && decoded == Decoded::kOk) {
    Require(IsSame(ours, theirs), "both decoders return the same request");
  } else {
    Require(is_valid == (decoded == Decoded::kOk) || MayHaveLongVarint(bytes),
            "both decoders accept the same bytes");
  }
}

}  // namespace

void FuzzInput(std::string_view input) {
  if (input.empty()) return;
  const std::string_view bytes = input.substr(1);
  const kw_slice message = {reinterpret_cast<const uint8_t*>(bytes.data()), bytes.size()};
  kw_op op = {};
  if (input[0] == 'r') {
    kw_range range = {};
    api_etcd::RangeInfo info;
    CompareDecoders<pb::RangeRequest>(bytes, api_etcd::DecodeRange(message, &range, &info), range);
  } else if (input[0] == 'p') {
    CompareDecoders<pb::PutRequest>(bytes, api_etcd::DecodePut(message, &op), op);
  } else if (input[0] == 'd') {
    CompareDecoders<pb::DeleteRangeRequest>(bytes, api_etcd::DecodeDeleteRange(message, &op), op);
  } else {
    api_etcd::Arena arena;
    kw_txn txn = {};
    api_etcd::TxnInfo info;
    CompareDecoders<pb::TxnRequest>(bytes, api_etcd::DecodeTxn(message, &arena, &txn, &info), txn);
  }
}

std::vector<std::string> MakeSeeds() {
  pb::TxnRequest txn;
  pb::Compare& compare = *txn.add_compare();
  compare.set_key("key");
  compare.set_target(pb::Compare::MOD);
  compare.set_mod_revision(300);
  pb::RangeRequest& range = *txn.add_success()->mutable_request_range();
  range.set_key("a");
  range.set_limit(-1);
  range.set_sort_order(pb::RangeRequest::DESCEND);
  pb::PutRequest& put = *txn.add_success()->mutable_request_put();
  put.set_key("key");
  put.set_value("value");
  pb::DeleteRangeRequest& erase =
      *txn.add_failure()->mutable_request_txn()->add_success()->mutable_request_delete_range();
  erase.set_range_end("z");
  erase.set_prev_kv(true);
  return {"r" + range.SerializeAsString(), "p" + put.SerializeAsString(), "d" + erase.SerializeAsString(),
          "t" + txn.SerializeAsString()};
}

}  // namespace keyway::fuzz
