// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/verbs.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "kernel/member/membership.h"
#include "kernel/service/admission/intake.h"
#include "kernel/service/cluster/restore_verbs.h"
#include "kernel/service/cluster/rule_verbs.h"
#include "kernel/state/key_prefix.h"
#include "kernel/service/cluster/failover_requests.h"
#include "kernel/service/service.h"
#include "kernel/service/admission/touches.h"
#include "kernel/service/users/user_requests.h"

namespace keyway::core {
namespace {

// Plugins that are older than the field have none.
template <typename T>
uint64_t ReplyBytesMax(const kw_request& request) {
  return request.size < sizeof(T) ? 0 : AsKind<T>(request).reply_bytes_max;
}

// ---- keys ------------------------------------------------------------------------------------------------

Outcome CheckRange(const Admission&, const kw_request& request) {
  return mvcc::Mvcc::CheckRange(AsKind<kw_range_request>(request).range);
}
std::shared_ptr<ReadTask> BeginRange(Answer answer, const State& state) {
  const kw_range& range = answer.As<kw_range_request>().range;
  ReplyPtr reply = answer.NewReply();
  if (mvcc::RangeReader::ReadCachedKey(state.mvcc.get(), range, reply.get())) {
    answer.Ok(std::move(reply));
    return nullptr;
  }
  const uint64_t bytes_max = ReplyBytesMax<kw_range_request>(answer.request());
  return std::make_shared<KeysTask<mvcc::RangeReader, kw_range>>(std::move(answer), std::move(reply),
                                                                 state.mvcc.get(), range, bytes_max);
}
std::string_view KeyOfRange(const kw_request& request) {
  return ToView(AsKind<kw_range_request>(request).range.key);
}
bool IsLatest(const kw_request& request) { return AsKind<kw_range_request>(request).range.revision == 0; }

bool OnlyReads(const kw_request& request) {
  const kw_txn& txn = AsKind<kw_txn_request>(request).txn;
  const auto reads = [](const kw_op& op) { return op.kind == KW_OP_RANGE; };
  return std::all_of(txn.then_ops, txn.then_ops + txn.then_count, reads) &&
         std::all_of(txn.else_ops, txn.else_ops + txn.else_count, reads);
}
Outcome CheckTxn(const Admission& admission, const kw_request& request) {
  const kw_txn& txn = AsKind<kw_txn_request>(request).txn;
  const Outcome outcome = admission.CheckTxn(txn);
  if (!outcome.ok()) return outcome;
  if ((AsKind<kw_txn_request>(request).txn_flags & KW_TXN_PLAIN) == 0 && !OnlyReads(request) &&
      admission.MayCompareTooMuch(txn, &request)) {
    return Failure(KW_DETAIL_TOO_MANY_OPS);
  }
  return admission.IsOverQuota() && HasPut(txn) ? Failure(KW_DETAIL_NO_SPACE) : Outcome{};
}
bool TxnMayVisitTooMuch(const Admission& admission, const kw_request& request) {
  const auto& asked = AsKind<kw_txn_request>(request);
  return (asked.txn_flags & KW_TXN_PLAIN) == 0 && admission.MayVisitTooMuch(asked.txn);
}
std::shared_ptr<ReadTask> BeginTxn(Answer answer, const State& state) {
  const kw_txn& txn = answer.As<kw_txn_request>().txn;
  const uint64_t bytes_max = ReplyBytesMax<kw_txn_request>(answer.request());
  ReplyPtr reply = answer.NewReply();
  auto task = std::make_shared<KeysTask<mvcc::ReadTxnRun, kw_txn>>(std::move(answer), std::move(reply),
                                                                   state.mvcc.get(), txn, bytes_max);
  const auto ranges = [](const kw_op* ops, size_t count) -> size_t {
    return std::count_if(ops, ops + count, [](const kw_op& op) { return op.range->end.len != 0; });
  };
  task->reply_bytes_limit =
      ReplyBytesLimit(std::max(ranges(txn.then_ops, txn.then_count), ranges(txn.else_ops, txn.else_count)));
  return task;
}
size_t WeighTxn(const kw_request& request, size_t keys_max) {
  return WeightOf(AsKind<kw_txn_request>(request).txn, keys_max);
}
void EncodeTxn(const ProposalSource& source, const kw_request& request, const Chosen&, std::string* out) {
  EncodeTxnProposal(source, AsKind<kw_txn_request>(request).txn, out);
}

void EncodeCompact(const ProposalSource& source, const kw_request& request, const Chosen&, std::string* out) {
  EncodeCompactProposal(source, AsKind<kw_compact_request>(request).revision, out);
}
void AboutRevision(const kw_request& request, const kw_reply*, kw_observed* out, std::vector<kw_touch>*) {
  out->id = AsKind<kw_compact_request>(request).revision;
}

// ---- requests that the host serves -------------------------------------------------------------------------

void RefuseIfUnserved(Answer* answer) {
  if (*answer) answer->Fail({KW_UNIMPLEMENTED, KW_DETAIL_NONE}, "this node's host does not serve the request");
}

std::shared_ptr<ReadTask> BeginInHost(Answer answer, const State& /*state*/) {
  std::shared_ptr<ReadTask> task = answer.host().BeginRead(&answer);
  RefuseIfUnserved(&answer);
  return task;
}

void RunInHost(Service* /*service*/, Answer answer) {
  answer.host().RunRequest(&answer);
  RefuseIfUnserved(&answer);
}

// The touch is valid until the next call on this thread.
void DescribeBrowse(const kw_request& request, const kw_reply*, kw_observed*,
                    std::vector<kw_touch>* touches) {
  thread_local std::string end;
  const kw_slice prefix = AsKind<kw_browse_request>(request).prefix;
  end = FindPrefixEnd(ToView(prefix));
  touches->push_back({KW_TOUCH_READ, 0, prefix, ToSlice(end.empty() ? auth::kToTheLast : end)});
}

// The task itself cuts the prefix to the keys that the caller may read.
constexpr Verb BrowsesKeys(uint16_t kind) {
  return {.kind = kind,
          .way = Way::kRead,
          .is_of_keys = true,
          .is_for_learners = true,
          .touches = Needs<auth::Right::kSomebody>,
          .about = DescribeBrowse,
          .leaderless = KW_DETAIL_TIMEOUT,
          .begin = BeginInHost};
}

// ---- leases ----------------------------------------------------------------------------------------------

Outcome CheckGrant(const Admission& admission, const kw_request& request) {
  const Outcome outcome = admission.CheckGrant(AsKind<kw_lease_request>(request).ttl_s);
  return outcome.ok() && admission.IsOverQuota() ? Failure(KW_DETAIL_NO_SPACE) : outcome;
}
Outcome ChooseLease(const Chooser& by, const kw_request& request, Chosen* chosen) {
  const auto& grant = AsKind<kw_lease_request>(request);
  chosen->lease = grant.id;
  while (chosen->lease == 0 || (grant.id == 0 && by.state->leases->Exists(chosen->lease))) {
    chosen->lease = static_cast<int64_t>(by.self->public_random() & INT64_MAX);
  }
  // etcd's minimum: ceil(1.5 election timeouts), in seconds.
  const CoreConfig& config = by.self->config;
  const int64_t least_ms = static_cast<int64_t>(config.election_ticks) * 3 / 2 * config.tick_ms;
  chosen->ttl_s = std::max(grant.ttl_s, (least_ms + 999) / 1000);
  return {};
}
void EncodeGrant(const ProposalSource& source, const kw_request&, const Chosen& chosen, std::string* out) {
  EncodeLeaseProposal(source, ProposalKind::kLeaseGrant, chosen.lease, chosen.ttl_s, out);
}
void EncodeRevoke(const ProposalSource& source, const kw_request& request, const Chosen&, std::string* out) {
  EncodeLeaseProposal(source, ProposalKind::kLeaseRevoke, AsKind<kw_lease_request>(request).id, 0, out);
}
void AboutLease(const kw_request& request, const kw_reply* maybe_reply, kw_observed* out,
                std::vector<kw_touch>*) {
  const bool is_told = maybe_reply != nullptr && maybe_reply->lease != nullptr;
  out->id = is_told ? maybe_reply->lease->id : AsKind<kw_lease_request>(request).id;
}
std::shared_ptr<ReadTask> BeginLeaseList(Answer answer, const State& state) {
  return std::make_shared<LeaseIdsTask>(std::move(answer), state);
}

// ---- users -----------------------------------------------------------------------------------------------

void AboutUser(const kw_request& request, const kw_reply*, kw_observed* out, std::vector<kw_touch>*) {
  out->subject = AsKind<kw_user_request>(request).name;
  out->role = AsKind<kw_user_request>(request).role;
}
void AboutRole(const kw_request& request, const kw_reply*, kw_observed* out, std::vector<kw_touch>*) {
  out->subject = AsKind<kw_role_request>(request).name;
}
// Its keys are those that the permission is about.
void AboutPermission(const kw_request& request, const kw_reply* maybe_reply, kw_observed* out,
                     std::vector<kw_touch>* touches) {
  AboutRole(request, maybe_reply, out, touches);
  const kw_permission* const permission = AsKind<kw_role_request>(request).permission;
  if (permission == nullptr) return;
  for (const uint32_t kind : {KW_TOUCH_READ, KW_TOUCH_WRITE}) {
    const bool is_meant = permission->kind == KW_PERMISSION_READ_WRITE ||
                          (permission->kind == KW_PERMISSION_WRITE) == (kind == KW_TOUCH_WRITE);
    if (is_meant) touches->push_back({kind, 0, permission->key, permission->end});
  }
}
// The row of a change of users or roles: what they have in common.
constexpr Verb ChangesUsers(Verb verb) {
  verb.way = Way::kPropose;
  verb.touches = Needs<auth::Right::kRoot>;
  verb.encode = EncodeAuthChange;
  return verb;
}

// ---- members ---------------------------------------------------------------------------------------------

std::shared_ptr<ReadTask> BeginMemberList(Answer answer, const State& state) {
  return std::make_shared<MembersTask>(std::move(answer), state.members);
}

// `kinds`: of the change, and instead of it if the member is a learner.
template <ChangeKind kKind, ChangeKind kLearnerKind = kKind>
Outcome ChooseChange(const Chooser& by, const kw_request& request, Chosen* chosen) {
  const auto& asked = AsKind<kw_member_request>(request);
  MemberChange change;
  change.kind = asked.is_learner != 0 ? kLearnerKind : kKind;
  change.member.id = asked.id;
  change.member.is_learner = change.kind == ChangeKind::kAddLearner;
  const bool is_new = kKind == ChangeKind::kAdd;
  if (!is_new && asked.id == 0) return Failure(KW_DETAIL_MEMBER_NOT_FOUND);
  if (change.NamesPeerUrls()) {
    for (size_t i = 0; i < asked.peer_url_count; ++i) {
      change.member.peer_urls.emplace_back(ToView(asked.peer_urls[i]));
    }
    const Outcome outcome = NormalizeUrls(&change.member.peer_urls);
    if (!outcome.ok()) {
      if (!is_new && by.state->members.Find(asked.id) == nullptr) return Failure(KW_DETAIL_MEMBER_NOT_FOUND);
      by.port->NoteUrlRefused("a peer URL must have the form http://HOST:PORT or https://HOST:PORT");
      return outcome;
    }
  }
  if (is_new) {
    change.member.id = by.state->members.NewMemberId(change.member.peer_urls, by.self->public_random());
  }
  chosen->change = EncodeMemberChange(change);
  chosen->is_alone = true;
  return {};
}
void EncodeChange(const ProposalSource& source, const kw_request&, const Chosen& chosen, std::string* out) {
  EncodeMemberProposal(source, ProposalKind::kMemberChange, chosen.change, out);
}
void AboutMember(const kw_request& request, const kw_reply*, kw_observed* out, std::vector<kw_touch>*) {
  out->id = static_cast<int64_t>(AsKind<kw_member_request>(request).id);
}
void AboutNewMember(const kw_request&, const kw_reply* maybe_reply, kw_observed* out,
                    std::vector<kw_touch>*) {
  if (maybe_reply != nullptr) out->id = static_cast<int64_t>(maybe_reply->new_member_id);
}

// ---- maintenance -----------------------------------------------------------------------------------------

void EncodeAlarm(const ProposalSource& source, const kw_request& request, const Chosen&, std::string* out) {
  const auto& asked = AsKind<kw_alarm_request>(request);
  EncodeAlarmProposal(source, asked.action, asked.alarm, out);
}

void EncodeDowngrade(const ProposalSource& source, const kw_request& request, const Chosen&,
                     std::string* out) {
  const auto& asked = AsKind<kw_downgrade_request>(request);
  EncodeDowngradeProposal(source, asked.action, ToView(asked.version), out);
}

// ---- settings and other rules ----------------------------------------------------------------------------

// No setting, alarm or limit may block these requests, because they are how an operator undoes a bad value.
constexpr Verb ChangesRule(uint16_t kind) {
  return {.kind = kind,
          .way = Way::kRun,
          .ignores_size_limit = true,
          .is_linearizable = true,
          .touches = Needs<auth::Right::kRoot>,
          .about = DescribeRuleChange,
          .leaderless = KW_DETAIL_TIMEOUT,
          .encode = EncodeRuleChange,
          .run = RunInHost};
}

constexpr Verb ReadsRules(Verb verb) {
  verb.way = Way::kRead;
  verb.is_for_learners = true;
  verb.leaderless = KW_DETAIL_NO_LEADER;
  return verb;
}

// ---- the table -------------------------------------------------------------------------------------------

using auth::Right;

constexpr Verb kVerbs[] = {
    {.kind = KW_REQ_RANGE,
     .way = Way::kRead,
     .is_of_keys = true,
     .is_for_learners = true,
     .touches = TouchesOfRange,
     .counter = &CoreMetrics::ranges,
     .leaderless = KW_DETAIL_TIMEOUT,
     .check = CheckRange,
     .takes_what_is_left = IsLatest,
     .begin = BeginRange,
     .first_key = KeyOfRange},
    {.kind = KW_REQ_TXN,
     .way = Way::kPropose,
     .is_of_keys = true,
     .touches = TouchesOfTxn,
     .check = CheckTxn,
     .may_visit_too_much = TxnMayVisitTooMuch,
     .only_reads = OnlyReads,
     .begin = BeginTxn,
     .weigh = WeighTxn,
     .encode = EncodeTxn},
    {.kind = KW_REQ_COMPACT,
     .way = Way::kPropose,
     .touches = Needs<Right::kRoot>,
     .about = AboutRevision,
     .encode = EncodeCompact},
    {.kind = KW_REQ_LEASE_GRANT,
     .way = Way::kPropose,
     .touches = Needs<Right::kSomebody>,
     .about = AboutLease,
     .check = CheckGrant,
     .choose = ChooseLease,
     .encode = EncodeGrant},
    {.kind = KW_REQ_LEASE_REVOKE,
     .way = Way::kPropose,
     .touches = TouchesOfLeaseChange,
     .about = AboutLease,
     .encode = EncodeRevoke},
    {.kind = KW_REQ_LEASE_KEEP_ALIVE,
     .way = Way::kRenewLease,
     .touches = TouchesOfLeaseChange,
     .about = AboutLease,
     .leaderless = KW_DETAIL_NO_LEADER},
    {.kind = KW_REQ_LEASE_TIME_TO_LIVE,
     .way = Way::kAskLease,
     .touches = TouchesOfLeaseQuestion,
     .about = AboutLease,
     .leaderless = KW_DETAIL_NO_LEADER},
    {.kind = KW_REQ_LEASE_LIST,
     .way = Way::kLocalRead,
     .touches = Needs<Right::kSomebody>,
     .begin = BeginLeaseList},
    {.kind = KW_REQ_MEMBER_LIST,
     .way = Way::kRead,
     .touches = Needs<Right::kSomebody>,
     .leaderless = KW_DETAIL_TIMEOUT,
     .begin = BeginMemberList},
    {.kind = KW_REQ_MEMBER_ADD,
     .way = Way::kPropose,
     .heals = true,
     .touches = Needs<Right::kRoot>,
     .about = AboutNewMember,
     .leaderless = KW_DETAIL_UNHEALTHY_CLUSTER,
     .choose = ChooseChange<ChangeKind::kAdd, ChangeKind::kAddLearner>,
     .encode = EncodeChange},
    {.kind = KW_REQ_MEMBER_REMOVE,
     .way = Way::kPropose,
     .heals = true,
     .touches = Needs<Right::kRoot>,
     .about = AboutMember,
     .choose = ChooseChange<ChangeKind::kRemove>,
     .encode = EncodeChange},
    {.kind = KW_REQ_MEMBER_UPDATE,
     .way = Way::kPropose,
     .heals = true,
     .touches = Needs<Right::kRoot>,
     .about = AboutMember,
     .choose = ChooseChange<ChangeKind::kUpdateUrls>,
     .encode = EncodeChange},
    {.kind = KW_REQ_MEMBER_PROMOTE,
     .way = Way::kPropose,
     .heals = true,
     .touches = Needs<Right::kRoot>,
     .about = AboutMember,
     .leaderless = KW_DETAIL_NO_LEADER,
     .choose = ChooseChange<ChangeKind::kPromote>,
     .encode = EncodeChange},
    {.kind = KW_REQ_STATUS,
     .way = Way::kRun,
     .is_for_strangers = true,
     .touches = Needs<Right::kSomebody>,
     .run = [](Service* service, Answer answer) { service->maintenance.TellStatus(std::move(answer)); }},
    {.kind = KW_REQ_HASH_KV,
     .way = Way::kRun,
     .touches = Needs<Right::kRoot>,
     .run = [](Service* service, Answer answer) { service->hashes.Start(std::move(answer)); }},
    {.kind = KW_REQ_MOVE_LEADER,
     .way = Way::kRun,
     .touches = Needs<Right::kRoot>,
     .about = AboutMember,
     .run = [](Service* service, Answer answer) { service->maintenance.MoveLeader(std::move(answer)); }},
    ChangesUsers({.kind = KW_REQ_AUTH_ENABLE, .choose = ChooseAuthChange<auth::ChangeKind::kEnable>}),
    ChangesUsers(
        {.kind = KW_REQ_AUTH_DISABLE, .choose = ChooseAuthChange<auth::ChangeKind::kDisableAndRekey>}),
    {.kind = KW_REQ_AUTH_STATUS, .way = Way::kRead, .touches = Needs<Right::kNone>, .begin = BeginAuthStatus},
    ChangesUsers({.kind = KW_REQ_USER_ADD,
                  .about = AboutUser,
                  .choose = ChooseAuthChange<auth::ChangeKind::kAddUser, kw_user_request>}),
    {.kind = KW_REQ_USER_GET,
     .way = Way::kRead,
     .touches = TouchesOfUser,
     .about = AboutUser,
     .begin = BeginUser},
    {.kind = KW_REQ_USER_LIST, .way = Way::kRead, .touches = Needs<Right::kRoot>, .begin = BeginUsers},
    ChangesUsers({.kind = KW_REQ_USER_DELETE,
                  .about = AboutUser,
                  .choose = ChooseAuthChange<auth::ChangeKind::kDeleteUser, kw_user_request>}),
    ChangesUsers({.kind = KW_REQ_USER_CHANGE_PASSWORD,
                  .about = AboutUser,
                  .choose = ChooseAuthChange<auth::ChangeKind::kChangePassword, kw_user_request>}),
    ChangesUsers({.kind = KW_REQ_USER_GRANT_ROLE,
                  .about = AboutUser,
                  .choose = ChooseAuthChange<auth::ChangeKind::kGrantRole, kw_user_request>}),
    ChangesUsers({.kind = KW_REQ_USER_REVOKE_ROLE,
                  .about = AboutUser,
                  .choose = ChooseAuthChange<auth::ChangeKind::kRevokeRole, kw_user_request>}),
    ChangesUsers({.kind = KW_REQ_ROLE_ADD,
                  .about = AboutRole,
                  .choose = ChooseAuthChange<auth::ChangeKind::kAddRole, kw_role_request>}),
    {.kind = KW_REQ_ROLE_GET,
     .way = Way::kRead,
     .touches = TouchesOfRole,
     .about = AboutRole,
     .begin = BeginRole},
    {.kind = KW_REQ_ROLE_LIST, .way = Way::kRead, .touches = Needs<Right::kRoot>, .begin = BeginRoles},
    ChangesUsers({.kind = KW_REQ_ROLE_DELETE,
                  .about = AboutRole,
                  .choose = ChooseAuthChange<auth::ChangeKind::kDeleteRole, kw_role_request>}),
    ChangesUsers({.kind = KW_REQ_ROLE_GRANT_PERMISSION,
                  .about = AboutPermission,
                  .choose = ChooseAuthChange<auth::ChangeKind::kGrantPermission, kw_role_request>}),
    ChangesUsers({.kind = KW_REQ_ROLE_REVOKE_PERMISSION,
                  .about = AboutPermission,
                  .choose = ChooseAuthChange<auth::ChangeKind::kRevokePermission, kw_role_request>}),
    {.kind = KW_REQ_USER_SECRET,
     .way = Way::kRead,
     .is_for_learners = true,
     .touches = Needs<Right::kRoot>,
     .leaderless = KW_DETAIL_TIMEOUT,  // Of who logs in.
     .check = CheckIsInternal,
     .begin = BeginUserSecret},
    {.kind = KW_REQ_ALARM,
     .way = Way::kPropose,
     .heals = true,
     .touches = TouchesOfAlarm,
     .encode = EncodeAlarm},
    {.kind = KW_REQ_HASH,
     .way = Way::kRun,
     .touches = Needs<Right::kRoot>,
     .run = [](Service* service, Answer answer) { service->hashes.Start(std::move(answer)); }},
    {.kind = KW_REQ_DEFRAGMENT,
     .way = Way::kRun,
     .touches = Needs<Right::kRoot>,
     .run = [](Service* service, Answer answer) { service->maintenance.Defragment(std::move(answer)); }},
    {.kind = KW_REQ_SNAPSHOT,
     .way = Way::kRun,
     .is_for_learners = true,
     .touches = Needs<Right::kRoot>,
     .leaderless = KW_DETAIL_TIMEOUT,
     .run = [](Service* service, Answer answer) { service->snapshots.Start(std::move(answer)); }},
    {.kind = KW_REQ_DOWNGRADE,
     .way = Way::kPropose,
     .heals = true,
     .touches = Needs<Right::kRoot>,
     .leaderless = KW_DETAIL_TIMEOUT,
     .encode = EncodeDowngrade},
    {.kind = KW_REQ_CLUSTER_VERSION,
     .way = Way::kRun,
     .is_for_learners = true,
     .is_linearizable = true,
     .touches = Needs<Right::kSomebody>,
     .leaderless = KW_DETAIL_NO_LEADER,
     .run = [](Service* service, Answer answer) { service->upgrade.AnswerVersions(std::move(answer)); }},
    {.kind = KW_REQ_FINALIZE_UPGRADE,
     .way = Way::kRun,
     .is_linearizable = true,
     .touches = Needs<Right::kRoot>,
     .leaderless = KW_DETAIL_NO_LEADER,
     .run = [](Service* service, Answer answer) { service->upgrade.Finalize(std::move(answer)); }},
    BrowsesKeys(KW_REQ_LIST_KEYS),
    BrowsesKeys(KW_REQ_FIND_KEYS),
    {.kind = KW_REQ_WHO_AM_I,
     .way = Way::kRead,
     .is_for_learners = true,
     .touches = Needs<Right::kNone>,
     .leaderless = KW_DETAIL_TIMEOUT,
     .begin = BeginWhoAmI},
    {.kind = KW_REQ_INSPECT_CLUSTER,
     .way = Way::kRun,
     .is_for_learners = true,
     .touches = Needs<Right::kSomebody>,
     .leaderless = KW_DETAIL_NO_LEADER,
     .run = RunInHost},
    {.kind = KW_REQ_SETTINGS_LIST,
     .way = Way::kRun,
     .is_for_learners = true,
     .is_linearizable = true,
     .touches = Needs<Right::kRoot>,
     .leaderless = KW_DETAIL_NO_LEADER,
     .run = RunInHost},
    ChangesRule(KW_REQ_SETTING_SET),
    ChangesRule(KW_REQ_SETTING_RESET),
    {.kind = KW_REQ_RELOAD,
     .way = Way::kRun,
     .is_for_learners = true,
     .touches = Needs<Right::kRoot>,
     .leaderless = KW_DETAIL_TIMEOUT,
     .run = RunInHost},
    ReadsRules({.kind = KW_REQ_RULE_LIST, .touches = Needs<Right::kRoot>, .begin = BeginInHost}),
    ChangesRule(KW_REQ_RULE_SET),
    ChangesRule(KW_REQ_RULE_REMOVE),
    ReadsRules({.kind = KW_REQ_QUOTA_USAGE, .touches = Needs<Right::kSomebody>, .begin = BeginInHost}),
    {.kind = KW_REQ_REVISION_TIMES,
     .way = Way::kRun,
     .is_for_learners = true,
     .is_linearizable = true,
     .touches = Needs<Right::kSomebody>,
     .leaderless = KW_DETAIL_NO_LEADER,
     .run = RunInHost},
    {.kind = KW_REQ_MEMBER_DEMOTE,
     .way = Way::kPropose,
     .heals = true,
     .touches = Needs<Right::kRoot>,
     .about = AboutMember,
     .leaderless = KW_DETAIL_NO_LEADER,
     .choose = ChooseChange<ChangeKind::kDemote>,
     .encode = EncodeChange},
    {.kind = KW_REQ_FAILOVER,
     .way = Way::kRun,
     .is_for_strangers = true,
     .touches = Needs<Right::kRoot>,
     .about = DescribeFailover,
     .run = [](Service* service, Answer answer) { service->failover()->Start(std::move(answer)); }},
    {.kind = KW_REQ_CLOSE_CONNECTIONS,
     .way = Way::kRun,
     .is_for_learners = true,
     .touches = Needs<Right::kRoot>,
     .leaderless = KW_DETAIL_NO_LEADER,
     .run = RunInHost},
    {.kind = KW_REQ_RESTORE,
     .way = Way::kPropose,
     .is_for_learners = true,
     .ignores_size_limit = true,
     .touches = Needs<Right::kRoot>,
     .about = DescribeRestore,
     .check = CheckRestore,
     .only_reads = IsRestoreQuery,
     .begin = BeginInHost,
     .choose = ChooseRestore,
     .encode = EncodeRestore},
};

// Each kind is in its place, with what its way needs.
constexpr bool IsWhole() {
  for (size_t i = 0; i < std::size(kVerbs); ++i) {
    const Verb& verb = kVerbs[i];
    const bool reads = verb.way == Way::kRead || verb.way == Way::kLocalRead || verb.only_reads != nullptr;
    const bool writes = verb.way == Way::kPropose;
    if (verb.kind != i + 1 || verb.way == Way::kUnset || verb.touches == nullptr) return false;
    if ((verb.begin != nullptr) != reads) return false;
    if (verb.way != Way::kRun && (verb.encode != nullptr) != writes) return false;
    if ((verb.run != nullptr) != (verb.way == Way::kRun)) return false;
  }
  return true;
}
static_assert(std::size(kVerbs) == KW_REQ_END - 1, "a kind of request has no row");
static_assert(IsWhole(), "a row is not in its place, or lacks what its way needs");

}  // namespace

const Verb* VerbOf(const kw_request& request) {
  const size_t at = static_cast<size_t>(request.kind) - 1;
  return at < std::size(kVerbs) ? &kVerbs[at] : nullptr;
}

bool IsRenewal(const kw_request& request) {
  const Verb* const verb = VerbOf(request);
  return verb != nullptr && verb->way == Way::kRenewLease;
}

bool IsRead(const kw_request& request) {
  const Verb* const verb = VerbOf(request);
  return verb != nullptr && (verb->way == Way::kRead || verb->way == Way::kLocalRead);
}

}  // namespace keyway::core
