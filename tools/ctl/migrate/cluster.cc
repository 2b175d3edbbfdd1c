// SPDX-License-Identifier: Apache-2.0
#include "migrate/cluster.h"

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <ctime>
#include <thread>

#include "client/http_get.h"
#include "etcd/keyway.pb.h"
#include "keyway/abi.h"
#include "keyway/detail.h"
#include "keyway/migration.h"
#include "output/output.h"
#include "output/quoting.h"

namespace keyway::ctl::migrate {
namespace {

constexpr Method<keywaypb::ClusterVersionRequest, keywaypb::ClusterVersionResponse> kAskClusterVersion{
    "/keywaypb.Upgrade/ClusterVersion", true};

absl::StatusCode ClassifyError(const Client& client) {
  const RpcStatus& status = client.status();
  switch (status.detail()) {
    case KW_DETAIL_COMPACTED:
      return absl::StatusCode::kOutOfRange;
    case KW_DETAIL_CORRUPT:
      return absl::StatusCode::kAborted;
    case KW_DETAIL_LEASE_EXISTS:
    case KW_DETAIL_ROLE_EXISTS:
    case KW_DETAIL_USER_EXISTS:
      return absl::StatusCode::kAlreadyExists;
    case KW_DETAIL_LEASE_NOT_FOUND:
    case KW_DETAIL_ROLE_NOT_FOUND:
    case KW_DETAIL_USER_NOT_FOUND:
      return absl::StatusCode::kNotFound;
    case KW_DETAIL_FUTURE_REVISION:  // The member that answered lags behind its cluster.
    case KW_DETAIL_TOO_MANY_REQUESTS:
      return absl::StatusCode::kUnavailable;
    default:
      break;
  }
  if (status.code == KW_UNIMPLEMENTED) return absl::StatusCode::kUnimplemented;
  const bool may_pass = status.code == RpcStatus::kUnavailable ||
                        status.code == RpcStatus::kDeadlineExceeded || status.code == RpcStatus::kCanceled;
  // A cluster that refuses a certificate is running, and must not be taken for one that is down.
  return may_pass && !client.has_tls_failure() ? absl::StatusCode::kUnavailable
                                               : absl::StatusCode::kFailedPrecondition;
}

absl::Status IgnoreCode(absl::Status status, absl::StatusCode code) {
  return status.code() == code ? absl::OkStatus() : std::move(status);
}

// Before version 3.6, etcd reports its quota only as a metric. Returns 0 if the metrics are not accessible.
int64_t ReadQuotaMetric(const Client& client) {
  constexpr std::string_view kMetric = "\netcd_server_quota_backend_bytes ";
  std::string page;
  std::string ignored;
  if (HttpGet(client.context(), client.endpoint(), "/metrics", &page, &ignored) != kOk) return 0;
  const size_t at = page.find(kMetric);
  if (at == std::string::npos) return 0;
  return std::max<int64_t>(static_cast<int64_t>(std::strtod(page.c_str() + at + kMetric.size(), nullptr)), 0);
}

std::string NameMemberRole(uint64_t cluster_id, const std::string& url) {
  return absl::StrCat(std::string(kMemberRolePrefix), PaddedHexId(cluster_id), "-", url);
}

// An advertised URL such as 127.0.0.1:2379 can lead to another cluster, and one without TLS could expose the password.
absl::Status CheckMemberUrl(const Context& context, const std::string& url, const std::string& role) {
  const Flags& flags = context.flags;
  const bool uses_tls = flags.endpoints.front().starts_with("https:") || !flags.is_insecure ||
                        flags.skips_tls_verify || !(flags.ca_file + flags.certificate_file).empty();
  if (uses_tls && url.starts_with("http:") && !flags.endpoints.front().starts_with("http:"))
    return absl::FailedPreconditionError(url + " has no TLS");
  Client client(context, {url});
  etcdserverpb::MemberListResponse list;
  if (client.Call(kMemberList, {}, &list) != kOk) return absl::UnavailableError(client.error());
  if (NameMemberRole(list.header().cluster_id(), url) == role) return absl::OkStatus();
  return absl::FailedPreconditionError(url + " leads to another cluster");
}

}  // namespace

bool ServerInfo::AcceptsPasswordHashes() const {
  int major = 0;
  int minor = 0;
  if (is_keyway || std::sscanf(version.c_str(), "%d.%d", &major, &minor) != 2) return is_keyway;
  return std::pair(major, minor) >= std::pair(3, 5);
}

Cluster Cluster::CloneImpatient(std::chrono::nanoseconds timeout) const {
  Context context = client_->context();
  context.command_timeout = std::min(context.command_timeout, timeout);
  return {context, name_, endpoints_};
}

Client& Cluster::UpdateClient() {
  const std::lock_guard lock(endpoints_->mutex);
  if (endpoints_->all == client_->context().flags.endpoints) return *client_;
  Context context = client_->context();
  context.flags.endpoints = endpoints_->all;
  client_.emplace(context).WakeAt(wake_);
  return *client_;
}

// A rollback or the lock's next holder must not be overtaken by this change. So the call ignores signals, and after a
// lost connection it returns only when the server can no longer accept the request.
absl::Status Cluster::SendChange(
    const std::function<int(std::chrono::nanoseconds, const std::function<bool()>&)>& call_guarded) {
  Client& client = UpdateClient();
  const auto timeout = std::min<std::chrono::nanoseconds>(kChangeDelayMax, client.context().command_timeout);
  absl::Status refusal;
  Clock::time_point last_arrival;
  client.WakeAt(-1);
  const int code = call_guarded(timeout, [&] {
    const Clock::time_point start = Clock::now();
    refusal = guard_.confirm();
    if (refusal.ok()) last_arrival = start + timeout + kServerTimeoutSlack;
    return refusal.ok();
  });
  client.WakeAt(wake_);
  KW_RETURN_IF_ERROR(refusal);
  const RpcStatus& status = client.status();
  if (code != kOk && ClassifyFailure(status) == FailureKind::kUnknownOutcome &&
      status.detail() == KW_DETAIL_NONE) {
    std::this_thread::sleep_until(last_arrival);
  }
  return Explain(code);
}

absl::StatusOr<Cluster::Roles> Cluster::NameMemberRoles(bool skips_connected_member) {
  etcdserverpb::MemberListResponse list;
  KW_RETURN_IF_ERROR(Call(kMemberList, {}, &list));
  Roles roles;
  for (const etcdserverpb::Member& member : list.members()) {
    const bool is_skipped =
        member.islearner() || (skips_connected_member && member.id() == list.header().member_id());
    for (const std::string& url : member.clienturls()) {
      if (!is_skipped || url == client_->endpoint())
        roles.insert(NameMemberRole(list.header().cluster_id(), url));
    }
  }
  return roles;
}

std::vector<std::string> Cluster::DiscoverMembers(Cluster* other) {
  absl::StatusOr<Roles> roles = NameMemberRoles(/*skips_connected_member=*/true);
  const std::vector<std::string> known = client_->context().flags.endpoints;
  if (known.empty()) return {};
  std::vector<std::string> found = roles.ok() ? endpoints_->given : known;
  if (absl::IsUnavailable(roles.status())) roles = other->ListRoles();
  std::vector<std::string> errors;
  for (const std::string& role : roles.value_or(Roles())) {
    if (!role.starts_with(kMemberRolePrefix)) continue;
    const std::string url = role.substr(role.find('-', kMemberRolePrefix.size()) + 1);
    const auto is_same = [&url](const std::string& one) { return url == one || url.ends_with("//" + one); };
    if (std::ranges::any_of(found, is_same)) continue;
    const bool is_known = std::ranges::any_of(known, is_same);
    const absl::Status status = is_known ? absl::OkStatus() : CheckMemberUrl(client_->context(), url, role);
    if (status.ok()) found.push_back(url);
    if (!status.ok())
      errors.push_back(absl::StrCat("cannot use a member of ", name_, ": ", status.message()));
  }
  const std::lock_guard lock(endpoints_->mutex);
  endpoints_->all = found;
  return errors;
}

absl::Status Cluster::RecordMembersOf(Cluster* other) {
  KW_ASSIGN_OR_RETURN(const auto wanted, other->NameMemberRoles(/*skips_connected_member=*/false));
  KW_ASSIGN_OR_RETURN(const auto roles, ListRoles());
  return roles.contains(migration::kCopyRole) ? ReplaceMemberRoles(roles, wanted) : absl::OkStatus();
}

absl::Status Cluster::ReplaceMemberRoles(const Roles& current, const Roles& wanted) {
  std::vector<std::string> changed;
  std::ranges::set_symmetric_difference(current, wanted, std::back_inserter(changed));
  for (const std::string& role : changed) {
    if (role.starts_with(kMemberRolePrefix)) KW_RETURN_IF_ERROR(SetRole(role, wanted.contains(role)));
  }
  return absl::OkStatus();
}

absl::StatusOr<bool> Cluster::ForgetOtherCluster() {
  KW_ASSIGN_OR_RETURN(const auto roles, ListRoles());
  KW_RETURN_IF_ERROR(ReplaceMemberRoles(roles, {}));
  bool had_records =
      std::ranges::any_of(roles, [](const std::string& role) { return role.starts_with(kMemberRolePrefix); });
  for (const NoteKind kind : {NoteKind::kVerified, NoteKind::kPrimarySeen, NoteKind::kPeakRate,
                              NoteKind::kDiverged, NoteKind::kTakeover, NoteKind::kWayBackExpected,
                              NoteKind::kSecondTrialExpected, NoteKind::kFencedUsers}) {
    KW_ASSIGN_OR_RETURN(const auto ids, ListNotes(kind));
    for (const int64_t id : ids) KW_RETURN_IF_ERROR(RevokeLease(id));
    had_records = had_records || !ids.empty();
  }
  return had_records;
}

absl::Status Cluster::Explain(int code) const {
  if (code == kOk) return absl::OkStatus();
  if (code == kInterrupted) return absl::CancelledError("interrupted");
  const absl::StatusCode kind = ClassifyError(*client_);
  const uint32_t detail = client_->status().detail();
  const char* hint = "";
  if (kind == absl::StatusCode::kAborted) hint = " (a CORRUPT alarm stops all writes there)";
  if (detail == KW_DETAIL_USER_EMPTY || detail == KW_DETAIL_PERMISSION_DENIED)
    hint = " (a migration needs a user with the role root: see --user and --from-user)";
  return {kind, absl::StrCat(name_, ": ", client_->error(), hint)};
}

absl::Status Cluster::ExplainSilence(const Rpc& call) {
  if (call.has_ended()) return Explain(client_->KeepEndOf(call));
  if (client_->SleepUntil(Clock::now()) == kInterrupted) return Explain(kInterrupted);
  return Explain(client_->Keep({RpcStatus::kDeadlineExceeded, ""}));
}

absl::StatusOr<ServerInfo> Cluster::Describe() {
  etcdserverpb::StatusResponse status;
  KW_RETURN_IF_ERROR(Call(kStatus, {}, &status));
  keywaypb::ClusterVersionRequest request;
  keywaypb::ClusterVersionResponse versions;
  request.set_serializable(true);
  const absl::Status own_call = Call(kAskClusterVersion, request, &versions);
  KW_RETURN_IF_ERROR(IgnoreCode(own_call, absl::StatusCode::kUnimplemented));
  const bool knows_quota = own_call.ok() || status.dbsizequota() != 0;
  return ServerInfo{
      .cluster_id = status.header().cluster_id(),
      .is_keyway = own_call.ok(),
      .version = status.version(),
      .size_bytes = status.dbsize(),
      .quota_bytes = knows_quota ? std::max<int64_t>(status.dbsizequota(), 0) : ReadQuotaMetric(*client_)};
}

absl::StatusOr<int64_t> Cluster::ReadRevision() {
  etcdserverpb::RangeRequest request;
  etcdserverpb::RangeResponse response;
  request.set_key(std::string(1, '\0'));
  KW_RETURN_IF_ERROR(Call(kRange, request, &response));
  return response.header().revision();
}

absl::StatusOr<int64_t> Cluster::FindOldestRevision(int64_t first, int64_t last) {
  etcdserverpb::RangeRequest request;
  etcdserverpb::RangeResponse ignored;
  request.set_key(std::string(1, '\0'));
  for (int64_t tried_revision = first; first < last; tried_revision = first + (last - first) / 2) {
    request.set_revision(tried_revision);
    const absl::Status status = Call(kRange, request, &ignored);
    KW_RETURN_IF_ERROR(IgnoreCode(status, absl::StatusCode::kOutOfRange));
    if (status.ok()) {
      last = tried_revision;
    } else {
      first = tried_revision + 1;
    }
  }
  return last;
}

absl::Status Cluster::Compact(int64_t revision) {
  etcdserverpb::CompactionRequest request;
  etcdserverpb::CompactionResponse ignored;
  request.set_revision(revision);
  return IgnoreCode(Call(kCompact, request, &ignored), absl::StatusCode::kOutOfRange);
}

absl::StatusOr<Cluster::Roles> Cluster::ListRoles() {
  etcdserverpb::AuthRoleListResponse response;
  KW_RETURN_IF_ERROR(Call(kRoleList, {}, &response));
  for (const std::string& role : response.roles()) {
    if (!role.starts_with(kFormatRolePrefix)) continue;
    return absl::FailedPreconditionError(absl::StrCat(
        name_, " has a migration of format ", QuoteForTerminal(role.substr(kFormatRolePrefix.size())),
        ", but this keywayctl reads only format 1. Use the newer release that started the migration"));
  }
  return Roles(response.roles().begin(), response.roles().end());
}

absl::StatusOr<bool> Cluster::IsCopy() {
  KW_ASSIGN_OR_RETURN(const auto roles, ListRoles());
  return roles.contains(migration::kCopyRole);
}

absl::StatusOr<bool> Cluster::IsFenced() {
  constexpr Method<etcdserverpb::AlarmRequest, etcdserverpb::AlarmResponse> kListAlarms{kAlarm.path, true};
  etcdserverpb::AlarmResponse response;
  KW_RETURN_IF_ERROR(Call(kListAlarms, {}, &response));
  return std::ranges::any_of(response.alarms(), [](const etcdserverpb::AlarmMember& alarm) {
    return alarm.alarm() == etcdserverpb::CORRUPT && alarm.memberid() == migration::kFenceMemberId;
  });
}

absl::StatusOr<Marks> Cluster::ReadMarks() {
  KW_ASSIGN_OR_RETURN(const auto roles, ListRoles());
  KW_ASSIGN_OR_RETURN(const auto is_fenced, IsFenced());
  return Marks{.is_copy = roles.contains(migration::kCopyRole),
               .is_fenced = is_fenced,
               .has_taken_over = roles.contains(kTakeoverRole),
               .is_retired = roles.contains(kRetiredRole)};
}

absl::Status Cluster::SetRole(std::string_view role, bool exists) {
  if (exists) {
    etcdserverpb::AuthRoleAddRequest request;
    etcdserverpb::AuthRoleAddResponse ignored;
    request.set_name(std::string(role));
    return IgnoreCode(Call(kRoleAdd, request, &ignored), absl::StatusCode::kAlreadyExists);
  }
  etcdserverpb::AuthRoleDeleteRequest request;
  etcdserverpb::AuthRoleDeleteResponse ignored;
  request.set_role(std::string(role));
  return IgnoreCode(Call(kRoleDelete, request, &ignored), absl::StatusCode::kNotFound);
}

absl::Status Cluster::SetFence(bool is_fenced) {
  etcdserverpb::AlarmRequest request;
  etcdserverpb::AlarmResponse ignored;
  request.set_action(is_fenced ? etcdserverpb::AlarmRequest::ACTIVATE
                               : etcdserverpb::AlarmRequest::DEACTIVATE);
  request.set_alarm(etcdserverpb::CORRUPT);
  request.set_memberid(migration::kFenceMemberId);
  KW_RETURN_IF_ERROR(Call(kAlarm, request, &ignored));
  KW_ASSIGN_OR_RETURN(const auto result, IsFenced());
  if (result == is_fenced) return absl::OkStatus();
  return absl::FailedPreconditionError(name_ + " did not store the change of its CORRUPT alarm");
}

absl::StatusOr<LeaseIds> Cluster::ListLeases() {
  etcdserverpb::LeaseLeasesResponse response;
  KW_RETURN_IF_ERROR(Call(kLeaseLeases, {}, &response));
  LeaseIds ids;
  for (const auto& lease : response.leases()) {
    if (!migration::IsOwnLease(lease.id())) ids.insert(lease.id());
  }
  return ids;
}

absl::StatusOr<etcdserverpb::LeaseTimeToLiveResponse> Cluster::ReadLease(int64_t id, bool with_keys) {
  etcdserverpb::LeaseTimeToLiveRequest request;
  etcdserverpb::LeaseTimeToLiveResponse response;
  request.set_id(id);
  request.set_keys(with_keys);
  KW_RETURN_IF_ERROR(Call(kLeaseTimeToLive, request, &response));
  return response;
}

absl::Status Cluster::GrantLease(int64_t id, int64_t ttl_s) {
  etcdserverpb::LeaseGrantRequest request;
  etcdserverpb::LeaseGrantResponse ignored;
  request.set_id(id);
  request.set_ttl(ttl_s);
  return IgnoreCode(Call(kLeaseGrant, request, &ignored), absl::StatusCode::kAlreadyExists);
}

absl::StatusOr<bool> Cluster::RenewLease(int64_t id) {
  etcdserverpb::LeaseKeepAliveRequest request;
  etcdserverpb::LeaseKeepAliveResponse response;
  request.set_id(id);
  KW_RETURN_IF_ERROR(Call(kLeaseKeepAlive, request, &response));
  return response.ttl() > 0;
}

absl::Status Cluster::RevokeLease(int64_t id) {
  etcdserverpb::LeaseRevokeRequest request;
  etcdserverpb::LeaseRevokeResponse ignored;
  request.set_id(id);
  return IgnoreCode(Call(kLeaseRevoke, request, &ignored), absl::StatusCode::kNotFound);
}

absl::StatusOr<LeaseIds> Cluster::ListNotes(NoteKind kind) {
  etcdserverpb::LeaseLeasesResponse response;
  KW_RETURN_IF_ERROR(Call(kLeaseLeases, {}, &response));
  LeaseIds ids;
  for (const auto& lease : response.leases()) {
    if (IsNoteOfKind(lease.id(), kind)) ids.insert(lease.id());
  }
  return ids;
}

absl::StatusOr<std::optional<Note>> Cluster::ReadNote(NoteKind kind) {
  // A writer may replace the note between the two calls.
  for (int attempt = 0; attempt < 3; ++attempt) {
    KW_ASSIGN_OR_RETURN(const auto ids, ListNotes(kind));
    std::optional<Note> newest;
    bool was_replaced = false;
    for (const int64_t id : ids) {
      KW_ASSIGN_OR_RETURN(const auto lease, ReadLease(id));
      was_replaced = was_replaced || lease.grantedttl() == 0;
      Note note = {id & kNoteValueMask, lease.grantedttl() - kNoteTtlBaseS};
      if (kind == NoteKind::kReleased) {  // A backup carries the note into other clusters.
        if (note.value != static_cast<int64_t>(lease.header().cluster_id() & kNoteValueMask)) continue;
      } else if (kind != NoteKind::kPeakRate && kind != NoteKind::kFencedUsers) {
        note.value = ExpandRevision(note.value, lease.header().revision());
      }
      if (note.extra >= 0 && (!newest || note.extra > newest->extra)) newest = note;
    }
    if (newest || !was_replaced) return newest;
  }
  return absl::UnavailableError(name_ + ": the state of the migration keeps changing");
}

absl::Status Cluster::WriteNote(NoteKind kind, const Note& note) {
  KW_ASSIGN_OR_RETURN(const auto earlier, ListNotes(kind));
  const int64_t id = MakeNoteId(kind, note.value, earlier.contains(MakeNoteId(kind, note.value)));
  if (earlier.contains(id)) KW_RETURN_IF_ERROR(RevokeLease(id));
  KW_RETURN_IF_ERROR(GrantLease(id, kNoteTtlBaseS + note.extra));
  for (const int64_t other : earlier) {
    if (other != id) KW_RETURN_IF_ERROR(RevokeLease(other));
  }
  return absl::OkStatus();
}

absl::Status Cluster::RemoveNotes(std::initializer_list<NoteKind> kinds) {
  for (const NoteKind kind : kinds) {
    KW_ASSIGN_OR_RETURN(const auto ids, ListNotes(kind));
    for (const int64_t id : ids) KW_RETURN_IF_ERROR(RevokeLease(id));
  }
  return absl::OkStatus();
}

namespace {

Observation ObserveOnce(Clusters* clusters) {
  Observation seen;
  const auto read_marks = [&](Side side) {
    const absl::StatusOr<Marks> marks = (*clusters)[side].ReadMarks();
    seen.errors[side] = marks.status();
    seen.marks[side] = marks.ok() ? std::optional(*marks) : std::nullopt;
  };
  for (const Side side : kSides) read_marks(side);
  // A cutover may have marked the old cluster and opened the new one between the two reads.
  if (seen.marks.old_side && seen.marks.new_side && !seen.marks.old_side->is_copy &&
      !seen.marks.new_side->is_copy) {
    read_marks(Side::kOld);
    const auto note = clusters->new_side.ReadNote(NoteKind::kReleased);
    seen.errors.new_side = note.status();
    if (note.ok()) {
      seen.marks.new_side->was_released = note->has_value();
    } else {
      seen.marks.new_side.reset();
    }
  }
  seen.situation = InterpretMarks(seen.marks);
  return seen;
}

}  // namespace

Observation Observe(Clusters* clusters) {
  const Observation seen = ObserveOnce(clusters);
  // The reads are not atomic, so a running cutover can look like a conflict.
  return seen.situation.phase == Phase::kConflict ? ObserveOnce(clusters) : seen;
}

int64_t ReadUnixTime() { return std::time(nullptr); }

void Announce(const std::string& line) {
  PrintLine(line);
  std::fflush(stdout);
}

void Warn(const std::string& line) {
  std::fflush(stdout);
  std::fprintf(stderr, "%s\n", EscapeControls(line).c_str());
}

}  // namespace keyway::ctl::migrate
