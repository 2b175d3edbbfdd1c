// SPDX-License-Identifier: Apache-2.0
#include "kernel/state/proposal.h"

#include "kernel/base/bytes.h"
#include "kernel/base/prefetch.h"
#include "kernel/mvcc/mvcc.h"
#include "kernel/state/rules.h"

namespace keyway::core {
namespace {

constexpr uint8_t kNamesCaller = 0x80;  // In the byte of the kind.
// What an operation and a compare take at least.
constexpr size_t kOpBytesMin = 4, kCmpBytesMin = 5;

// Signed numbers travel as their two's complement bits: negative ones are rare and long.
void PutSigned(std::string* out, int64_t value) { PutVarint(out, static_cast<uint64_t>(value)); }
int64_t Signed(Reader* reader) { return static_cast<int64_t>(reader->Varint()); }
kw_slice SliceOf(Reader* reader) { return ToSlice(reader->Bytes()); }

// Starts a proposal; the returned offset is for EndProposal.
size_t BeginProposal(const ProposalSource& source, ProposalKind kind, std::string* out,
                     uint8_t version_min = 1) {
  size_t start = out->size();
  char head[4 + 8 + 8 + 1] = {};
  std::memcpy(head + 4, &source.origin, 8);
  std::memcpy(head + 12, &source.id, 8);
  head[20] = static_cast<char>(static_cast<uint8_t>(kind) | kNamesCaller);
  out->append(head, sizeof head);
  PutCaller(source.caller, out, version_min);
  return start;
}

void EndProposal(size_t start, std::string* out) {
  uint32_t length = static_cast<uint32_t>(out->size() - start - 4);
  std::memcpy(out->data() + start, &length, 4);
}

void EncodeRange(const kw_range& range, std::string* out) {
  PutBytes(out, ToView(range.key));
  PutBytes(out, ToView(range.end));
  for (int64_t number :
       {range.revision, range.limit, range.mod_min, range.mod_max, range.create_min, range.create_max}) {
    PutSigned(out, number);
  }
  out->push_back(static_cast<char>(range.sort_target));
  out->push_back(static_cast<char>(range.sort_order));
  out->push_back(static_cast<char>(range.flags));
}

void DecodeRange(Reader* reader, kw_range* range) {
  range->key = SliceOf(reader);
  range->end = SliceOf(reader);
  for (int64_t* number : {&range->revision, &range->limit, &range->mod_min, &range->mod_max,
                          &range->create_min, &range->create_max}) {
    *number = Signed(reader);
  }
  range->sort_target = reader->Byte();
  range->sort_order = reader->Byte();
  range->flags = reader->Byte();
}

void EncodeTxn(const kw_txn& txn, std::string* out);

void EncodeOp(const kw_op& op, std::string* out) {
  if (op.kind == KW_OP_PUT) {  // Most are.
    char head[1 + 3 * kVarintBytesMax];
    head[0] = static_cast<char>(op.kind);
    char* end = WriteVarint(head + 1, op.flags);
    end = WriteVarint(end, static_cast<uint64_t>(op.lease));
    end = WriteVarint(end, op.key.len);
    out->append(head, static_cast<size_t>(end - head));
    out->append(ToView(op.key));
    return PutBytes(out, ToView(op.value));
  }
  out->push_back(static_cast<char>(op.kind));
  switch (op.kind) {
    case KW_OP_DELETE:
      PutVarint(out, op.flags);
      PutBytes(out, ToView(op.key));
      PutBytes(out, ToView(op.end));
      break;
    case KW_OP_RANGE:
      EncodeRange(*op.range, out);
      break;
    case KW_OP_TXN:
      EncodeTxn(*op.txn, out);
      break;
    default:
      KW_UNREACHABLE();  // CheckTxn refused it.
  }
}

void EncodeTxn(const kw_txn& txn, std::string* out) {
  char head[3 * kVarintBytesMax];
  char* end = WriteVarint(head, txn.cmp_count);
  end = WriteVarint(end, txn.then_count);
  end = WriteVarint(end, txn.else_count);
  out->append(head, static_cast<size_t>(end - head));
  for (size_t i = 0; i < txn.cmp_count; ++i) {
    const kw_cmp& cmp = txn.cmps[i];
    PutVarint(out, cmp.target);
    PutVarint(out, cmp.relation);
    PutBytes(out, ToView(cmp.key));
    PutBytes(out, ToView(cmp.end));
    if (cmp.target == KW_CMP_VALUE) {
      PutBytes(out, ToView(cmp.value));
    } else {
      PutSigned(out, cmp.number);
    }
  }
  for (size_t i = 0; i < txn.then_count; ++i) EncodeOp(txn.then_ops[i], out);
  for (size_t i = 0; i < txn.else_count; ++i) EncodeOp(txn.else_ops[i], out);
}

// `owed`: bytes that what follows behind this txn takes at least, by the counts of the txns around it. So all
// counts together are covered by the bytes that are there, before memory is taken for any.
bool DecodeTxn(Reader* reader, Arena* arena, size_t depth, size_t owed, bool is_format1, kw_txn* txn);

bool DecodeOps(Reader* reader, Arena* arena, size_t depth, size_t owed, bool is_format1, size_t count,
               const kw_op** out) {
  kw_op* ops = arena->NewArray<kw_op>(count);
  for (size_t i = 0; i < count; ++i) {
    kw_op& op = ops[i];
    op.kind = reader->Byte();
    switch (op.kind) {
      case KW_OP_PUT:
        op.flags = static_cast<uint32_t>(reader->Varint());
        op.lease = Signed(reader);
        op.key = SliceOf(reader);
        op.value = SliceOf(reader);
        break;
      case KW_OP_DELETE:
        op.flags = static_cast<uint32_t>(reader->Varint());
        op.key = SliceOf(reader);
        op.end = SliceOf(reader);
        break;
      case KW_OP_RANGE: {
        kw_range* range = arena->New<kw_range>();
        DecodeRange(reader, range);
        op.range = range;
        break;
      }
      case KW_OP_TXN: {
        kw_txn* nested = arena->New<kw_txn>();
        const size_t owed_behind = owed + (count - i - 1) * kOpBytesMin;
        if (!DecodeTxn(reader, arena, depth + 1, owed_behind, is_format1, nested)) return false;
        op.txn = nested;
        break;
      }
      default:
        return false;
    }
    if (!reader->ok()) return false;
  }
  *out = ops;
  return true;
}

bool DecodeTxn(Reader* reader, Arena* arena, size_t depth, size_t owed, bool is_format1, kw_txn* txn) {
  if (depth > mvcc::kTxnDepthMax) return false;
  txn->cmp_count = reader->Varint();
  txn->then_count = reader->Varint();
  txn->else_count = reader->Varint();
  const size_t rest = reader->remaining();
  if (txn->cmp_count > rest || txn->then_count > rest || txn->else_count > rest) return false;
  const size_t owed_else = owed + txn->else_count * kOpBytesMin;
  if (txn->cmp_count * kCmpBytesMin + txn->then_count * kOpBytesMin + owed_else > rest) return false;
  kw_cmp* cmps = arena->NewArray<kw_cmp>(txn->cmp_count);
  for (size_t i = 0; i < txn->cmp_count; ++i) {
    kw_cmp& cmp = cmps[i];
    // Format 1 wrote one byte each, even for the values above 127 that a client can send.
    cmp.target = static_cast<uint32_t>(is_format1 ? reader->Byte() : reader->Varint());
    cmp.relation = static_cast<uint32_t>(is_format1 ? reader->Byte() : reader->Varint());
    cmp.key = SliceOf(reader);
    cmp.end = SliceOf(reader);
    if (cmp.target == KW_CMP_VALUE) {
      cmp.value = SliceOf(reader);
    } else {
      cmp.number = Signed(reader);
    }
  }
  txn->cmps = cmps;
  return reader->ok() &&
         DecodeOps(reader, arena, depth, owed_else, is_format1, txn->then_count, &txn->then_ops) &&
         DecodeOps(reader, arena, depth, owed, is_format1, txn->else_count, &txn->else_ops);
}

// False: it is of no kind that is known here.
bool DecodeBody(Reader* reader, Arena* arena, bool is_format1, Proposal* proposal) {
  switch (proposal->kind) {
    case ProposalKind::kTxn:
      (void)reader->Byte();
      proposal->txn = {};
      return DecodeTxn(reader, arena, 0, 0, is_format1, &proposal->txn);
    case ProposalKind::kCompact:
      proposal->revision = Signed(reader);
      return true;
    case ProposalKind::kLeaseGrant:
    case ProposalKind::kLeaseRevoke:
    case ProposalKind::kLeaseCheckpoint:
      proposal->lease = Signed(reader);
      proposal->ttl_s = Signed(reader);
      return true;
    case ProposalKind::kLeaseExpire:
      proposal->term = reader->Varint();
      proposal->lease = Signed(reader);
      return true;
    case ProposalKind::kMemberChange:
    case ProposalKind::kBootstrap:
    case ProposalKind::kFailover:
      proposal->member_change = reader->Bytes();
      return true;
    case ProposalKind::kDigestMark:
      return true;
    case ProposalKind::kDigestVerdict:
      proposal->verdict.mark = reader->Varint();
      proposal->verdict.agreed = reader->Byte() != 0;
      proposal->verdict.digest = reader->Fixed64();
      return true;
    case ProposalKind::kAlarm:
      proposal->action = reader->Varint();
      proposal->alarm = {.member_id = reader->Fixed64(), .kind = static_cast<uint32_t>(reader->Varint())};
      return true;
    case ProposalKind::kDowngrade:
      proposal->action = reader->Varint();
      proposal->version = reader->Bytes();
      return true;
    case ProposalKind::kAuthChange:
      proposal->auth_change = reader->Bytes();
      return true;
    case ProposalKind::kClusterVersion:
      proposal->cluster_version = reader->Fixed32();
      return true;
    case ProposalKind::kRuleChange:
      proposal->removes_rule = reader->Byte() != 0;
      proposal->rule = {.kind = reader->Fixed32(), .name = SliceOf(reader), .value = SliceOf(reader)};
      return IsValidRule(proposal->rule);
    case ProposalKind::kRestore:
      proposal->action = reader->Varint();
      proposal->restore_body = reader->Bytes();
      return true;
    case ProposalKind::kEnd:
      break;
  }
  return false;
}

}  // namespace

void EncodeTxnProposal(const ProposalSource& source, const kw_txn& txn, std::string* out) {
  size_t start = BeginProposal(source, ProposalKind::kTxn, out);
  out->push_back(0);  // It once said whether this is a put or delete of its own.
  EncodeTxn(txn, out);
  EndProposal(start, out);
}

void EncodeCompactProposal(const ProposalSource& source, int64_t revision, std::string* out) {
  size_t start = BeginProposal(source, ProposalKind::kCompact, out);
  PutSigned(out, revision);
  EndProposal(start, out);
}

void EncodeLeaseProposal(const ProposalSource& source, ProposalKind kind, int64_t lease, int64_t ttl_s,
                         std::string* out) {
  size_t start = BeginProposal(source, kind, out);
  PutSigned(out, lease);
  PutSigned(out, ttl_s);
  EndProposal(start, out);
}

void EncodeExpireProposal(uint64_t term, int64_t lease, std::string* out) {
  size_t start = BeginProposal({}, ProposalKind::kLeaseExpire, out);
  PutVarint(out, term);
  PutSigned(out, lease);
  EndProposal(start, out);
}

void EncodeMemberProposal(const ProposalSource& source, ProposalKind kind, std::string_view change,
                          std::string* out) {
  size_t start = BeginProposal(source, kind, out);
  PutBytes(out, change);
  EndProposal(start, out);
}

void EncodeAlarmProposal(const ProposalSource& source, uint64_t action, const kw_alarm& alarm,
                         std::string* out) {
  size_t start = BeginProposal(source, ProposalKind::kAlarm, out);
  PutVarint(out, action);
  PutFixed64(out, alarm.member_id);
  PutVarint(out, alarm.kind);
  EndProposal(start, out);
}

void EncodeDowngradeProposal(const ProposalSource& source, uint64_t action, std::string_view version,
                             std::string* out) {
  size_t start = BeginProposal(source, ProposalKind::kDowngrade, out);
  PutVarint(out, action);
  PutBytes(out, version);
  EndProposal(start, out);
}

void EncodeDigestMarkProposal(std::string* out) {
  EndProposal(BeginProposal({}, ProposalKind::kDigestMark, out), out);
}

void EncodeDigestVerdictProposal(const DigestVerdict& verdict, std::string* out) {
  size_t start = BeginProposal({}, ProposalKind::kDigestVerdict, out);
  PutVarint(out, verdict.mark);
  out->push_back(verdict.agreed ? 1 : 0);
  PutFixed64(out, verdict.digest);
  EndProposal(start, out);
}

void EncodeAuthProposal(const ProposalSource& source, std::string_view change, std::string* out) {
  size_t start = BeginProposal(source, ProposalKind::kAuthChange, out);
  PutBytes(out, change);
  EndProposal(start, out);
}

// Release 0.1 names the command version when it stops at this entry, instead of reporting a corrupt log.
void EncodeClusterVersionProposal(uint32_t cluster_version, std::string* out) {
  const size_t start = BeginProposal({}, ProposalKind::kClusterVersion, out, /*version_min=*/3);
  PutFixed32(out, cluster_version);
  EndProposal(start, out);
}

void EncodeRuleProposal(const ProposalSource& source, const kw_rule& rule, bool removes, std::string* out) {
  const size_t start = BeginProposal(source, ProposalKind::kRuleChange, out);
  out->push_back(removes ? 1 : 0);
  out->append(EncodeRule(rule));
  EndProposal(start, out);
}

void EncodeRestoreProposal(const ProposalSource& source, uint64_t action, std::string_view body, std::string* out) {
  const size_t start = BeginProposal(source, ProposalKind::kRestore, out);
  PutVarint(out, action);
  PutBytes(out, body);
  EndProposal(start, out);
}

std::string_view ProposalReader::SkipToKey() {
  // Each proposal's place depends on the length of the one before, which the processor cannot predict.
  constexpr size_t kAheadBytes = 1024;
  const std::string_view bytes = reader_.Raw(reader_.Fixed32());
  if (reader_.remaining() > kAheadBytes) PrefetchBytes(bytes.data() + kAheadBytes, bytes.size());
  Reader reader(bytes);
  (void)reader.Raw(2 * sizeof(uint64_t));
  kw_caller caller{};
  if (reader.Byte() != (static_cast<uint8_t>(ProposalKind::kTxn) | kNamesCaller)) return {};
  if (!ReadCaller(&reader, &version_, &caller)) return {};
  (void)reader.Byte();
  const bool has_compare = reader.Varint() != 0;
  (void)reader.Varint(), (void)reader.Varint();
  if (!has_compare && reader.Byte() != KW_OP_PUT) return {};
  (void)reader.Varint(), (void)reader.Varint();  // Target and relation, or flags and lease.
  return reader.Bytes();
}

bool ProposalReader::Next(Arena* arena, Proposal* proposal) {
  if (!ok_ || reader_.empty()) return false;
  Reader reader(reader_.Raw(reader_.Fixed32()));
  proposal->source = {reader.Fixed64(), reader.Fixed64(), {.kind = KW_CALLER_ANONYMOUS}};
  const uint8_t kind = reader.Byte();
  proposal->kind = static_cast<ProposalKind>(kind & ~kNamesCaller);
  version_ = 0;
  if ((kind & kNamesCaller) != 0 && !ReadCaller(&reader, &version_, &proposal->source.caller)) {
    return ok_ = false;
  }
  const bool known = DecodeBody(&reader, arena, /*is_format1=*/(kind & kNamesCaller) == 0, proposal);
  ok_ = known && reader_.ok() && reader.ok() && reader.empty();
  return ok_;
}

}  // namespace keyway::core
