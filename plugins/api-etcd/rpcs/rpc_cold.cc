// SPDX-License-Identifier: Apache-2.0
//
// The rare RPCs. `Ask` and `Tell` with the name of a row of KW_COLD_RPCS are all that there is to write for it: the first
// makes the kernel's request of the message, the second the answer of the kernel's reply.
#include "rpcs/rpc_cold.h"

#include <algorithm>
#include <string>
#include <utility>

#include "etcd/health.pb.h"
#include "etcd_version.h"
#include "sockets/io_thread.h"
#include "codec/messages.h"
#include "rpcs/rpc_auth.h"
#include "rpcs/rpc_browse.h"
#include "rpcs/rpc_inspect.h"
#include "rpcs/rpc_limits.h"
#include "rpcs/rpc_prefixes.h"
#include "rpcs/rpc_quotas.h"
#include "rpcs/rpc_records.h"
#include "rpcs/rpc_restore.h"
#include "rpcs/rpc_settings.h"
#include "rpcs/rpc_sites.h"
#include "rpcs/rpc_times.h"
#include "rpcs/rpc_top.h"
#include "rpcs/rpc_unary.h"
#include "rpcs/rpc_upgrade.h"

namespace keyway::api_etcd {
namespace {

namespace pb = ::etcdserverpb;

// All zero if the kernel has told nothing.
template <typename T>
const T& OrNothing(const T* maybe_told) {
  static constexpr T kNothing = {};
  return maybe_told == nullptr ? kNothing : *maybe_told;
}

const std::string& EtcdVersion(const Call& call) { return call.io->server().options.etcd_version; }

// ---- keys and leases --------------------------------------------------------------------------------------

void AskCompact(const pb::CompactionRequest& from, Call* call) {
  kw_compact_request* const request = call->Init(&call->compact, KW_REQ_COMPACT);
  request->revision = from.revision();
  if (from.physical()) request->req.flags |= KW_REQ_PHYSICAL;
}
void TellCompact(const Call&, pb::CompactionResponse*) {}

void AskLeaseGrant(const pb::LeaseGrantRequest& from, Call* call) {
  kw_lease_request* const request = call->Init(&call->lease, KW_REQ_LEASE_GRANT);
  request->id = from.id();
  request->ttl_s = from.ttl();
}
void TellLeaseGrant(const Call& call, pb::LeaseGrantResponse* out) {
  const kw_lease_info& lease = OrNothing(call.reply->lease);
  out->set_id(lease.id);
  out->set_ttl(lease.ttl_s);
}

void AskLeaseRevoke(const pb::LeaseRevokeRequest& from, Call* call) {
  call->Init(&call->lease, KW_REQ_LEASE_REVOKE)->id = from.id();
}
void TellLeaseRevoke(const Call&, pb::LeaseRevokeResponse*) {}

void AskLeaseTimeToLive(const pb::LeaseTimeToLiveRequest& from, Call* call) {
  kw_lease_request* const request = call->Init(&call->lease, KW_REQ_LEASE_TIME_TO_LIVE);
  request->id = from.id();
  request->lease_flags = from.keys() ? KW_LEASE_WITH_KEYS : 0;
}
void TellLeaseTimeToLive(const Call& call, pb::LeaseTimeToLiveResponse* out) {
  const kw_lease_info& lease = OrNothing(call.reply->lease);
  out->set_id(call.lease.id);
  out->set_ttl(lease.ttl_s);
  out->set_grantedttl(lease.granted_ttl_s);
  for (size_t i = 0; i < lease.key_count; ++i) out->add_keys(std::string(View(lease.keys[i])));
}

void AskLeaseLeases(const pb::LeaseLeasesRequest&, Call* call) {
  call->Init(&call->request, KW_REQ_LEASE_LIST);
}
void TellLeaseLeases(const Call& call, pb::LeaseLeasesResponse* out) {
  const kw_lease_info& leases = OrNothing(call.reply->lease);
  for (size_t i = 0; i < leases.id_count; ++i) out->add_leases()->set_id(leases.ids[i]);
}

// ---- members ----------------------------------------------------------------------------------------------

// The kernel refuses far fewer URLs, so that the rest of very many need not be looked at.
template <typename Strings>
void KeepUrls(const Strings& urls, Call* call, kw_member_request* request) {
  constexpr int kKeptMax = 1000;
  const int count = std::min<int>(urls.size(), kKeptMax);
  auto* const slices = call->arena.Array<kw_slice>(static_cast<size_t>(count));
  for (int i = 0; i < count; ++i) {
    std::string url = urls[i];
    // The case of the scheme does not matter.
    std::transform(url.begin(), std::ranges::find(url, ':'), url.begin(), [](uint8_t letter) { return std::tolower(letter); });
    slices[i] = call->Keep(url);
  }
  request->peer_urls = slices;
  request->peer_url_count = static_cast<size_t>(count);
}

template <typename Response>
void FillMembers(const kw_reply& reply, Response* out) {
  for (size_t i = 0; i < reply.member_count; ++i) FillMember(reply.members[i], out->add_members());
}

void AskMemberAdd(const pb::MemberAddRequest& from, Call* call) {
  kw_member_request* const request = call->Init(&call->member, KW_REQ_MEMBER_ADD);
  KeepUrls(from.peerurls(), call, request);
  request->is_learner = from.islearner();
}
void TellMemberAdd(const Call& call, pb::MemberAddResponse* out) {
  FillMembers(*call.reply, out);
  for (const pb::Member& member : out->members()) {
    if (member.id() == call.reply->new_member_id) *out->mutable_member() = member;
  }
}

void AskMemberUpdate(const pb::MemberUpdateRequest& from, Call* call) {
  kw_member_request* const request = call->Init(&call->member, KW_REQ_MEMBER_UPDATE);
  request->id = from.id();
  KeepUrls(from.peerurls(), call, request);
}
void TellMemberUpdate(const Call& call, pb::MemberUpdateResponse* out) { FillMembers(*call.reply, out); }

void AskMemberRemove(const pb::MemberRemoveRequest& from, Call* call) {
  call->Init(&call->member, KW_REQ_MEMBER_REMOVE)->id = from.id();
}
void TellMemberRemove(const Call& call, pb::MemberRemoveResponse* out) { FillMembers(*call.reply, out); }

void AskMemberPromote(const pb::MemberPromoteRequest& from, Call* call) {
  call->Init(&call->member, KW_REQ_MEMBER_PROMOTE)->id = from.id();
}
void TellMemberPromote(const Call& call, pb::MemberPromoteResponse* out) { FillMembers(*call.reply, out); }

void AskMemberList(const pb::MemberListRequest& from, Call* call) {
  call->Init(&call->request, KW_REQ_MEMBER_LIST)->flags = from.linearizable() ? 0 : KW_REQ_SERIALIZABLE;
}
void TellMemberList(const Call& call, pb::MemberListResponse* out) { FillMembers(*call.reply, out); }

// ---- maintenance ------------------------------------------------------------------------------------------

void AskAlarm(const pb::AlarmRequest& from, Call* call) {
  kw_alarm_request* const request = call->Init(&call->alarm, KW_REQ_ALARM);
  request->action = static_cast<uint64_t>(from.action());
  request->alarm = {.member_id = from.memberid(), .kind = static_cast<uint32_t>(from.alarm())};
}
void TellAlarm(const Call& call, pb::AlarmResponse* out) {
  for (size_t i = 0; i < call.reply->alarm_count; ++i) {
    pb::AlarmMember* const alarm = out->add_alarms();
    alarm->set_memberid(call.reply->alarms[i].member_id);
    alarm->set_alarm(static_cast<pb::AlarmType>(call.reply->alarms[i].kind));
  }
}

void AskStatus(const pb::StatusRequest& from, Call* call) {
  call->Init(&call->request, KW_REQ_STATUS);
  call->response_options = from.withhistory() ? call->arena.Array<bool>(1) : nullptr;  // Only its presence counts.
}
void TellStatus(const Call& call, pb::StatusResponse* out) {
  const kw_status& status = OrNothing(call.reply->status);
  out->set_version(EtcdVersion(call));
  out->set_storageversion(MajorAndMinor(EtcdVersion(call)) + ".0");
  out->set_dbsize(static_cast<int64_t>(status.db_bytes));
  out->set_dbsizeinuse(static_cast<int64_t>(status.db_bytes_in_use));
  out->set_dbsizequota(static_cast<int64_t>(status.db_bytes_quota));
  out->set_leader(status.leader);
  out->set_raftindex(status.raft_index);
  out->set_raftterm(status.raft_term);
  out->set_raftappliedindex(status.raft_applied_index);
  out->set_islearner(status.is_learner != 0);
  if (call.response_options != nullptr) out->set_history(std::string(View(status.history)));
  for (size_t i = 0; i < status.error_count; ++i) out->add_errors(std::string(View(status.errors[i])));
  pb::DowngradeInfo* const downgrade = out->mutable_downgradeinfo();
  if (const std::string target = DowngradeTarget(*call.reply); !target.empty()) {
    out->set_storageversion(target);
    downgrade->set_enabled(true);
    downgrade->set_targetversion(target);
  }
}

void AskHash(const pb::HashRequest&, Call* call) { call->Init(&call->request, KW_REQ_HASH); }
void TellHash(const Call& call, pb::HashResponse* out) { out->set_hash(OrNothing(call.reply->hash).hash); }

void AskHashKV(const pb::HashKVRequest& from, Call* call) {
  call->Init(&call->compact, KW_REQ_HASH_KV)->revision = from.revision();
}
void TellHashKV(const Call& call, pb::HashKVResponse* out) {
  const kw_hash& hash = OrNothing(call.reply->hash);
  out->set_hash(hash.hash);
  out->set_compact_revision(hash.compact_revision);
  out->set_hash_revision(hash.hash_revision);
}

// The answers of these two have no header, as etcd's.
void AskDefragment(const pb::DefragmentRequest&, Call* call) {
  call->Init(&call->request, KW_REQ_DEFRAGMENT);
}
void TellDefragment(const Call&, pb::DefragmentResponse* out) { out->clear_header(); }

void AskMoveLeader(const pb::MoveLeaderRequest& from, Call* call) {
  call->Init(&call->member, KW_REQ_MOVE_LEADER)->id = from.targetid();
}
void TellMoveLeader(const Call&, pb::MoveLeaderResponse* out) { out->clear_header(); }

// The kernel knows whether one is under way; which version may follow is a matter of the protocol.
Status AskDowngrade(const pb::DowngradeRequest& from, Call* call) {
  kw_downgrade_request* const request = call->Init(&call->downgrade, KW_REQ_DOWNGRADE);
  switch (from.action()) {
    case pb::DowngradeRequest::VALIDATE:
      request->action = KW_DOWNGRADE_VALIDATE;
      break;
    case pb::DowngradeRequest::ENABLE:
      request->action = KW_DOWNGRADE_ENABLE;
      break;
    case pb::DowngradeRequest::CANCEL:
      request->action = KW_DOWNGRADE_CANCEL;
      return {};
    default:
      return {KW_UNKNOWN, "etcdserver: unknown method"};
  }
  const std::string target = MajorAndMinor(from.version());
  if (target.empty()) return FromDetail(KW_DETAIL_WRONG_DOWNGRADE_VERSION);
  if (target != OneMinorBelow(EtcdVersion(*call))) return FromDetail(KW_DETAIL_INVALID_DOWNGRADE_TARGET);
  request->version = call->Keep(target);
  return {};
}
void TellDowngrade(const Call& call, pb::DowngradeResponse* out) {
  out->set_version(MajorAndMinor(EtcdVersion(call)));
}

// ---- users and roles --------------------------------------------------------------------------------------

void AskAuthEnable(const pb::AuthEnableRequest&, Call* call) {
  call->Init(&call->request, KW_REQ_AUTH_ENABLE);
}
void TellAuthEnable(const Call&, pb::AuthEnableResponse*) {}

void AskAuthDisable(const pb::AuthDisableRequest&, Call* call) {
  call->Init(&call->request, KW_REQ_AUTH_DISABLE);
}
void TellAuthDisable(const Call&, pb::AuthDisableResponse*) {}

void AskAuthStatus(const pb::AuthStatusRequest&, Call* call) {
  call->Init(&call->request, KW_REQ_AUTH_STATUS);
}
void TellAuthStatus(const Call& call, pb::AuthStatusResponse* out) {
  out->set_enabled(call.reply->auth->is_enabled != 0);
  out->set_authrevision(call.reply->auth->revision);
}

// `add` takes them one by one.
template <typename Add>
void AddNames(const Call& call, Add add) {
  const kw_auth_info& auth = *call.reply->auth;
  for (size_t i = 0; i < auth.name_count; ++i) add(std::string(View(auth.names[i])));
}

void AskUserGet(const pb::AuthUserGetRequest& from, Call* call) {
  InitUser(call, KW_REQ_USER_GET, from.name());
}
void TellUserGet(const Call& call, pb::AuthUserGetResponse* out) {
  AddNames(call, [out](std::string name) { out->add_roles(std::move(name)); });
}

void AskUserList(const pb::AuthUserListRequest&, Call* call) { call->Init(&call->request, KW_REQ_USER_LIST); }
void TellUserList(const Call& call, pb::AuthUserListResponse* out) {
  AddNames(call, [out](std::string name) { out->add_users(std::move(name)); });
}

void AskUserDelete(const pb::AuthUserDeleteRequest& from, Call* call) {
  InitUser(call, KW_REQ_USER_DELETE, from.name());
}
void TellUserDelete(const Call&, pb::AuthUserDeleteResponse*) {}

void AskUserGrantRole(const pb::AuthUserGrantRoleRequest& from, Call* call) {
  InitUser(call, KW_REQ_USER_GRANT_ROLE, from.user())->role = call->Keep(from.role());
}
void TellUserGrantRole(const Call&, pb::AuthUserGrantRoleResponse*) {}

void AskUserRevokeRole(const pb::AuthUserRevokeRoleRequest& from, Call* call) {
  InitUser(call, KW_REQ_USER_REVOKE_ROLE, from.name())->role = call->Keep(from.role());
}
void TellUserRevokeRole(const Call&, pb::AuthUserRevokeRoleResponse*) {}

kw_role_request* InitRole(Call* call, uint16_t kind, const std::string& name) {
  kw_role_request* const request = call->Init(&call->role, kind);
  request->name = call->Keep(name);
  return request;
}

void AskRoleAdd(const pb::AuthRoleAddRequest& from, Call* call) {
  InitRole(call, KW_REQ_ROLE_ADD, from.name());
}
void TellRoleAdd(const Call&, pb::AuthRoleAddResponse*) {}

void AskRoleGet(const pb::AuthRoleGetRequest& from, Call* call) {
  InitRole(call, KW_REQ_ROLE_GET, from.role());
}
void TellRoleGet(const Call& call, pb::AuthRoleGetResponse* out) {
  const kw_auth_info& auth = *call.reply->auth;
  for (size_t i = 0; i < auth.permission_count; ++i) {
    const kw_permission& permission = auth.permissions[i];
    authpb::Permission* const added = out->add_perm();
    added->set_permtype(static_cast<authpb::Permission::Type>(permission.kind));
    added->set_key(std::string(View(permission.key)));
    added->set_range_end(std::string(View(permission.end)));
  }
}

void AskRoleList(const pb::AuthRoleListRequest&, Call* call) { call->Init(&call->request, KW_REQ_ROLE_LIST); }
void TellRoleList(const Call& call, pb::AuthRoleListResponse* out) {
  AddNames(call, [out](std::string name) { out->add_roles(std::move(name)); });
}

void AskRoleDelete(const pb::AuthRoleDeleteRequest& from, Call* call) {
  InitRole(call, KW_REQ_ROLE_DELETE, from.role());
}
void TellRoleDelete(const Call&, pb::AuthRoleDeleteResponse*) {}

kw_permission* KeepPermission(Call* call, const std::string& key, const std::string& end) {
  kw_permission* const permission = call->arena.Array<kw_permission>(1);
  permission->key = call->Keep(key);
  permission->end = call->Keep(end);
  return permission;
}

void AskRoleGrantPermission(const pb::AuthRoleGrantPermissionRequest& from, Call* call) {
  kw_role_request* const request = InitRole(call, KW_REQ_ROLE_GRANT_PERMISSION, from.name());
  if (!from.has_perm()) return;  // The kernel says so, to who may hear it.
  kw_permission* const permission = KeepPermission(call, from.perm().key(), from.perm().range_end());
  permission->kind = static_cast<uint32_t>(from.perm().permtype());
  request->permission = permission;
}
void TellRoleGrantPermission(const Call&, pb::AuthRoleGrantPermissionResponse*) {}

void AskRoleRevokePermission(const pb::AuthRoleRevokePermissionRequest& from, Call* call) {
  InitRole(call, KW_REQ_ROLE_REVOKE_PERMISSION, from.role())->permission =
      KeepPermission(call, from.key(), from.range_end());
}
void TellRoleRevokePermission(const Call&, pb::AuthRoleRevokePermissionResponse*) {}

// ---- health: the kernel is not asked ----------------------------------------------------------------------

Status AnswerHealth(Stream* stream, Rpc rpc, kw_slice message) {
  const bool is_impaired = !stream->io()->server().is_healthy();
  const auto health = is_impaired ? grpc::health::v1::HealthCheckResponse::NOT_SERVING
                                  : grpc::health::v1::HealthCheckResponse::SERVING;
  if (rpc == Rpc::kHealthList) {
    grpc::health::v1::HealthListResponse response;
    (*response.mutable_statuses())[""].set_status(health);
    Send(stream, response);
    return {};
  }
  grpc::health::v1::HealthCheckRequest parsed;
  if (!Parse(message, &parsed)) return MalformedRequest();
  if (!parsed.service().empty()) return {KW_NOT_FOUND, "unknown service"};
  grpc::health::v1::HealthCheckResponse response;
  response.set_status(health);
  Send(stream, response);
  return {};
}

// ---- all of them ------------------------------------------------------------------------------------------

template <typename Message>
Status Start(Status (*ask)(const Message& from, Call* call), Call* call, kw_slice message) {
  Message parsed;
  return Parse(message, &parsed) ? ask(parsed, call) : MalformedRequest();
}
template <typename Message>
Status Start(void (*ask)(const Message& from, Call* call), Call* call, kw_slice message) {
  Message parsed;
  if (!Parse(message, &parsed)) return MalformedRequest();
  ask(parsed, call);
  return {};
}

template <typename Message>
void Finish(void (*tell)(const Call& call, Message* out), Stream* stream, const Call& call) {
  Message response;
  FillHeader(stream->io()->server(), *call.reply, response.mutable_header());
  tell(call, &response);
  Send(stream, response);
}
template <typename Message>
void Finish(Status (*tell)(const Call& call, Message* out), Stream* stream, const Call& call) {
  Message response;
  FillHeader(stream->io()->server(), *call.reply, response.mutable_header());
  const Status status = tell(call, &response);
  status.code == KW_OK ? Send(stream, response) : stream->Finish(status);
}

Status StartAsked(Call* call, kw_slice message) {
  switch (call->rpc) {
#define KW_START_(name, ...) \
  case Rpc::k##name:         \
    return Start(&Ask##name, call, message);
    KW_COLD_RPCS(KW_START_)
#undef KW_START_
    default:
      return {KW_INTERNAL, "internal error: the RPC was dispatched to the wrong handler"};
  }
}

}  // namespace

Status StartColdCall(Stream* stream, Call* call, kw_slice message) {
  if (call->rpc == Rpc::kHealthCheck || call->rpc == Rpc::kHealthList) {
    return AnswerHealth(stream, call->rpc, message);
  }
  const Status status = StartAsked(call, message);
  call->request.deadline_ns = stream->deadline_ns();
  return status;
}

void FinishColdCall(Stream* stream, Call* call) {
  switch (call->rpc) {
#define KW_FINISH_(name, ...) \
  case Rpc::k##name:          \
    return Finish(&Tell##name, stream, *call);
    KW_COLD_RPCS(KW_FINISH_)
#undef KW_FINISH_
    default:
      stream->Finish({KW_INTERNAL, "unexpected reply"});
  }
}

}  // namespace keyway::api_etcd
