// SPDX-License-Identifier: Apache-2.0
#include "kernel/api/kernel.h"

#include <algorithm>
#include <utility>

#include "kernel/service/admission/fair_tuning.h"
#include "kernel/service/service.h"

namespace keyway::core {

KernelView::KernelView(Service* service)
    : service_(service),
      self_(service->parts_.self),
      state_(&service->state()),
      raft_(&service->parts_.raft) {}

bool KernelView::IsDamaged() const { return !service_->parts_.damage->what().empty(); }

void KernelView::VisitWatchers(std::string_view prefix,
                               absl::FunctionRef<void(const kw_caller&)> visit) const {
  if (!has_raft()) return;  // The hub does not exist yet.
  service_->watches.hub().VisitWatches([&](const kw_caller& caller, kw_slice key, kw_slice end) {
    const bool spans_start =
        ToView(key) < prefix && (ToView(end) == auth::kToTheLast || prefix < ToView(end));
    if (spans_start || ToView(key).starts_with(prefix)) visit(caller);
  });
}

uint64_t KernelView::MeasureStoreBytes() const {
  return service_->parts_.checkpointer->live_bytes() + service_->parts_.checkpointer->unstored_bytes();
}

bool KernelView::IsStoreBacklogged() const {
  const size_t backlog_bytes = std::min(kContendedUnstoredBytesMax, config().memory.unstored_bytes_max);
  return service_->parts_.checkpointer->unstored_bytes() >= backlog_bytes;
}

const kw_status* KernelView::MakeStatus(Arena* arena) const {
  return service_->maintenance.MakeStatus(arena);
}

PeerStatus KernelView::GetPeerStatus(uint64_t member) const {
  const PeerHealth health = service_->availability.GetPeerHealth(member);
  const Peers& peers = *service_->parts_.peers;
  return {health.is_impaired, health.slowness, peers.IsInContact(member), peers.damaged().contains(member)};
}

void KernelView::DescribeCluster(Reply* reply) const {
  members().FillReply(reply);
  PutAlarms(ActiveAlarms(alarms(), *service_->parts_.damage), reply);
  reply->status = MakeStatus(&reply->arena);
}

void KernelView::VisitEnforcedPrefixes(std::string_view key,
                                       absl::FunctionRef<bool(std::string_view)> visit) const {
  bool continues = true;
  service_->parts_.state->quotas.VisitRules(key, [&](std::string_view prefix, const Quota* quota) {
    if (continues && !quota->is_report_only) continues = visit(prefix);
  });
}

bool KernelView::awaits_state() const {
  return self_->awaits_data || self_->awaits_auth || service_->availability.ExpectsConfirmation();
}

std::expected<TargetChanges, std::string> KernelView::PreviewRestore(const restore::Target& target) const {
  return CompareTarget(*state_, target);
}

bool KernelView::MayHaveOldUsers() const { return service_->availability.MayHaveOldUsers(); }

Outcome KernelView::Authorize(const kw_request& request) const { return Permission(*state_, request); }

const auth::Span* KernelView::FindReadableSpan(const kw_caller& caller, std::string_view key) const {
  static const auth::Span kEverything;
  const auth::Access access = GetAccess(caller);
  if (access.may_all()) return &kEverything;
  users().work().AddLooks(access.role_count());
  const auth::Span* first = nullptr;
  for (size_t i = 0; i < access.role_count(); ++i) {
    const auth::Role* const role = users().FindRole(access.RoleAt(i));
    const auth::Span* const span = role == nullptr ? nullptr : role->rights.read.FindFrom(key);
    if (span != nullptr && (first == nullptr || span->begin < first->begin)) first = span;
  }
  return first;
}

size_t KernelView::CountAuthorizationWork() const { return users().work().keys() * kReadKeysPerKey; }

void VisitAccessSet(const kw_request& request, auth::Ask visit) {
  if (const Verb* const verb = VerbOf(request); verb != nullptr) (void)verb->touches(request, visit);
}

void DescribeSubject(const kw_request& request, const kw_reply* maybe_reply, kw_observed* observed,
                     std::vector<kw_touch>* touches) {
  const Verb* const verb = VerbOf(request);
  if (verb != nullptr && verb->about != nullptr) verb->about(request, maybe_reply, observed, touches);
}

void Kernel::ProposeRuleChange(Answer answer, std::string value, std::string name) {
  service_->proposals.Add(std::move(answer), {.change = std::move(value), .rule_name = std::move(name)});
}

void Kernel::RetryAfterSnapshot(Answer answer) { service_->reads.AddHeld(std::move(answer)); }
void Kernel::ScheduleRead(std::shared_ptr<ReadTask> task) { service_->reads.Continue(std::move(task)); }
void Kernel::ReadmitWatches() { service_->watches.hub().BeginAsking(); }

std::unique_ptr<mvcc::RangeReader> Kernel::BeginRange(const kw_range& range, Reply* reply) {
  return std::make_unique<mvcc::RangeReader>(state_->mvcc.get(), range, reply);
}

void Kernel::ProposeCompaction(int64_t revision) {
  std::string command;
  EncodeCompactProposal({.origin = identity().member_id}, revision, &command);
  service_->proposals.AddOwn(command);
}

void Kernel::ProposeRestoreRuleEnd(std::string_view name) {
  KW_CHECK(name != restore::kProgressRule);  // Only a step of the restore may open the cluster.
  std::string command;
  EncodeRuleProposal({.origin = identity().member_id}, MakeRestoreRule(name), /*removes=*/true, &command);
  service_->proposals.AddOwn(command);
}

void Kernel::ProposeAlarmEnd(const Alarm& alarm) {
  std::string command;
  EncodeAlarmProposal({.origin = identity().member_id}, KW_ALARM_DEACTIVATE,
                      {.member_id = alarm.member, .kind = alarm.kind}, &command);
  service_->proposals.AddOwn(command);
}

Outcome Kernel::ProposeMemberChange(ChangeKind kind, uint64_t member) {
  MemberChange change;
  change.kind = kind;
  change.member.id = member;
  std::string command;
  EncodeMemberProposal({.origin = identity().member_id}, ProposalKind::kMemberChange,
                       EncodeMemberChange(change), &command);
  return service_->changes.Propose(command);
}

void Kernel::TransferLeadership(uint64_t voter) { (*raft_)->TransferLeadership(voter); }
void Kernel::RequestReadIndex(uint64_t context) { (*raft_)->ReadIndex(context); }
void Kernel::ReportSlowness(uint64_t slowness) { service_->availability.set_slowness(slowness); }

void Kernel::SendPeerQuery(uint64_t member, std::string_view body) {
  const PeerPort& port = *service_->parts_.port;
  port.Send(member, KW_LANE_CONTROL, port.Frame(FrameKind::kReportQuery, member).append(body));
}

void Kernel::SendPeerAnswer(uint64_t member, std::string_view body) {
  const PeerPort& port = *service_->parts_.port;
  port.Send(member, KW_LANE_BULK, port.Frame(FrameKind::kReportAnswer, member).append(body));
}

void Kernel::SetLiveOptions(const LiveOptions& options) { service_->parts_.self->SetLiveOptions(options); }

void Kernel::SetMemoryShort(bool is_short) {
  service_->parts_.self->memory.is_short = is_short;
  if (!is_partial()) state_->mvcc->SetMemoryShort(is_short);
}

void Kernel::LimitLargeItems(uint64_t bytes_max) {
  service_->parts_.self->memory.large_item_bytes_max = bytes_max;
}

void Kernel::Post(std::function<void()> work) {
  service_->parts_.inbox->Push(new Command([self = self_, work = std::move(work)] {
    if (!self->failed()) work();
  }));
}

void Kernel::RunBlocking(std::function<void()> work, std::function<void()> done) {
  service_->parts_.executor->Run(Lane::kReport, std::move(work), [self = self_, done = std::move(done)] {
    if (!self->failed()) done();
  });
}

MetricsRegistry* Kernel::metrics() const { return service_->parts_.metrics; }

}  // namespace keyway::core
