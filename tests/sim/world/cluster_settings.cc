// SPDX-License-Identifier: Apache-2.0
//
// An operator who changes cluster settings and reloads configuration files while the other faults go on.
#include <optional>
#include <string>

#include "tests/sim/world/cluster_internal.h"

namespace keyway::sim {

// The limits stay too high to refuse a client's request. settings_test.cc covers low ones.
void Cluster::ChangeSetting() {
  size_t slot = 0;
  if (!RandomRunning(&slot)) return;
  if (random_.Chance(100'000)) {
    return nodes_[slot]->Post([host = &nodes_[slot]->settings_host()](core::Core& core) {
      ++host->file.quota_bytes;
      core.RefreshSettings();
    });
  }
  const char* const names[] = {kQuotaSetting, kRequestBytesSetting, "plugin.option"};
  const uint64_t choice = random_.Below(3);
  const uint64_t base = choice == 0 ? uint64_t{1} << 32 : uint64_t{1} << 21;
  std::optional<std::string> value;
  if (random_.Chance(750'000)) value = std::to_string(base + random_.Below(1000));
  if (random_.Chance(50'000)) value = "invalid";
  Submit(slot, &setting_changes_.emplace_back(names[choice], value).request.req);
}

void Cluster::CheckSettings(size_t slot) {
  if (swarm_.setting_ns == 0 || machines_[slot].is_damaged) return;
  const std::string violation = settings_checker_.Check(*nodes_[slot]->core(), nodes_[slot]->settings_host());
  if (!violation.empty()) Fail(violation);
}

}  // namespace keyway::sim
