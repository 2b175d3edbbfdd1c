// SPDX-License-Identifier: Apache-2.0
//
// Holders knows which client holds each of this member's watches, and each lease that was granted through this member.
// The replicated state has no owner of a lease, so a restart forgets them. The class belongs to the core thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <utility>

#include "absl/container/btree_map.h"
#include "keyway/kernel.h"

namespace keyway::admission {

class Holders {
 public:
  // Pairs of user and address beyond this number are not tracked, and neither are further leases.
  static constexpr size_t kClientsMax = 8192;
  static constexpr size_t kLeasesMax = 500'000;

  struct Counts {
    uint64_t watches = 0, leases = 0;
  };
  using Clients = std::map<std::pair<std::string, std::string>, Counts>;  // By user and address.

  void AddWatch(uint64_t id, const kw_caller& caller);
  void RemoveWatch(uint64_t id);
  void AddLease(int64_t id, const kw_caller& caller);
  void RemoveLease(int64_t id);
  // Forgets the leases that have expired, or that another member has revoked. Each call looks at the next 2000.
  void SweepLeases(const std::function<bool(int64_t id)>& exists);

  // Adds the holders of the leases that `is_selected` accepts. It looks at no more than 20,000 leases.
  void CountLeases(const std::function<bool(int64_t id)>& is_selected, Clients* out) const;

  [[nodiscard]] const Clients& clients() const { return clients_; }

 private:
  // Returns the end of `clients_` for a caller that is not tracked.
  Clients::iterator FindOrAddClient(const kw_caller& caller);
  void Release(Clients::iterator client, uint64_t Counts::* count);

  Clients clients_;
  absl::btree_map<uint64_t, Clients::iterator> watches_;
  absl::btree_map<int64_t, Clients::iterator> leases_;
  int64_t next_swept_id_ = INT64_MIN;
};

}  // namespace keyway::admission
