// SPDX-License-Identifier: Apache-2.0
//
// One side of a migration, which may be etcd or Keyway.
//
// All parts of `migrate` give these codes the same meaning:
//   UNAVAILABLE   The fault may pass, and the operation may be repeated.
//   ABORTED       The cluster is fenced.
//   OUT_OF_RANGE  A revision has been compacted.
//   DATA_LOSS     The copy differs from the primary.
//   CANCELLED     The operator or another thread has stopped the operation.
#pragma once

#include <chrono>
#include <functional>
#include <initializer_list>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "absl/status/statusor.h"
#include "absl/strings/str_cat.h"
#include "client/client.h"
#include "client/guarded_call.h"
#include "migrate/state.h"
#include "status/propagate.h"

namespace keyway::ctl::migrate {

using Clock = std::chrono::steady_clock;
using LeaseIds = std::set<int64_t>;

struct ServerInfo {
  uint64_t cluster_id = 0;
  bool is_keyway = false;  // As a copy, Keyway refuses clients' writes. etcd does not.
  std::string version;     // Keyway reports the version of etcd that it imitates.
  int64_t size_bytes = 0;
  int64_t quota_bytes = 0;  // 0 if there is none, or if it is unknown.

  // etcd 3.4 ignores the hash in a password change, and stores an empty password.
  [[nodiscard]] bool AcceptsPasswordHashes() const;
};

// A server accepts a guarded change only within this time after the guard has confirmed it.
inline constexpr std::chrono::seconds kChangeDelayMax{3};

// Decides whether a change may be sent.
struct ChangeGuard {
  std::function<absl::Status()> confirm;
  bool limits_delay = false;  // The change is a guarded call, which takes one more round trip.
};

// An object has one connection, and belongs to one thread. Each change is idempotent.
class Cluster {
 public:
  // `name` appears in messages, as in "the old cluster".
  Cluster(const Context& context, std::string name)
      : Cluster(context, std::move(name), std::make_shared<Endpoints>()) {
    endpoints_->given = endpoints_->all = context.flags.endpoints;
  }

  // Returns an object for another thread. All clones share the members that any of them discovers.
  [[nodiscard]] Cluster Clone() const { return {client_->context(), name_, endpoints_}; }
  // The same, for work that must not wait long for one member.
  [[nodiscard]] Cluster CloneImpatient(std::chrono::nanoseconds timeout = std::chrono::seconds(2)) const;

  // Adds the other voters to the given endpoints. If no endpoint responds, it tries those that `other` has recorded.
  // Returns an error text for each URL that cannot be used.
  std::vector<std::string> DiscoverMembers(Cluster* other);
  // Makes this cluster, if it is a copy, remember the voters of `other`.
  absl::Status RecordMembersOf(Cluster* other);
  // Removes the roles and notes that only a running migration needs. Returns whether there were any.
  absl::StatusOr<bool> ForgetOtherCluster();

  // Use these two instead of the client's, because a discovery replaces the client.
  absl::Status Connect() { return Explain(UpdateClient().Connect()); }
  void WakeAt(int descriptor) { client_->WakeAt(wake_ = descriptor); }
  // The guard covers every later change through Call(), and no clone. An empty guard allows all changes.
  void GuardChanges(ChangeGuard guard) { guard_ = std::move(guard); }
  // Connects, which can take long, and then asks the guard. Call it before changes through client().
  absl::Status PrepareChange() {
    KW_RETURN_IF_ERROR(Connect());
    return guard_.confirm ? guard_.confirm() : absl::OkStatus();
  }
  template <typename Request, typename Response>
  absl::Status Call(const Method<Request, Response>& method, const Request& request, Response* response) {
    if (!method.is_read && guard_.limits_delay) {
      return SendChange([&](std::chrono::nanoseconds timeout, const std::function<bool()>& may_send) {
        return CallGuarded(&*client_, method, request, response, timeout, may_send);
      });
    }
    if (!method.is_read && guard_.confirm) KW_RETURN_IF_ERROR(PrepareChange());
    return Explain(UpdateClient().Call(method, request, response));
  }
  // Converts the exit code of a call through client().
  [[nodiscard]] absl::Status Explain(int code) const;
  // Converts the end of a call that has returned no response.
  absl::Status ExplainSilence(const Rpc& call);

  absl::StatusOr<ServerInfo> Describe();
  absl::StatusOr<int64_t> ReadRevision();
  // Returns the oldest readable revision in [first, last], or `last` if there is none.
  absl::StatusOr<int64_t> FindOldestRevision(int64_t first, int64_t last);
  absl::Status Compact(int64_t revision);

  absl::StatusOr<Marks> ReadMarks();
  absl::StatusOr<bool> IsCopy();
  absl::StatusOr<bool> IsFenced();
  absl::Status SetRole(std::string_view role, bool exists);
  absl::Status SetFence(bool is_fenced);

  // Returns the clients' leases, without the migration's own.
  absl::StatusOr<LeaseIds> ListLeases();
  // An unknown lease has a granted TTL of 0.
  absl::StatusOr<etcdserverpb::LeaseTimeToLiveResponse> ReadLease(int64_t id, bool with_keys = false);
  absl::Status GrantLease(int64_t id, int64_t ttl_s);
  // Returns whether the lease still exists.
  absl::StatusOr<bool> RenewLease(int64_t id);
  absl::Status RevokeLease(int64_t id);

  absl::StatusOr<LeaseIds> ListNotes(NoteKind kind);
  absl::StatusOr<std::optional<Note>> ReadNote(NoteKind kind);
  absl::Status WriteNote(NoteKind kind, const Note& note);
  absl::Status RemoveNotes(std::initializer_list<NoteKind> kinds);

  Client& client() { return *client_; }
  [[nodiscard]] const std::string& name() const { return name_; }

 private:
  using Roles = std::set<std::string, std::less<>>;
  struct Endpoints {
    std::mutex mutex;  // Guards `all`.
    std::vector<std::string> given, all;
  };

  Cluster(const Context& context, std::string name, std::shared_ptr<Endpoints> endpoints)
      : client_(context), name_(std::move(name)), endpoints_(std::move(endpoints)) {}
  Client& UpdateClient();
  absl::Status SendChange(
      const std::function<int(std::chrono::nanoseconds, const std::function<bool()>&)>& call_guarded);
  absl::StatusOr<Roles> ListRoles();
  absl::StatusOr<Roles> NameMemberRoles(bool skips_connected_member);
  absl::Status ReplaceMemberRoles(const Roles& current, const Roles& wanted);

  std::optional<Client> client_;  // It is never empty.
  const std::string name_;
  const std::shared_ptr<Endpoints> endpoints_;
  int wake_ = -1;
  ChangeGuard guard_;
};

using Clusters = BySide<Cluster>;

// The marks of both clusters at one moment.
struct Observation {
  BySide<std::optional<Marks>> marks;
  BySide<absl::Status> errors;
  Situation situation;
};
Observation Observe(Clusters* clusters);

int64_t ReadUnixTime();
// Prints a line at once, because a terminal, a script or the journal may be waiting for it.
void Announce(const std::string& line);
void Warn(const std::string& line);

}  // namespace keyway::ctl::migrate
