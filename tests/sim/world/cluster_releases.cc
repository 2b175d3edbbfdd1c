// SPDX-License-Identifier: Apache-2.0
//
// An operator who upgrades machines and rolls them back while the other faults go on.
#include "tests/sim/world/cluster_internal.h"

namespace keyway::sim {
namespace {

bool IsThisRelease(const core::Release& release) {
  return release.supported_version == kClusterVersionNewest;
}

}  // namespace

void Cluster::InstallRelease(size_t slot, const core::Release& release) { machines_[slot].release = release; }

void Cluster::SwitchRelease(size_t slot, const core::Release& release, uint64_t restart_ns) {
  trace_.Note(scheduler_.now_ns(), slot + 1, IsThisRelease(release) ? "is upgraded" : "is rolled back");
  InstallRelease(slot, release);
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
  if (!IsThisRelease(machines_[slot].release)) {
    SwitchRelease(slot, kThisRelease, restart_ns);
  } else if (random_.Chance(300'000)) {
    SwitchRelease(slot, kRelease08, restart_ns);
  }
}

void Cluster::UpgradeAll() {
  for (size_t slot = 0; slot < nodes_.size(); ++slot) {
    if (!IsThisRelease(machines_[slot].release))
      SwitchRelease(slot, kThisRelease, random_.Between(20, 500) * kMillisecond);
  }
}

// Returns whether the machine has stopped only because of its own or another member's release. The operator then does
// what the message says.
bool Cluster::UpgradeIfRefused(size_t slot) {
  if (nodes_[slot]->failure_reason() != FailureReason::kFormatTooNew) return false;
  if (swarm_.release_ns == 0) return machines_[slot].may_stop_for_release;
  if (nodes_[slot]->failure().contains("stop all members")) {
    scheduler_.After(0, [this] { UpgradeAll(); });
    return swarm_.first_cluster_version < kClusterVersionFloor;
  }
  const bool is_expected =
      version_checker_.proposed_version() > machines_[slot].started_release.supported_version;
  if (is_expected) InstallRelease(slot, kThisRelease);
  return is_expected;
}

}  // namespace keyway::sim
