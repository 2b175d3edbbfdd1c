// SPDX-License-Identifier: Apache-2.0
#include "tests/sim/world/draws.h"

#include "tests/sim/world/random.h"
#include "tests/sim/world/swarm.h"

namespace keyway::sim {
namespace {

// Several proposals get into one entry if they come at the same time, and wait for the engine if little is in
// memory.
void DrawCompactAhead(Random* random, Swarm* swarm) {
  swarm->compact_ahead_percent = static_cast<uint32_t>(random->Between(10, 90));
  swarm->cache_bytes = random->Below(2000);
  swarm->recent_bytes = random->Below(2000);
}

// Snapshots are needed often, and come in several chunks, which wait for a slow engine.
void NeedSnapshots(Random* random, Swarm* swarm) {
  swarm->log_entries_kept = random->Between(0, 20);
  swarm->log_entries_per_truncation = random->Between(1, 20);
  swarm->snapshot_chunk_bytes = random->Between(100, 2000);
  if (swarm->crash_ns == 0) swarm->crash_ns = random->Between(1500, 8000) * kMillisecond;
}

void DrawInstallErrors(Random* random, Swarm* swarm) {
  NeedSnapshots(random, swarm);
  swarm->timing.store_max_ns = random->Between(1, 50) * kMillisecond;
  swarm->install_error_ppm = static_cast<uint32_t>(random->Between(20'000, 200'000));
}

void DrawInstallCrashes(Random* random, Swarm* swarm) {
  NeedSnapshots(random, swarm);
  swarm->install_crash_ppm = static_cast<uint32_t>(random->Between(100'000, 700'000));
}

void DrawEvenVoters(Random* random, Swarm* swarm) {
  swarm->voters = random->Coin() ? 2 : 4;
  swarm->removes_leader = true;
  if (swarm->member_ns == 0) swarm->member_ns = random->Between(1500, 6000) * kMillisecond;
}

// Nothing gets lost, so that nothing has to be sent again.
void DrawBandwidth(Random* random, Swarm* swarm) {
  swarm->links.bytes_per_s = random->Between(50'000, 1'000'000);
  swarm->links.loss_ppm = swarm->links.duplicate_ppm = swarm->links.reorder_ppm = swarm->links.stall_ppm = 0;
  swarm->reset_ns = 0;
  swarm->value_bytes_max = static_cast<uint32_t>(random->Between(2000, 16'000));
}

void DrawSlowDisks(Random* random, Swarm* swarm) {
  swarm->slow_flush_ns = random->Between(900, 2500) * kMillisecond;
}

void DrawOldCopies(Random*, Swarm* swarm) { swarm->sets_back = swarm->voters >= 3; }

void DrawStrangers(Random* random, Swarm* swarm) {
  swarm->stranger_ns = random->Between(100, 3000) * kMillisecond;
}

void DrawLargeTxns(Random* random, Swarm* swarm) {
  swarm->large_txn_percent = static_cast<uint32_t>(random->Between(2, 30));
  swarm->timing.read_max_ns = random->Between(1, 30) * kMillisecond;
  swarm->cache_bytes = random->Below(4096);
  swarm->recent_bytes = random->Below(4096);
  swarm->held_entries_bytes_max = random->Between(500, 20'000);  // Apply waits for reads, and entries for it.
}

void DrawLeavers(Random* random, Swarm* swarm) {
  swarm->leave_percent = static_cast<uint32_t>(random->Between(5, 50));
}

void DrawSlices(Random* random, Swarm* swarm) {
  swarm->apply_keys_per_turn = random->Between(1, 30);
  swarm->read_keys_per_turn = random->Between(1, 30);
}

void DrawMistakes(Random* random, Swarm* swarm) {
  swarm->makes_mistakes = true;
  if (swarm->member_ns == 0) swarm->member_ns = random->Between(1500, 6000) * kMillisecond;
}

void DrawMadMembers(Random* random, Swarm* swarm) {
  swarm->mad_ns = random->Between(300, 5000) * kMillisecond;
}

void DrawMostDamaged(Random*, Swarm* swarm) { swarm->damages_most = true; }

// Soon enough to meet who is only down for a moment, and who is just coming back.
void DrawAutopilot(Random* random, Swarm* swarm) {
  swarm->promote_after_ms = random->Between(100, 5000);
  swarm->remove_after_ms = random->Between(300, 6000);
  if (swarm->voters == 3 && random->Coin()) swarm->voters = random->Between(4, 5);  // Three stay.
  if (swarm->member_ns == 0) swarm->member_ns = random->Between(1500, 6000) * kMillisecond;
}

// One beside two or more that keep their data (docs/adr/0021), or all of them. To get a snapshot it must hear most of the
// others.
void DrawVolatileStores(Random* random, Swarm* swarm) {
  swarm->volatile_stores = random->Coin() && swarm->voters > 2 ? 1 : swarm->voters + swarm->spares;
  swarm->heal_all = true;
  swarm->heal_links_late = swarm->damages_most = false;
  if (swarm->crash_ns == 0) swarm->crash_ns = random->Between(1500, 8000) * kMillisecond;
}

// False ones come from one in ten seconds to several in one, for each pair.
void DrawSilences(Random* random, Swarm* swarm) {
  swarm->links.tells_silence = random->Coin();
  swarm->links.false_silence_ppm = static_cast<uint32_t>(random->Between(5'000, 200'000));
}

// The delay is short enough for most runs to finalize. A quarter of them finalize only on request.
void DrawMixedVersions(Random* random, Swarm* swarm) {
  swarm->release_ns = random->Between(300, 2500) * kMillisecond;
  swarm->finalize_after_ms = random->Chance(250'000) ? 0 : random->Between(1, 8000);
  // About half of the runs begin with the data of a release before 0.8.
  swarm->first_cluster_version = static_cast<uint32_t>(std::min<uint64_t>(1 + (swarm->release_ns / kMillisecond % 14), 8));
}

// Some absences fit into the budget, and others end with a snapshot.
void DrawLogRetention(Random* random, Swarm* swarm) {
  swarm->log_retention_bytes = random->Between(1, 12) * swarm->segment_bytes;
  swarm->log_entries_kept = random->Between(0, 20);
  swarm->log_entries_per_truncation = random->Between(1, 20);
}

void DrawReadReplicas(Random* random, Swarm* swarm) {
  swarm->read_replicas = random->Between(1, 2);
  swarm->keeps_learner = true;
  if (swarm->member_ns == 0) swarm->member_ns = random->Between(1500, 6000) * kMillisecond;
}

void DrawIndexCheckpoints(Random* random, Swarm* swarm) {
  swarm->index_checkpoint_after = random->Between(1, 100);
  swarm->index_segment_bytes = random->Between(1, 300);
}

void DrawSettings(Random* random, Swarm* swarm) {
  swarm->setting_ns = random->Between(50, 1500) * kMillisecond;
  if (random->Coin()) NeedSnapshots(random, swarm);
}

// The procedures that are turned off here assume a fixed number of voters.
void DrawSites(Random* random, Swarm* swarm) {
  swarm->has_sites = swarm->heal_all = true;
  swarm->voters = random->Coin() ? 3 : random->Between(1, 2);
  swarm->spares = random->Between(1, 3);
  swarm->preferred_leaders = static_cast<uint32_t>(random->Below(64));
  swarm->member_ns = kSecond;
  swarm->damage_ns = swarm->release_ns = swarm->stranger_ns = swarm->mad_ns = swarm->remove_after_ms = 0;
  swarm->volatile_stores = swarm->read_replicas = 0;
  swarm->makes_mistakes = swarm->damages_most = swarm->sets_back = swarm->removes_leader = false;
}

}  // namespace

void AddDraws(uint64_t seed, const Draws& draws, Swarm* swarm) {
  const auto draw = [&](Draw id, uint32_t ppm, void (*add)(Random*, Swarm*)) {
    Random random(seed ^ (0xd4a3ull + static_cast<uint64_t>(id)) << 32);
    if (draws.Has(id) && random.Chance(ppm)) add(&random, swarm);
  };
  draw(Draw::kCompactAhead, 300'000, DrawCompactAhead);
  draw(Draw::kInstallErrors, 150'000, DrawInstallErrors);
  draw(Draw::kInstallCrashes, 150'000, DrawInstallCrashes);
  draw(Draw::kEvenVoters, 200'000, DrawEvenVoters);
  draw(Draw::kBandwidth, 150'000, DrawBandwidth);
  draw(Draw::kSlowDisks, 100'000, DrawSlowDisks);
  draw(Draw::kOldCopies, 150'000, DrawOldCopies);
  draw(Draw::kStrangers, 150'000, DrawStrangers);
  draw(Draw::kLargeTxns, 100'000, DrawLargeTxns);
  draw(Draw::kLeavers, 150'000, DrawLeavers);
  draw(Draw::kSlices, 250'000, DrawSlices);
  draw(Draw::kMistakes, 100'000, DrawMistakes);
  draw(Draw::kMadMembers, 100'000, DrawMadMembers);
  draw(Draw::kMostDamaged, 100'000, DrawMostDamaged);
  draw(Draw::kAutopilot, 100'000, DrawAutopilot);
  draw(Draw::kVolatileStores, 100'000, DrawVolatileStores);
  draw(Draw::kSilences, 300'000, DrawSilences);
  draw(Draw::kMixedVersions, 200'000, DrawMixedVersions);
  draw(Draw::kLogRetention, 250'000, DrawLogRetention);
  draw(Draw::kReadReplicas, 200'000, DrawReadReplicas);
  draw(Draw::kIndexCheckpoints, 500'000, DrawIndexCheckpoints);
  draw(Draw::kSettings, 300'000, DrawSettings);
  draw(Draw::kSites, 100'000, DrawSites);  // It overrides earlier draws.
}

}  // namespace keyway::sim
