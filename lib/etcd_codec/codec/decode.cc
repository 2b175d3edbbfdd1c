// SPDX-License-Identifier: Apache-2.0
//
// Decoding of RangeRequest, PutRequest, DeleteRangeRequest and TxnRequest.
#include "codec/decode.h"

#include <algorithm>
#include <utility>

#include "codec/wire.h"

namespace keyway::api_etcd {
namespace {

// An enum of the wire as the kernel's byte; whatever does not fit is an unknown value.
// Protobuf reads only the low 32 bits of an enum.
uint8_t EnumByte(uint64_t value) {
  return static_cast<uint8_t>(std::min(static_cast<uint32_t>(value), 255u));
}

template <typename Flags>
void SetFlag(bool is_set, Flags flag, Flags* flags) {
  *flags = static_cast<Flags>(is_set ? *flags | flag : *flags & ~flag);
}

struct TxnDecoder {
  Arena* arena;
  TxnInfo* info;
  size_t elements_left;

  Decoded Txn(kw_slice message, kw_txn* out, uint32_t depth);
  Decoded Compare(kw_slice message, kw_cmp* out);
  Decoded Op(kw_slice message, kw_op* out, uint32_t depth);
};

Decoded TxnDecoder::Compare(kw_slice message, kw_cmp* out) {
  WireReader reader(message);
  uint64_t number = 0;
  uint32_t union_field = 0;  // Which target_union was set last.
  int64_t union_number = 0;
  kw_slice union_value = {};
  while (reader.Next()) {
    switch (reader.field()) {
      case 1:
        if (reader.Number(&number)) out->relation = EnumByte(number);
        break;
      case 2:
        if (reader.Number(&number)) out->target = EnumByte(number);
        break;
      case 3:
        reader.Bytes(&out->key);
        break;
      case 4:
      case 5:
      case 6:
      case 8:
        if (reader.Signed(&union_number)) union_field = reader.field();
        break;
      case 7:
        if (reader.Bytes(&union_value)) union_field = 7;
        break;
      case 64:
        reader.Bytes(&out->end);
        break;
      default:
        break;
    }
  }
  // A union of another target than `target` counts as unset.
  if (union_field != 0 && union_field == out->target + 4) {
    if (union_field == 7) {
      out->value = union_value;
    } else {
      out->number = union_number;
    }
  }
  return reader.ok() ? Decoded::kOk : Decoded::kMalformed;
}

// RequestOp is a oneof. As in protobuf, another member replaces the previous one, and a repeated member is merged.
Decoded TxnDecoder::Op(kw_slice message, kw_op* out, uint32_t depth) {
  const TxnInfo info_before = *info;
  WireReader reader(message);
  uint32_t member = 0;
  kw_range* range = nullptr;
  kw_txn* txn = nullptr;
  RangeInfo range_info;
  while (reader.Next()) {
    kw_slice request = {};
    if (reader.field() > 4 || !reader.Bytes(&request)) continue;
    const uint32_t previous = std::exchange(member, reader.field());
    if (previous != 0 && previous != member) {
      *out = {};
      *info = info_before;
      range_info = {};
      if (range != nullptr) *range = {};
      if (txn != nullptr) *txn = {};
    }
    Decoded decoded = Decoded::kOk;
    if (member == 1) {
      if (range == nullptr) range = arena->Array<kw_range>(1);
      out->kind = KW_OP_RANGE;
      out->range = range;
      decoded = DecodeRange(request, range, &range_info);
    } else if (member == 4) {
      if (txn == nullptr) txn = arena->Array<kw_txn>(1);
      out->kind = KW_OP_TXN;
      out->txn = txn;
      decoded = Txn(request, txn, depth + 1);
    } else {
      decoded = member == 2 ? DecodePut(request, out) : DecodeDeleteRange(request, out);
    }
    if (decoded != Decoded::kOk) return decoded;
  }
  // Without a member the kind stays 0. The kernel answers KEY_NOT_FOUND, as etcd does for an unset operation.
  if (member != 1) info->is_read_only = false;
  if (member == 1 && !range_info.is_serializable) info->is_serializable = false;
  return reader.ok() ? Decoded::kOk : Decoded::kMalformed;
}

// Appends to the elements that `out` already has. Their copies count against the limit again, which bounds the memory
// that a transaction in many pieces can take.
Decoded TxnDecoder::Txn(kw_slice message, kw_txn* out, uint32_t depth) {
  if (depth > kTxnDepthMax) return Decoded::kTooManyOps;
  WireReader counter(message);
  size_t filled[4] = {0, out->cmp_count, out->then_count, out->else_count};
  size_t counts[4] = {0, filled[1], filled[2], filled[3]};
  kw_slice element = {};
  while (counter.Next()) {
    if (counter.field() <= 3 && counter.Bytes(&element)) ++counts[counter.field()];
  }
  if (!counter.ok()) return Decoded::kMalformed;
  const size_t elements = counts[1] + counts[2] + counts[3];
  if (elements > elements_left) return Decoded::kTooManyOps;
  elements_left -= elements;

  auto* const cmps = arena->Array<kw_cmp>(counts[1]);
  auto* const then_ops = arena->Array<kw_op>(counts[2]);
  auto* const else_ops = arena->Array<kw_op>(counts[3]);
  std::copy_n(out->cmps, filled[1], cmps);
  std::copy_n(out->then_ops, filled[2], then_ops);
  std::copy_n(out->else_ops, filled[3], else_ops);
  *out = {cmps, then_ops, else_ops, counts[1], counts[2], counts[3]};
  WireReader reader(message);
  while (reader.Next()) {
    const uint32_t field = reader.field();
    if (field > 3 || !reader.Bytes(&element)) continue;
    Decoded decoded = Decoded::kOk;
    if (field == 1) decoded = Compare(element, &cmps[filled[1]++]);
    if (field == 2) decoded = Op(element, &then_ops[filled[2]++], depth);
    if (field == 3) decoded = Op(element, &else_ops[filled[3]++], depth);
    if (decoded != Decoded::kOk) return decoded;
  }
  return reader.ok() ? Decoded::kOk : Decoded::kMalformed;
}

}  // namespace

Decoded DecodeRange(kw_slice message, kw_range* out, RangeInfo* info) {
  WireReader reader(message);
  uint64_t number = 0;
  bool is_set = false;
  while (reader.Next()) {
    switch (reader.field()) {
      case 1:
        reader.Bytes(&out->key);
        break;
      case 2:
        reader.Bytes(&out->end);
        break;
      case 3:
        reader.Signed(&out->limit);
        break;
      case 4:
        reader.Signed(&out->revision);
        break;
      case 5:
        if (reader.Number(&number)) out->sort_order = EnumByte(number);
        break;
      case 6:
        if (reader.Number(&number)) out->sort_target = EnumByte(number);
        break;
      case 7:
        reader.Bool(&info->is_serializable);
        break;
      case 8:
        if (reader.Bool(&is_set)) SetFlag(is_set, uint8_t{KW_RANGE_KEYS_ONLY}, &out->flags);
        break;
      case 9:
        if (reader.Bool(&is_set)) SetFlag(is_set, uint8_t{KW_RANGE_COUNT_ONLY}, &out->flags);
        break;
      case 10:
        reader.Signed(&out->mod_min);
        break;
      case 11:
        reader.Signed(&out->mod_max);
        break;
      case 12:
        reader.Signed(&out->create_min);
        break;
      case 13:
        reader.Signed(&out->create_max);
        break;
      default:
        break;
    }
  }
  if (out->limit < 0) out->limit = 0;
  return reader.ok() ? Decoded::kOk : Decoded::kMalformed;
}

Decoded DecodePut(kw_slice message, kw_op* out) {
  out->kind = KW_OP_PUT;
  WireReader reader(message);
  bool is_set = false;
  while (reader.Next()) {
    switch (reader.field()) {
      case 1:
        reader.Bytes(&out->key);
        break;
      case 2:
        reader.Bytes(&out->value);
        break;
      case 3:
        reader.Signed(&out->lease);
        break;
      case 4:
        if (reader.Bool(&is_set)) SetFlag(is_set, uint32_t{KW_PUT_PREV_KV}, &out->flags);
        break;
      case 5:
        if (reader.Bool(&is_set)) SetFlag(is_set, uint32_t{KW_PUT_IGNORE_VALUE}, &out->flags);
        break;
      case 6:
        if (reader.Bool(&is_set)) SetFlag(is_set, uint32_t{KW_PUT_IGNORE_LEASE}, &out->flags);
        break;
      default:
        break;
    }
  }
  return reader.ok() ? Decoded::kOk : Decoded::kMalformed;
}

Decoded DecodeDeleteRange(kw_slice message, kw_op* out) {
  out->kind = KW_OP_DELETE;
  WireReader reader(message);
  bool is_set = false;
  while (reader.Next()) {
    switch (reader.field()) {
      case 1:
        reader.Bytes(&out->key);
        break;
      case 2:
        reader.Bytes(&out->end);
        break;
      case 3:
        if (reader.Bool(&is_set)) SetFlag(is_set, uint32_t{KW_DELETE_PREV_KV}, &out->flags);
        break;
      default:
        break;
    }
  }
  return reader.ok() ? Decoded::kOk : Decoded::kMalformed;
}

Decoded DecodeTxn(kw_slice message, Arena* arena, kw_txn* out, TxnInfo* info) {
  // A valid compare or operation takes at least four bytes, so this bound refuses only messages that are full of empty
  // ones. A few of those pass, because the kernel has etcd's errors for them.
  constexpr size_t kElementBytesMin = 4, kElementsAlwaysAllowed = 1 << 16;
  TxnDecoder decoder{arena, info, std::max(message.len / kElementBytesMin, kElementsAlwaysAllowed)};
  *out = {};
  return decoder.Txn(message, out, 0);
}

}  // namespace keyway::api_etcd
