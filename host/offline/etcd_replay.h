// SPDX-License-Identifier: Apache-2.0
//
// Translates the requests that etcd has logged but not applied into entries of Keyway's log.
//
// etcd checks a request while it applies it: against the NOSPACE alarm, the auth revision and the user's permissions. This
// class follows the alarms, users and roles to repeat those checks, and leaves out the rejected requests. The kernel makes
// the checks that need keys or leases when it applies the entries. A few checks of transactions differ between etcd's patch
// releases, which the data does not tell. A request whose result depends on one of them is refused.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "kernel/auth/users.h"
#include "kernel/state/proposal.h"

namespace keyway::core {

class EtcdReplay {
 public:
  explicit EtcdReplay(int64_t lease_ttl_min_s) : lease_ttl_min_s_(lease_ttl_min_s) {}

  // These describe the imported state, in this order and before the first request.
  // `id` and `value` are an item of the table of users. Returns false if it is malformed.
  [[nodiscard]] bool RestoreUserItem(uint64_t id, std::string_view value) {
    return users_.Restore(id, value);
  }
  void NoteKey(std::string_view key, int64_t lease);
  void SetMinorVersion(uint64_t minor) { minor_version_ = minor; }  // Of etcd's cluster, such as 5 for 3.5.
  void RaiseNoSpace(uint64_t member_id) { full_members_.insert(member_id); }

  // Takes an etcdserverpb.InternalRaftRequest. An error says what kind of request it is that cannot be applied,
  // except for OUT_OF_RANGE, which is the result of CheckImportedSize().
  absl::Status Add(std::string_view request);
  // The data of the log entries, in order.
  [[nodiscard]] const std::vector<std::string>& entries() const { return entries_; }

 private:
  struct Sender {
    kw_caller caller = {};  // For checks of keys. It is anonymous if its auth revision is outdated.
    bool is_admin = false;  // etcd checks the role root without the auth revision.
  };

  [[nodiscard]] Sender IdentifySender(std::string_view header) const;
  absl::Status AddPlainWrite(uint32_t kind, std::string_view body, const Sender& sender);
  absl::Status AddTransaction(std::string_view body, const Sender& sender);
  absl::Status AddAuthChange(uint32_t kind, std::string_view body, const Sender& sender);
  void AddLeaseRequest(uint32_t kind, std::string_view body, const Sender& sender);
  absl::Status TakeAlarm(std::string_view body);
  absl::Status AppendTransaction(const kw_txn& txn, const kw_caller& caller);
  [[nodiscard]] bool IsSurelyPermitted(const kw_txn& txn, const Sender& sender) const;
  std::string* GetOpenEntry();

  const int64_t lease_ttl_min_s_;
  uint64_t minor_version_ = 0;
  auth::Users users_;
  std::set<uint64_t> full_members_;  // Those with a NOSPACE alarm.
  // All keys that each lease may hold. Only permissions need them, so imported keys are left out if there are no users.
  std::map<int64_t, std::set<std::string>> leased_keys_;
  bool lacks_leased_keys_ = false;
  std::vector<std::string> entries_;
};

}  // namespace keyway::core
