// SPDX-License-Identifier: Apache-2.0
//
// Source: etcd 3.5.16 to 3.7, api/etcdserverpb/raft_internal.proto, server/etcdserver/apply and server/auth.
#include "host/offline/etcd_replay.h"

#include <algorithm>
#include <span>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "codec/decode.h"
#include "host/common/record_limit.h"
#include "kernel/auth/access.h"
#include "kernel/auth/coding.h"
#include "kernel/base/limits.h"
#include "kernel/lease/lease_table.h"
#include "kernel/mvcc/mvcc.h"
#include "kernel/state/upkeep.h"
#include "keyway/message_fields.hpp"
#include "status/propagate.h"

namespace keyway::core {
namespace {

// The field numbers of InternalRaftRequest.
enum EtcdRequest : uint16_t {
  kEtcdId = 1,
  kEtcdPut = 4,
  kEtcdDelete = 5,
  kEtcdTxn = 6,
  kEtcdCompaction = 7,
  kEtcdGrant = 8,
  kEtcdRevoke = 9,
  kEtcdAlarm = 10,
  kEtcdCheckpoint = 11,
  kEtcdHeader = 100,
};
// The reads, the login, and the cluster's own attributes, which the launcher has taken.
constexpr uint32_t kRequestsWithoutEffect[] = {3, 1012, 1013, 1102, 1106, 1107, 1202, 1300, 1301, 1302, 9900};

// The field numbers of a change's user and role. 0 means that it has none.
struct AuthRequest {
  uint32_t field;
  auth::ChangeKind kind;
  size_t user_field, role_field;
};
constexpr AuthRequest kAuthRequests[] = {
    {1000, auth::ChangeKind::kEnable, 0, 0},          {1011, auth::ChangeKind::kDisable, 0, 0},
    {1100, auth::ChangeKind::kAddUser, 1, 0},         {1101, auth::ChangeKind::kDeleteUser, 1, 0},
    {1103, auth::ChangeKind::kChangePassword, 1, 0},  {1104, auth::ChangeKind::kGrantRole, 1, 2},
    {1105, auth::ChangeKind::kRevokeRole, 1, 2},      {1200, auth::ChangeKind::kAddRole, 0, 1},
    {1201, auth::ChangeKind::kDeleteRole, 0, 1},      {1203, auth::ChangeKind::kGrantPermission, 0, 1},
    {1204, auth::ChangeKind::kRevokePermission, 0, 1}};

constexpr kw_caller kTrustedCaller = {.kind = KW_CALLER_INTERNAL};

// Lets auth::Access decide about keys alone.
class NoLeases final : public mvcc::LeaseKeys {
 public:
  [[nodiscard]] bool Exists(int64_t) const override { return false; }
  void Forget(int64_t) override {}
  void Attach(int64_t, std::string_view) override {}
  void Detach(int64_t, std::string_view) override {}
};

void VisitPuts(const kw_txn& txn, absl::FunctionRef<void(const kw_op&)> visit) {
  for (const auto ops : {std::span(txn.then_ops, txn.then_count), std::span(txn.else_ops, txn.else_count)}) {
    for (const kw_op& op : ops) {
      if (op.kind == KW_OP_PUT) visit(op);
      if (op.kind == KW_OP_TXN) VisitPuts(*op.txn, visit);
    }
  }
}

// Returns the operations that every release of etcd checks. Older ones skip nested transactions, and the lease and the
// previous value of a put.
std::vector<kw_op> ListAlwaysCheckedOps(const kw_txn& txn) {
  std::vector<kw_op> checked(txn.then_ops, txn.then_ops + txn.then_count);
  checked.insert(checked.end(), txn.else_ops, txn.else_ops + txn.else_count);
  std::erase_if(checked, [](const kw_op& op) { return op.kind == KW_OP_TXN; });
  for (kw_op& op : checked) {
    if (op.kind == KW_OP_PUT) op = {.kind = KW_OP_PUT, .key = op.key};
  }
  return checked;
}

absl::Status DecodeAuthChange(const AuthRequest& request, std::string_view body, auth::Change* change) {
  const MessageFields fields(body);
  change->kind = request.kind;
  change->user = fields.bytes[request.user_field];
  change->role = fields.bytes[request.role_field];
  if (request.kind == auth::ChangeKind::kAddUser || request.kind == auth::ChangeKind::kChangePassword) {
    const bool adds = request.kind == auth::ChangeKind::kAddUser;
    change->no_password = adds && MessageFields(fields.bytes[3]).numbers[1] != 0;
    const std::string_view hash = fields.bytes[adds ? 4 : 3];
    const bool is_clear_text = hash.empty() && !fields.bytes[2].empty();
    if (!change->no_password &&
        (is_clear_text || !absl::Base64Unescape({hash.data(), hash.size()}, &change->secret)))
      return absl::UnimplementedError("a password without a valid hash");
  } else if (request.kind == auth::ChangeKind::kGrantPermission) {
    const MessageFields permission(fields.bytes[2]);
    change->has_permission = !fields.bytes[2].empty();
    change->permission = {static_cast<uint32_t>(permission.numbers[1]), std::string(permission.bytes[2]),
                          std::string(permission.bytes[3])};
  } else if (request.kind == auth::ChangeKind::kRevokePermission) {
    change->has_permission = true;
    change->permission = {.key = std::string(fields.bytes[2]), .end = std::string(fields.bytes[3])};
  }
  return absl::OkStatus();
}

}  // namespace

void EtcdReplay::NoteKey(std::string_view key, int64_t lease) {
  if (lease == 0) return;
  if (users_.users().empty()) {
    lacks_leased_keys_ = true;
  } else {
    leased_keys_[lease].emplace(key);
  }
}

absl::Status EtcdReplay::Add(std::string_view request) {
  uint32_t kind = 0;
  std::string_view header, body;
  const bool is_valid = VisitMessageFields(request, [&](uint32_t field, uint64_t, std::string_view bytes) {
    if (field == kEtcdHeader) header = bytes;
    if (field == kEtcdHeader || field == kEtcdId) return;
    kind = field;
    body = bytes;
  });
  if (!is_valid) return absl::DataLossError("a malformed request");
  if (std::ranges::count(kRequestsWithoutEffect, kind) != 0) return absl::OkStatus();
  const Sender sender = IdentifySender(header);
  switch (kind) {
    case kEtcdPut:
    case kEtcdDelete:
      return AddPlainWrite(kind, body, sender);
    case kEtcdTxn:
      return AddTransaction(body, sender);
    case kEtcdCompaction:
      EncodeCompactProposal({}, static_cast<int64_t>(MessageFields(body).numbers[1]), GetOpenEntry());
      return absl::OkStatus();
    case kEtcdGrant:
    case kEtcdRevoke:
    case kEtcdCheckpoint:
      AddLeaseRequest(kind, body, sender);
      return absl::OkStatus();
    case kEtcdAlarm:
      return TakeAlarm(body);
    default:
      return AddAuthChange(kind, body, sender);
  }
}

EtcdReplay::Sender EtcdReplay::IdentifySender(std::string_view header) const {
  if (!users_.is_enabled()) return {kTrustedCaller, true};
  const MessageFields fields(header);
  const std::string_view name = fields.bytes[2];
  const auth::User* const user = users_.FindUser(name);
  Sender sender = {{.kind = KW_CALLER_ANONYMOUS}, user != nullptr && user->HasRole(auth::kRoot)};
  if (user != nullptr && fields.numbers[3] >= users_.revision())
    sender.caller = {.kind = KW_CALLER_USER, .name = ToSlice(name)};
  return sender;
}

absl::Status EtcdReplay::AddPlainWrite(uint32_t kind, std::string_view body, const Sender& sender) {
  if (kind == kEtcdPut && !full_members_.empty()) return absl::OkStatus();
  kw_op op = {};
  const auto decode = kind == kEtcdPut ? api_etcd::DecodePut : api_etcd::DecodeDeleteRange;
  if (decode(ToSlice(body), &op) != api_etcd::Decoded::kOk) return absl::DataLossError("a malformed write");
  return AppendTransaction({.then_ops = &op, .then_count = 1}, sender.caller);
}

absl::Status EtcdReplay::AddTransaction(std::string_view body, const Sender& sender) {
  api_etcd::Arena arena;
  api_etcd::TxnInfo info;
  kw_txn txn = {};
  if (api_etcd::DecodeTxn(ToSlice(body), &arena, &txn, &info) != api_etcd::Decoded::kOk)
    return absl::UnimplementedError("a transaction that is malformed or has too many operations");
  // Every release of etcd 3.7 checks the permissions as the kernel does.
  constexpr uint64_t kStrictMinorVersion = 7;
  if (minor_version_ >= kStrictMinorVersion && (full_members_.empty() || !HasPut(txn)))
    return AppendTransaction(txn, sender.caller);
  const auto is_accepted = [&](const kw_txn& checked) {
    return (full_members_.empty() || !HasPut(checked)) && IsSurelyPermitted(checked, sender);
  };
  if (is_accepted(txn)) return AppendTransaction(txn, kTrustedCaller);
  const std::vector<kw_op> ops = ListAlwaysCheckedOps(txn);
  if (!is_accepted(
          {.cmps = txn.cmps, .then_ops = ops.data(), .cmp_count = txn.cmp_count, .then_count = ops.size()}))
    return absl::OkStatus();
  return absl::UnimplementedError("a transaction that some releases of etcd accept and others reject");
}

bool EtcdReplay::IsSurelyPermitted(const kw_txn& txn, const Sender& sender) const {
  const NoLeases no_leases;
  const auth::Access access(users_, no_leases, sender.caller, auth::Access::kAnyLooks);
  const auto may_write = [&](const std::string& key) {
    return access({.right = auth::Right::kWrite, .key = ToSlice(key)}).ok();
  };
  const auto check = [&](const auth::Touch& touch) {
    if (touch.right != auth::Right::kWriteLease || sender.is_admin) return access(touch);
    const auto keys = leased_keys_.find(touch.lease);
    const bool is_permitted =
        !lacks_leased_keys_ && (keys == leased_keys_.end() || std::ranges::all_of(keys->second, may_write));
    return is_permitted ? Outcome() : Failure(KW_DETAIL_PERMISSION_DENIED);
  };
  return auth::TouchesOf(txn, check).ok();
}

absl::Status EtcdReplay::AppendTransaction(const kw_txn& txn, const kw_caller& caller) {
  constexpr size_t kAnyOps = size_t{1} << 30;  // etcd has checked its own limit before the proposal.
  absl::Status size;
  VisitPuts(txn, [&size](const kw_op& put) {
    size.Update(CheckImportedSize("key", ToView(put.key), put.key.len + put.value.len));
  });
  if (!size.ok()) return size;
  std::string proposal;
  if (mvcc::Mvcc::CheckTxn(txn, kAnyOps).ok()) EncodeTxnProposal({.caller = caller}, txn, &proposal);
  if (proposal.empty() || proposal.size() > kEntryBytesMax - kProposalBatchBytes)
    return absl::UnimplementedError("a write that is invalid or too large for Keyway");
  VisitPuts(txn, [this](const kw_op& put) { NoteKey(ToView(put.key), put.lease); });
  GetOpenEntry()->append(proposal);
  return absl::OkStatus();
}

void EtcdReplay::AddLeaseRequest(uint32_t kind, std::string_view body, const Sender& sender) {
  const MessageFields fields(body);
  if (kind == kEtcdGrant) {
    const auto ttl_s = static_cast<int64_t>(fields.numbers[1]), id = static_cast<int64_t>(fields.numbers[2]);
    if (id == 0 || ttl_s > kLeaseTtlMaxSeconds || !full_members_.empty()) return;
    EncodeLeaseProposal({}, ProposalKind::kLeaseGrant, id, std::max(ttl_s, lease_ttl_min_s_), GetOpenEntry());
  } else if (kind == kEtcdRevoke) {
    EncodeLeaseProposal({.caller = sender.is_admin ? kTrustedCaller : sender.caller},
                        ProposalKind::kLeaseRevoke, static_cast<int64_t>(fields.numbers[1]), 0,
                        GetOpenEntry());
  } else {
    // The lease may have been renewed since its stored checkpoint, so it gets its full TTL.
    VisitMessageFields(body, [this](uint32_t, uint64_t, std::string_view checkpoint) {
      const auto id = static_cast<int64_t>(MessageFields(checkpoint).numbers[1]);
      EncodeLeaseProposal({}, ProposalKind::kLeaseCheckpoint, id, 0, GetOpenEntry());
    });
  }
}

absl::Status EtcdReplay::TakeAlarm(std::string_view body) {
  const MessageFields fields(body);
  const uint64_t action = fields.numbers[1], member_id = fields.numbers[2], alarm = fields.numbers[3];
  if (action == KW_ALARM_ACTIVATE && alarm == KW_ALARM_CORRUPT) return absl::DataLossError("a CORRUPT alarm");
  if (action == KW_ALARM_ACTIVATE && alarm == KW_ALARM_NO_SPACE) full_members_.insert(member_id);
  if (action == KW_ALARM_DEACTIVATE && alarm == KW_ALARM_NO_SPACE) full_members_.erase(member_id);
  return absl::OkStatus();
}

absl::Status EtcdReplay::AddAuthChange(uint32_t kind, std::string_view body, const Sender& sender) {
  const auto* const request = std::ranges::find(kAuthRequests, kind, &AuthRequest::field);
  if (request == std::end(kAuthRequests))
    return absl::UnimplementedError(absl::StrCat("a request of the unknown kind ", kind));
  if (!sender.is_admin) return absl::OkStatus();
  auth::Change change;
  KW_RETURN_IF_ERROR(DecodeAuthChange(*request, body, &change));
  const Outcome outcome = users_.Apply(change);
  (void)users_.TakeItems();
  if (outcome.detail == KW_DETAIL_REQUEST_TOO_LARGE)
    return absl::UnimplementedError("a user or role that is too large for Keyway");
  if (outcome.ok()) EncodeAuthProposal({}, auth::Encode(change), GetOpenEntry());
  return absl::OkStatus();
}

std::string* EtcdReplay::GetOpenEntry() {
  if (entries_.empty() || entries_.back().size() >= kProposalBatchBytes) entries_.emplace_back();
  return &entries_.back();
}

}  // namespace keyway::core
