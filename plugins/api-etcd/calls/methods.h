// SPDX-License-Identifier: Apache-2.0
//
// The RPCs that are served, by path.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace keyway::api_etcd {

enum class RpcType : uint8_t { kUnary, kServerStream, kBidiStream };
// How much an answer may bring. Of what reads keys the request says more: account.cc.
enum class AnswerSize : uint8_t { kSmall, kOneKey, kManyKeys };
enum RpcTraits {
  kProposed = 1,  // To Raft: messages above max_request_bytes are refused.
  kOnLearner = 2  // A learner answers it, too.
};

// All RPCs, a row each: RPC(name, service, path for JSON, type, traits, answer).
//
// The rare ones, which are one request to the kernel: rpc_cold.cc has what they ask and what they tell. What is not kSmall
// is asked for again if its answer finds no room, so it must be a read.
// clang-format off
#define KW_COLD_RPCS(RPC)                                                                                  \
  RPC(Compact, "etcdserverpb.KV", "/v3/kv/compaction", kUnary, kProposed, kSmall)                          \
  RPC(LeaseGrant, "etcdserverpb.Lease", "/v3/lease/grant", kUnary, kProposed, kSmall)                      \
  RPC(LeaseRevoke, "etcdserverpb.Lease", "/v3/lease/revoke", kUnary, kProposed, kSmall)                    \
  RPC(LeaseTimeToLive, "etcdserverpb.Lease", "/v3/lease/timetolive", kUnary, 0, kManyKeys)                 \
  RPC(LeaseLeases, "etcdserverpb.Lease", "/v3/lease/leases", kUnary, 0, kManyKeys)                         \
  RPC(MemberAdd, "etcdserverpb.Cluster", "/v3/cluster/member/add", kUnary, kProposed, kSmall)              \
  RPC(MemberRemove, "etcdserverpb.Cluster", "/v3/cluster/member/remove", kUnary, kProposed, kSmall)        \
  RPC(MemberUpdate, "etcdserverpb.Cluster", "/v3/cluster/member/update", kUnary, kProposed, kSmall)        \
  RPC(MemberList, "etcdserverpb.Cluster", "/v3/cluster/member/list", kUnary, 0, kOneKey)                   \
  RPC(MemberPromote, "etcdserverpb.Cluster", "/v3/cluster/member/promote", kUnary, kProposed, kSmall)      \
  RPC(Alarm, "etcdserverpb.Maintenance", "/v3/maintenance/alarm", kUnary, kProposed, kSmall)               \
  RPC(Status, "etcdserverpb.Maintenance", "/v3/maintenance/status", kUnary, kOnLearner, kSmall)            \
  RPC(Hash, "etcdserverpb.Maintenance", "/v3/maintenance/hash", kUnary, 0, kSmall)                         \
  RPC(HashKV, "etcdserverpb.Maintenance", "/v3/maintenance/hashkv", kUnary, 0, kSmall)                     \
  RPC(Defragment, "etcdserverpb.Maintenance", "/v3/maintenance/defragment", kUnary, 0, kSmall)             \
  RPC(MoveLeader, "etcdserverpb.Maintenance", "/v3/maintenance/transfer-leadership", kUnary, 0, kSmall)    \
  RPC(Downgrade, "etcdserverpb.Maintenance", "/v3/maintenance/downgrade", kUnary, kProposed, kSmall)       \
  RPC(ClusterVersion, "keywaypb.Upgrade", "/v3/keyway/cluster/version", kUnary, kOnLearner, kSmall)        \
  RPC(FinalizeUpgrade, "keywaypb.Upgrade", "/v3/keyway/cluster/finalize", kUnary, 0, kSmall)               \
  RPC(ListKeys, "keywaypb.Keys", "/v3/keyway/keys/list", kUnary, kOnLearner, kManyKeys)                    \
  RPC(FindKeys, "keywaypb.Keys", "/v3/keyway/keys/find", kUnary, kOnLearner, kManyKeys)                    \
  RPC(WhoAmI, "keywaypb.Inspect", "/v3/keyway/whoami", kUnary, kOnLearner, kOneKey)                        \
  RPC(InspectCluster, "keywaypb.Inspect", "/v3/keyway/cluster/inspect", kUnary, kOnLearner, kOneKey)       \
  RPC(ListSettings, "keywaypb.Settings", "/v3/keyway/settings/list", kUnary, kOnLearner, kOneKey)          \
  RPC(SetSetting, "keywaypb.Settings", "/v3/keyway/settings/set", kUnary, 0, kSmall)                       \
  RPC(ResetSetting, "keywaypb.Settings", "/v3/keyway/settings/reset", kUnary, 0, kSmall)                   \
  RPC(Reload, "keywaypb.Settings", "/v3/keyway/settings/reload", kUnary, kOnLearner, kSmall)               \
  RPC(RevisionTimes, "keywaypb.Times", "/v3/keyway/times", kUnary, kOnLearner, kSmall)                     \
  RPC(ListQuotas, "keywaypb.Quotas", "/v3/keyway/quotas/list", kUnary, 0, kManyKeys)                       \
  RPC(SetQuota, "keywaypb.Quotas", "/v3/keyway/quotas/set", kUnary, 0, kSmall)                             \
  RPC(RemoveQuota, "keywaypb.Quotas", "/v3/keyway/quotas/remove", kUnary, 0, kSmall)                       \
  RPC(ListClosedPrefixes, "keywaypb.Prefixes", "/v3/keyway/prefixes/list", kUnary, kOnLearner, kManyKeys)  \
  RPC(ClosePrefix, "keywaypb.Prefixes", "/v3/keyway/prefixes/close", kUnary, 0, kSmall)                    \
  RPC(ReopenPrefix, "keywaypb.Prefixes", "/v3/keyway/prefixes/reopen", kUnary, 0, kSmall)                  \
  RPC(PurgePrefix, "keywaypb.Prefixes", "/v3/keyway/prefixes/purge", kUnary, 0, kSmall)                    \
  RPC(RestoreStep, "keywaypb.Restore", "/v3/keyway/restore", kUnary, 0, kSmall)                            \
  RPC(DemoteMember, "keywaypb.Sites", "/v3/keyway/sites/demote", kUnary, kProposed, kSmall)                \
  RPC(Top, "keywaypb.Limits", "/v3/keyway/top", kUnary, kOnLearner, kOneKey)                               \
  RPC(ListLimits, "keywaypb.Limits", "/v3/keyway/limits/list", kUnary, kOnLearner, kOneKey)                \
  RPC(SetLimit, "keywaypb.Limits", "/v3/keyway/limits/set", kUnary, 0, kSmall)                             \
  RPC(RemoveLimit, "keywaypb.Limits", "/v3/keyway/limits/remove", kUnary, 0, kSmall)                       \
  RPC(CloseConnections, "keywaypb.Limits", "/v3/keyway/connections/close", kUnary, kOnLearner, kSmall)     \
  RPC(ReadRecords, "keywaypb.Recorder", "/v3/keyway/records", kUnary, kOnLearner, kOneKey)                 \
  RPC(AuthEnable, "etcdserverpb.Auth", "/v3/auth/enable", kUnary, kProposed, kSmall)                       \
  RPC(AuthDisable, "etcdserverpb.Auth", "/v3/auth/disable", kUnary, kProposed, kSmall)                     \
  RPC(AuthStatus, "etcdserverpb.Auth", "/v3/auth/status", kUnary, 0, kSmall)                               \
  RPC(UserGet, "etcdserverpb.Auth", "/v3/auth/user/get", kUnary, 0, kManyKeys)                             \
  RPC(UserList, "etcdserverpb.Auth", "/v3/auth/user/list", kUnary, 0, kManyKeys)                           \
  RPC(UserDelete, "etcdserverpb.Auth", "/v3/auth/user/delete", kUnary, kProposed, kSmall)                  \
  RPC(UserGrantRole, "etcdserverpb.Auth", "/v3/auth/user/grant", kUnary, kProposed, kSmall)                \
  RPC(UserRevokeRole, "etcdserverpb.Auth", "/v3/auth/user/revoke", kUnary, kProposed, kSmall)              \
  RPC(RoleAdd, "etcdserverpb.Auth", "/v3/auth/role/add", kUnary, kProposed, kSmall)                        \
  RPC(RoleGet, "etcdserverpb.Auth", "/v3/auth/role/get", kUnary, 0, kManyKeys)                             \
  RPC(RoleList, "etcdserverpb.Auth", "/v3/auth/role/list", kUnary, 0, kManyKeys)                           \
  RPC(RoleDelete, "etcdserverpb.Auth", "/v3/auth/role/delete", kUnary, kProposed, kSmall)                  \
  RPC(RoleGrantPermission, "etcdserverpb.Auth", "/v3/auth/role/grant", kUnary, kProposed, kSmall)          \
  RPC(RoleRevokePermission, "etcdserverpb.Auth", "/v3/auth/role/revoke", kUnary, kProposed, kSmall)

#define KW_IS_READ_OR_SMALL_(name, service, path, type, traits, answer) \
  static_assert(((traits) & kProposed) == 0 || AnswerSize::answer == AnswerSize::kSmall, #name);
KW_COLD_RPCS(KW_IS_READ_OR_SMALL_)
#undef KW_IS_READ_OR_SMALL_

// The others: rpc_unary.cc, and rpc_stream.cc for those that a StreamHandler answers. RPC_AS(name, method, service, type):
// what is no part of etcd's API.
#define KW_OTHER_RPCS(RPC, RPC_AS)                                                                         \
  RPC(Range, "etcdserverpb.KV", "/v3/kv/range", kUnary, kOnLearner, kManyKeys)                             \
  RPC(RangeStream, "etcdserverpb.KV", "", kServerStream, 0, kManyKeys)                                     \
  RPC(Put, "etcdserverpb.KV", "/v3/kv/put", kUnary, kProposed, kManyKeys)                                  \
  RPC(DeleteRange, "etcdserverpb.KV", "/v3/kv/deleterange", kUnary, kProposed, kManyKeys)                  \
  RPC(Txn, "etcdserverpb.KV", "/v3/kv/txn", kUnary, kProposed, kManyKeys)                                  \
  RPC(Watch, "etcdserverpb.Watch", "/v3/watch", kBidiStream, 0, kSmall)                                    \
  RPC(LeaseKeepAlive, "etcdserverpb.Lease", "/v3/lease/keepalive", kBidiStream, 0, kSmall)                 \
  RPC(Snapshot, "etcdserverpb.Maintenance", "/v3/maintenance/snapshot", kServerStream, kOnLearner, kSmall) \
  RPC(Authenticate, "etcdserverpb.Auth", "/v3/auth/authenticate", kUnary, 0, kSmall)                       \
  RPC(UserAdd, "etcdserverpb.Auth", "/v3/auth/user/add", kUnary, kProposed, kSmall)                        \
  RPC(UserChangePassword, "etcdserverpb.Auth", "/v3/auth/user/changepw", kUnary, kProposed, kSmall)        \
  RPC(Failover, "keywaypb.Failover", "/v3/keyway/site/failover", kUnary, kOnLearner, kSmall)               \
  RPC(LogOut, "keywaypb.Session", "/v3/keyway/logout", kUnary, 0, kSmall)                                  \
  RPC(ListOwnClosedPrefixes, "keywaypb.Session", "/v3/keyway/prefixes/own", kUnary, kOnLearner, kManyKeys) \
  RPC(Lock, "v3lockpb.Lock", "/v3/lock/lock", kUnary, 0, kSmall)                                           \
  RPC(Unlock, "v3lockpb.Lock", "/v3/lock/unlock", kUnary, 0, kSmall)                                       \
  RPC(Campaign, "v3electionpb.Election", "/v3/election/campaign", kUnary, 0, kSmall)                       \
  RPC(Proclaim, "v3electionpb.Election", "/v3/election/proclaim", kUnary, 0, kSmall)                       \
  RPC(Leader, "v3electionpb.Election", "/v3/election/leader", kUnary, 0, kSmall)                           \
  RPC(Observe, "v3electionpb.Election", "/v3/election/observe", kServerStream, 0, kSmall)                  \
  RPC(Resign, "v3electionpb.Election", "/v3/election/resign", kUnary, 0, kSmall)                           \
  RPC_AS(HealthCheck, "Check", "grpc.health.v1.Health", kUnary)                                            \
  RPC_AS(HealthList, "List", "grpc.health.v1.Health", kUnary)                                              \
  RPC_AS(HealthWatch, "Watch", "grpc.health.v1.Health", kServerStream)                                     \
  RPC_AS(Reflection, "ServerReflectionInfo", "grpc.reflection.v1.ServerReflection", kBidiStream)           \
  RPC_AS(ReflectionAlpha, "ServerReflectionInfo", "grpc.reflection.v1alpha.ServerReflection", kBidiStream)
// clang-format on

enum class Rpc : uint8_t {
#define KW_RPC_NAME_(name, ...) k##name,
  KW_COLD_RPCS(KW_RPC_NAME_) KW_OTHER_RPCS(KW_RPC_NAME_, KW_RPC_NAME_)
#undef KW_RPC_NAME_
};
inline constexpr size_t kRpcCount = static_cast<size_t>(Rpc::kReflectionAlpha) + 1;

struct Method {
  Rpc rpc;
  std::string_view service;
  std::string_view name;
  std::string_view path;       // "/service/name"
  std::string_view json_path;  // Empty: there is none.
  RpcType type;
  bool is_limited;         // kProposed
  bool serves_on_learner;  // kOnLearner
  AnswerSize answer;
};

// Whether it is served to everybody, so that nobody looks at a token that comes with it.
constexpr bool IsForEverybody(Rpc rpc) {
  switch (rpc) {
    case Rpc::kAuthenticate:
    case Rpc::kHealthCheck:
    case Rpc::kHealthList:
    case Rpc::kHealthWatch:
    case Rpc::kReflection:
    case Rpc::kReflectionAlpha:
      return true;
    default:
      return false;
  }
}
// Whether it is made of other RPCs: see recipe.h.
constexpr bool IsRecipe(Rpc rpc) { return rpc >= Rpc::kLock && rpc <= Rpc::kResign; }

// The method of index `rpc`, and the one with `path`, NULL if it is not served.
const Method& MethodOf(Rpc rpc);
const Method* FindMethod(std::string_view path);

// Why `path` is not served, as grpc-go says it: "unknown service X", "unknown method Y for service
// Z", or that the name is malformed.
std::string UnknownMethodText(std::string_view path);

// "unary", "server_stream", "bidi_stream": the label grpc_type.
std::string_view RpcTypeName(RpcType type);

}  // namespace keyway::api_etcd
