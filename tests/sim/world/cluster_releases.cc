// SPDX-License-Identifier: Apache-2.0
//
// An operator who upgrades machines and rolls them back while the other faults go on.
#include "tests/sim/world/cluster_internal.h"

namespace keyway::sim {

void Cluster::InstallRelease(size_t slot, std::span<const Feature> features) {
  machines_[slot].features = features;
}

void Cluster::SwitchRelease(size_t slot, std::span<const Feature> features, uint64_t restart_ns) {
  trace_.Note(scheduler_.now_ns(), slot + 1, features.empty() ? "is rolled back" : "is upgraded");
  InstallRelease(slot, features);
  if (!IsUp(slot)) return;
  if (random_.Coin()) return StopMachine(slot, restart_ns);
  KillMachine(slot, false);
  PlanRestart(slot, restart_ns);
}

// The operator rolls back without regard to the cluster version, so a rollback may race with the finalization or follow
// it. Spare machines change too, so that members join with either release.
void Cluster::ChangeRelease() {
  ++faults_;
  if (random_.Chance(200'000)) return Ask(KW_REQ_FINALIZE_UPGRADE, 0, 0, false, [](int32_t, uint64_t) {});
  const size_t slot = random_.Below(nodes_.size());
  const uint64_t restart_ns = random_.Between(20, 2000) * kMillisecond;
  if (machines_[slot].features.empty()) {
    SwitchRelease(slot, kFeatures, restart_ns);
  } else if (random_.Chance(300'000)) {
    SwitchRelease(slot, {}, restart_ns);
  }
}

void Cluster::UpgradeAll() {
  for (size_t slot = 0; slot < nodes_.size(); ++slot) {
    if (machines_[slot].features.empty())
      SwitchRelease(slot, kFeatures, random_.Between(20, 500) * kMillisecond);
  }
}

// Returns whether the machine has stopped only because its release is too old. The operator then upgrades it.
bool Cluster::UpgradeIfRefused(size_t slot) {
  const bool is_too_old = nodes_[slot]->failure_reason() == FailureReason::kFormatTooNew;
  const bool is_expected = swarm_.release_ns != 0 && version_checker_.has_finalization_begun();
  if (!is_too_old || !is_expected) return false;
  InstallRelease(slot, kFeatures);
  return true;
}

}  // namespace keyway::sim
