// SPDX-License-Identifier: Apache-2.0
#include "host/admission/holders.h"

#include <ranges>

#include "keyway/admission.hpp"

namespace keyway::admission {

Holders::Clients::iterator Holders::FindOrAddClient(const kw_caller& caller) {
  if (caller.kind == KW_CALLER_INTERNAL) return clients_.end();
  Clients::key_type key(ExtractUserName(caller), ExtractHost(caller));
  return clients_.size() < kClientsMax ? clients_.try_emplace(std::move(key)).first : clients_.find(key);
}

void Holders::Release(Clients::iterator client, uint64_t Counts::* count) {
  --(client->second.*count);
  if (client->second.watches == 0 && client->second.leases == 0) clients_.erase(client);
}

void Holders::AddWatch(uint64_t id, const kw_caller& caller) {
  RemoveWatch(id);
  const auto client = FindOrAddClient(caller);
  if (client == clients_.end()) return;
  ++client->second.watches;
  watches_.emplace(id, client);
}

void Holders::RemoveWatch(uint64_t id) {
  if (const auto watch = watches_.extract(id); !watch.empty()) Release(watch.mapped(), &Counts::watches);
}

void Holders::AddLease(int64_t id, const kw_caller& caller) {
  RemoveLease(id);
  const auto client = leases_.size() < kLeasesMax ? FindOrAddClient(caller) : clients_.end();
  if (client == clients_.end()) return;
  ++client->second.leases;
  leases_.emplace(id, client);
}

void Holders::RemoveLease(int64_t id) {
  if (const auto lease = leases_.extract(id); !lease.empty()) Release(lease.mapped(), &Counts::leases);
}

void Holders::CountLeases(const std::function<bool(int64_t id)>& is_selected, Clients* out) const {
  constexpr size_t kCountedLeasesMax = 20'000;
  for (const auto& [id, client] : leases_ | std::views::take(kCountedLeasesMax)) {
    if (is_selected(id)) ++(*out)[client->first].leases;
  }
}

void Holders::SweepLeases(const std::function<bool(int64_t id)>& exists) {
  constexpr size_t kLeasesPerSweep = 2000;
  auto lease = leases_.lower_bound(next_swept_id_);
  for (size_t count = 0; count < kLeasesPerSweep && lease != leases_.end(); ++count) {
    if (exists(lease->first)) {
      ++lease;
      continue;
    }
    Release(lease->second, &Counts::leases);
    lease = leases_.erase(lease);
  }
  next_swept_id_ = lease == leases_.end() ? INT64_MIN : lease->first;
}

}  // namespace keyway::admission
