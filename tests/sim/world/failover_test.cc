// SPDX-License-Identifier: Apache-2.0
//
// Failovers between two sites of three machines, with crashes and partitions at every step. RaftChecker assumes one
// history, so FailoverWorld has checks of its own:
//
//   - a term has one leader, and an entry gives the same state on every member that applies it;
//   - no revision is acknowledged twice;
//   - every acknowledged write ends up in the cluster, or was acknowledged before a failover and saved by a rejoin.
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "kernel/state/history.h"
#include "tests/sim/world/auto_world.h"

namespace keyway::sim {
namespace {

// A site is named by its first slot.
constexpr size_t kEastSlot = 0, kWestSlot = 3, kSiteSlots = 3, kAllSlots = 6;
constexpr uint64_t kFailoverPatienceNs = 60 * kSecond;

class FailoverWorld {
 public:
  struct Ask {
    kw_failover_request request{};
    std::optional<int32_t> code;
    int64_t revision = 0, fork_revision = 0;
    std::set<std::string> keys;
    uint64_t survivor = 0;
  };

  explicit FailoverWorld(uint64_t seed) : world(seed, kAllSlots, kAllSlots) {
    for (size_t slot = 0; slot < kAllSlots; ++slot) {
      AutoWorld::Machine& machine = world.machine(slot);
      machine.listed = slot < kWestSlot ? kSiteSlots : kAllSlots;
      machine.is_unchecked = true;
      machine.adjust = [slot](core::CoreConfig* config) {
        config->policy.site = slot < kWestSlot ? "east" : "west";
        config->policy.start.joins_only = slot >= kWestSlot;
        config->steps.snapshot_chunk_bytes = 100;
      };
      world.Start(slot);
    }
    EXPECT_TRUE(Run(kFailoverPatienceNs, [this] { return IsWhole(kEastSlot); })) << Describe();
    EXPECT_TRUE(Write(kEastSlot));
  }

  [[nodiscard]] std::string Describe() const { return world.failure() + world.Describe(); }
  const core::Core* CoreOf(size_t slot) {
    const core::Core* const core = world.node(slot).core();
    return core != nullptr && core->raft() != nullptr ? core : nullptr;
  }
  bool IsFenced(size_t slot) { return CoreOf(slot) != nullptr && CoreOf(slot)->is_fenced(); }

  bool Run(uint64_t limit_ns, const std::function<bool()>& is_done) {
    return world.RunUntil(limit_ns, [&] {
      CheckMembers();
      return is_done();
    });
  }
  void Pass(uint64_t duration_ns) {
    Run(duration_ns, [] { return false; });
  }
  void Cut(size_t slot, size_t site, bool is_cut = true) {
    for (size_t other = site; other < site + kSiteSlots; ++other) {
      world.network().Block(slot, other, is_cut && other != slot);
      world.network().Block(other, slot, is_cut && other != slot);
    }
  }
  // Cuts the link, and waits until the standby site has noticed.
  void CutSites() {
    for (size_t slot = 0; slot < kSiteSlots; ++slot) Cut(slot, kWestSlot);
    Pass(3 * kSecond);
  }

  void SubmitPut(size_t slot) {
    if (CoreOf(slot) == nullptr) return;
    Request request;
    request.kind = Kind::kPut;
    const std::string key = "k" + std::to_string(puts_.size());
    request.txn.then_ops.push_back({KW_OP_PUT, 0, key, "", "value"});
    Put& put = puts_.emplace_back(Put{this, key, std::make_unique<RequestHolder>(std::move(request))});
    put.holder->get()->ctx = &put;
    put.holder->get()->done = [](kw_request* self, int32_t code, const kw_error*, kw_reply* reply) {
      const auto* const own = static_cast<Put*>(self->ctx);
      if (code != KW_OK) return;
      EXPECT_TRUE(own->world->acknowledged_.emplace(reply->revision, own->key).second) << reply->revision;
      reply->release(reply);
    };
    world.node(slot).Submit(put.holder->get());
  }
  // Returns whether a put through `slot` is acknowledged.
  bool Write(size_t slot, int attempts = 10) {
    const size_t before = acknowledged_.size();
    for (; attempts > 0 && acknowledged_.size() == before; --attempts) {
      SubmitPut(slot);
      Run(kSecond, [&] { return acknowledged_.size() > before; });
    }
    return acknowledged_.size() > before;
  }

  const Ask& Submit(size_t slot, uint64_t action, int64_t revision = 0) {
    Ask& ask = asks_.emplace_back();
    ask.request = {
        .req = {.size = sizeof ask.request, .kind = KW_REQ_FAILOVER}, .action = action, .revision = revision};
    ask.request.req.caller.kind = KW_CALLER_ANONYMOUS;
    if (action == KW_FAILOVER_RECOVER && CoreOf(slot) != nullptr) {  // The member is the only survivor.
      ask.survivor = CoreOf(slot)->member_id();
      ask.request.voters = &ask.survivor;
      ask.request.voter_count = 1;
    }
    ask.request.req.ctx = &ask;
    ask.request.req.done = [](kw_request* self, int32_t code, const kw_error*, kw_reply* reply) {
      auto* const own = static_cast<Ask*>(self->ctx);
      own->code = code;
      if (reply == nullptr) return;
      own->revision = reply->revision;
      own->fork_revision = reply->failover->fork_revision;
      for (size_t i = 0; reply->snapshot != nullptr && i < reply->snapshot->record_count; ++i) {
        mvcc::RecordFields fields;
        EXPECT_TRUE(mvcc::DecodeRecord(ToView(reply->snapshot->records[i].record), &fields));
        own->keys.emplace(fields.key);
      }
      reply->release(reply);
    };
    if (CoreOf(slot) != nullptr) world.node(slot).Submit(&ask.request.req);
    return ask;
  }
  const Ask& Call(size_t slot, uint64_t action, int64_t revision = 0) {
    const Ask& ask = Submit(slot, action, revision);
    const uint64_t life = world.node(slot).life();
    Run(10 * kSecond, [&] { return ask.code.has_value() || world.node(slot).life() != life; });
    return ask;
  }

  // Returns the most advanced member of the site, other than one that the operator cannot reach.
  size_t FindCandidate(size_t site, size_t hidden = kAllSlots) {
    std::tuple<uint64_t, uint64_t, size_t> best{0, 0, site};
    for (size_t slot = site; slot < site + kSiteSlots; ++slot) {
      if (slot == hidden || CoreOf(slot) == nullptr || IsFenced(slot)) continue;
      const raft::Raft& raft = *CoreOf(slot)->raft();
      best = std::max(best, {raft.TermAt(raft.last_index()).value_or(0), raft.last_index(), slot});
    }
    return std::get<2>(best);
  }
  // Repeats the command until the site accepts a write. Clients try to write meanwhile.
  bool FailOver(size_t site, size_t hidden = kAllSlots) {
    for (int attempt = 0; attempt < 10; ++attempt) {
      const size_t candidate = FindCandidate(site, hidden);
      SubmitPut(candidate);
      Call(candidate, KW_FAILOVER_PROMOTE);
      if (Write(candidate, 3)) return true;
    }
    return false;
  }

  // Saves the writes of a fenced member, and lets it rejoin. It does nothing if the member is not ready.
  void TryRejoin(size_t slot) {
    if (!IsFenced(slot)) return;
    const Ask& status = Call(slot, KW_FAILOVER_STATUS);
    if (status.code != KW_OK) return;
    const Ask& read = Call(slot, KW_FAILOVER_READ, status.fork_revision + 1);
    if (read.code != KW_OK) return;
    saved_.insert(read.keys.begin(), read.keys.end());
    Call(slot, KW_FAILOVER_REJOIN, status.revision);
  }
  // Ends all faults and lets every fenced member rejoin. Then it checks that no write is lost.
  void Settle(size_t site) {
    world.network().HealAll();
    for (size_t slot = 0; slot < kAllSlots; ++slot) world.Start(slot);
    for (int round = 0; round < 30 && !Run(kSecond, [&] { return IsWhole(site); }); ++round) {
      for (size_t slot = 0; slot < kAllSlots; ++slot) TryRejoin(slot);
    }
    ASSERT_TRUE(IsWhole(site)) << Describe();
    ASSERT_TRUE(Write(kWestSlot - site));
    ASSERT_TRUE(Run(kFailoverPatienceNs, [&] { return IsWhole(site); })) << Describe();
    const mvcc::Mvcc& store = CoreOf(site)->mvcc();
    for (const auto& [revision, key] : acknowledged_) {
      if (store.Totals(key, key + '\0').keys != 0) continue;
      EXPECT_LT(revision, store.compact_revision()) << key << " was lost after the last failover";
      EXPECT_TRUE(saved_.contains(key)) << key << " was neither replicated nor saved";
    }
  }

  // Returns whether all machines serve one history, in which exactly the members of `site` vote.
  bool IsWhole(size_t site) {
    for (size_t slot = 0; slot < kAllSlots; ++slot) {
      const core::Core* const core = CoreOf(slot);
      if (core == nullptr || core->is_fenced() || core->raft()->leader() == 0 || !core->digest_is_final())
        return false;
      const Member* const own = core->membership().Find(core->member_id());
      const bool is_standby = slot < site || slot >= site + kSiteSlots;
      if (own == nullptr || own->site.empty() || own->is_standby != is_standby) return false;
      if (core->digest() != CoreOf(0)->digest()) return false;
    }
    return true;
  }
  void StopSite(size_t site) {
    for (size_t slot = site; slot < site + kSiteSlots; ++slot) world.Stop(slot);
  }
  void StartSite(size_t site) {
    for (size_t slot = site; slot < site + kSiteSlots; ++slot) world.Start(slot);
  }
  // Runs `member recover`, and starts the member. Terms and indexes are ambiguous from then on.
  void Recover(size_t slot) {
    has_recovery_ = true;
    world.RecoverAlone(slot, /*keeps_ids=*/false);
    world.Start(slot);
  }
  bool IsSiteFenced(size_t site) { return IsFenced(site) && IsFenced(site + 1) && IsFenced(site + 2); }
  // Removes a member through the west site, and returns whether that took effect.
  bool Remove(uint64_t member) {
    const auto is_removed = [&] { return CoreOf(kWestSlot)->membership().IsRemoved(member); };
    for (int attempt = 0; attempt < 20 && !is_removed(); ++attempt) {
      world.SubmitRemove(kWestSlot, member);
      Run(kSecond, is_removed);
    }
    return is_removed();
  }
  // Returns how many of the acknowledged writes from this revision on the member lacks.
  size_t CountMissingWrites(size_t slot, int64_t from_revision) {
    return static_cast<size_t>(std::ranges::count_if(acknowledged_, [&](const auto& write) {
      return write.first >= from_revision &&
             CoreOf(slot)->mvcc().Totals(write.second, write.second + '\0').keys == 0;
    }));
  }
  [[nodiscard]] size_t saved_count() const { return saved_.size(); }

 private:
  struct Put {
    FailoverWorld* world;
    std::string key;
    std::unique_ptr<RequestHolder> holder;
  };

  void CheckMembers() {
    for (size_t slot = 0; slot < kAllSlots && !has_recovery_; ++slot) {
      const core::Core* const core = CoreOf(slot);
      if (core == nullptr || world.node(slot).dying() || testing::Test::HasFailure()) continue;
      const raft::Raft& raft = *core->raft();
      if (raft.role() == raft::Role::kLeader) {
        EXPECT_FALSE(core->is_fenced());
        EXPECT_EQ(leaders_.try_emplace(raft.term(), slot).first->second, slot);
      }
      const std::pair entry(raft.TermAt(raft.applied_index()).value_or(0), raft.applied_index());
      if (entry == checked_[slot] || !core->digest_is_final()) continue;
      checked_[slot] = entry;
      EXPECT_EQ(digests_.try_emplace(entry, core->digest()).first->second, core->digest()) << Describe();
    }
  }

  // The requests must outlive the nodes.
  std::deque<Put> puts_;
  std::deque<Ask> asks_;
  std::map<int64_t, std::string> acknowledged_;  // Keys by revision.
  std::set<std::string> saved_;
  std::map<uint64_t, size_t> leaders_;  // By term.
  std::map<std::pair<uint64_t, uint64_t>, uint64_t> digests_;
  std::map<size_t, std::pair<uint64_t, uint64_t>> checked_;
  bool has_recovery_ = false;

 public:
  AutoWorld world;
};

bool HasMetaItem(SimNode* node, std::string_view name) {
  bool is_found = false;
  node->store().VisitValues([&](uint32_t table, const std::string& key, std::string*) {
    is_found = is_found || (table == core::kTableMeta && key == name);
  });
  return is_found;
}

// Leaves the standby site behind the leader's log, with the link restored.
void OutrunWest(FailoverWorld* sites) {
  // A follower may have acknowledged the first write before the leader told the standby site of its commit.
  ASSERT_TRUE(sites->Run(kSecond, [&] { return sites->CoreOf(kWestSlot)->mvcc().key_count() == 1; }));
  sites->CutSites();
  for (int round = 0; round < 2; ++round) {
    for (int i = 0; i < 40; ++i) ASSERT_TRUE(sites->Write(kEastSlot));
    sites->Pass(3 * kSecond);
  }
  sites->world.network().HealAll();
}

size_t CountWestCopies(FailoverWorld* sites) {
  size_t count = 0;
  for (size_t slot = kWestSlot; slot < kAllSlots; ++slot) {
    count += sites->CoreOf(slot) != nullptr && sites->CoreOf(slot)->digest_is_final() ? 1 : 0;
  }
  return count;
}

// Waits until the member has a snapshot's first chunks or mark, stops it, and returns the keys that a recovery keeps.
size_t RecoverDuringSnapshot(FailoverWorld* sites, size_t slot, std::string_view mark) {
  EXPECT_TRUE(sites->Run(kFailoverPatienceNs, [&] { return HasMetaItem(&sites->world.node(slot), mark); }));
  for (size_t other = 0; other < kAllSlots; ++other) sites->world.Stop(other);
  sites->world.RecoverAlone(slot, /*keeps_ids=*/false);
  sites->world.Start(slot);
  EXPECT_EQ(sites->world.failure(), "");
  sites->world.RunUntil(kFailoverPatienceNs, [&] { return sites->CoreOf(slot) != nullptr; });
  return sites->CoreOf(slot) == nullptr ? 0 : sites->CoreOf(slot)->mvcc().key_count();
}

TEST(ClusterRecover, IsRefusedWhileAnotherVoterIsConnected) {
  FailoverWorld sites(1);
  EXPECT_EQ(sites.Call(kEastSlot, KW_FAILOVER_RECOVER).code, KW_FAILED_PRECONDITION);
  EXPECT_TRUE(sites.Run(kFailoverPatienceNs, [&] { return sites.IsWhole(kEastSlot); }));
}

TEST(ClusterRecover, SurvivesACrashAtAnyCallAndFencesTheLostVoters) {
  for (uint64_t call = 1; call <= 30 && !HasFailure(); ++call) {
    SCOPED_TRACE("call " + std::to_string(call));
    FailoverWorld sites(call);
    sites.Pass(kSecond);
    for (const size_t lost : {1, 2}) sites.world.Stop(lost);
    sites.Pass(3 * kSecond);
    sites.world.node(0).DieAtCall(call);
    bool serves = false;
    for (int attempt = 0; attempt < 10 && !serves; ++attempt) {
      sites.world.Start(0);
      sites.Call(0, KW_FAILOVER_RECOVER);
      serves = sites.Write(0, 3);
    }
    ASSERT_TRUE(serves) << sites.Describe();
    sites.StartSite(kEastSlot);
    EXPECT_TRUE(sites.Run(kFailoverPatienceNs, [&] { return sites.IsFenced(1) && sites.IsFenced(2); }))
        << sites.Describe();
    EXPECT_TRUE(sites.Write(kWestSlot));
    EXPECT_EQ(sites.CountMissingWrites(kWestSlot, 0), 0U);
  }
}

// FailoverWorld checks that the two acknowledge no revision twice.
TEST(ClusterRecover, OfTwoSurvivorsBehindAPartitionOneIsFenced) {
  for (uint64_t seed = 1; seed <= 10 && !HasFailure(); ++seed) {
    FailoverWorld sites(seed);
    sites.Pass(kSecond);
    sites.StopSite(kWestSlot);
    sites.world.Stop(2);
    sites.Cut(0, kEastSlot);
    sites.Pass(10 * kSecond);
    for (const size_t slot : {0, 1}) {
      ASSERT_EQ(sites.Call(slot, KW_FAILOVER_RECOVER).code, KW_OK) << sites.Describe();
      ASSERT_TRUE(sites.Write(slot));
    }
    sites.world.network().HealAll();
    sites.Pass(10 * kSecond);
    ASSERT_NE(sites.IsFenced(0), sites.IsFenced(1)) << sites.Describe();
    EXPECT_TRUE(sites.Write(sites.IsFenced(0) ? 1 : 0));
  }
}

TEST(SiteCatchUp, ASiteThatLosesItsPrimaryDuringTheTransferCanTakeOver) {
  FailoverWorld sites(1);
  OutrunWest(&sites);
  for (size_t slot = kWestSlot; slot < kAllSlots; ++slot) sites.world.node(slot).slow_factor = 50;
  SimNode* const first = &sites.world.node(kWestSlot);
  ASSERT_TRUE(sites.Run(kFailoverPatienceNs, [&] {
    return HasMetaItem(first, core::kMetaStaging) || HasMetaItem(first, core::kMetaInstalling);
  }));
  sites.CutSites();
  ASSERT_EQ(CountWestCopies(&sites), kSiteSlots);
  for (size_t slot = kWestSlot; slot < kAllSlots; ++slot) sites.world.node(slot).slow_factor = 1;
  ASSERT_TRUE(sites.FailOver(kWestSlot));
  sites.Settle(kWestSlot);
}

TEST(SiteCatchUp, ARecoveryUsesTheOldCopyOrACompleteSnapshot) {
  for (const auto& [mark, keys] :
       {std::pair(core::kMetaStaging, 1U), std::pair(core::kMetaInstalling, 81U)}) {
    FailoverWorld sites(2);
    OutrunWest(&sites);
    EXPECT_EQ(RecoverDuringSnapshot(&sites, kWestSlot, mark), keys) << mark;
  }
}

TEST(SiteCatchUp, ARejoiningMemberKeepsItsOldCopyForARecovery) {
  FailoverWorld sites(3);
  sites.CutSites();
  ASSERT_TRUE(sites.Write(kEastSlot));
  ASSERT_TRUE(sites.FailOver(kWestSlot));
  for (int i = 0; i < 80; ++i) ASSERT_TRUE(sites.Write(kWestSlot));
  sites.world.network().HealAll();
  sites.Pass(5 * kSecond);
  sites.TryRejoin(kEastSlot);
  ASSERT_TRUE(sites.Run(kFailoverPatienceNs,
                        [&] { return HasMetaItem(&sites.world.node(kEastSlot), core::kMetaRetired); }));
  EXPECT_EQ(RecoverDuringSnapshot(&sites, kEastSlot, core::kMetaStaging), 2U);
}

TEST(SiteCatchUp, MembersWithSmallDisksCatchUpOneAtATime) {
  FailoverWorld sites(4);
  for (size_t slot = kWestSlot; slot < kAllSlots; ++slot) sites.world.node(slot).store_space_bytes = 0;
  OutrunWest(&sites);
  size_t fewest = kSiteSlots;
  EXPECT_TRUE(sites.Run(kFailoverPatienceNs, [&] {
    fewest = std::min(fewest, CountWestCopies(&sites));
    return sites.IsWhole(kEastSlot);
  })) << sites.Describe();
  EXPECT_EQ(fewest, kSiteSlots - 1);
}

TEST(SiteCatchUp, TheLastCopyWaitsForSpaceOrForTheOperator) {
  for (const bool is_allowed : {false, true}) {
    FailoverWorld sites(5);
    EXPECT_EQ(sites.Call(kWestSlot, KW_FAILOVER_DISCARD).code, KW_FAILED_PRECONDITION);
    sites.world.node(kWestSlot).store_space_bytes = 0;
    sites.world.Stop(kWestSlot + 1);
    sites.world.Stop(kWestSlot + 2);
    OutrunWest(&sites);
    const auto has_changed = [&] { return sites.CoreOf(kWestSlot)->mvcc().key_count() != 1; };
    EXPECT_FALSE(sites.Run(kFailoverPatienceNs, has_changed));
    if (is_allowed) {
      EXPECT_EQ(sites.Call(kWestSlot, KW_FAILOVER_DISCARD).code, KW_OK);
    } else {
      sites.world.node(kWestSlot).store_space_bytes = UINT64_MAX;
    }
    EXPECT_TRUE(sites.Run(5 * kSecond, has_changed));
    sites.Settle(kEastSlot);
  }
}

TEST(SiteFailover, IsRefusedWhileThePrimarySiteLeadsAndOnThatSite) {
  FailoverWorld sites(1);
  EXPECT_EQ(sites.Call(kWestSlot, KW_FAILOVER_PROMOTE).code, KW_FAILED_PRECONDITION);
  EXPECT_EQ(sites.Call(kWestSlot, KW_FAILOVER_REJOIN).code, KW_FAILED_PRECONDITION);
  sites.world.Isolate(kEastSlot);
  sites.Pass(3 * kSecond);
  EXPECT_EQ(sites.Call(kEastSlot, KW_FAILOVER_PROMOTE).code, KW_FAILED_PRECONDITION);
  sites.Settle(kEastSlot);
}

TEST(SiteFailover, NeedsAMajorityOfTheSiteAndNeverHappensLaterByItself) {
  FailoverWorld sites(2);
  sites.Cut(kWestSlot, kWestSlot);
  sites.CutSites();
  EXPECT_EQ(sites.Call(kWestSlot, KW_FAILOVER_PROMOTE).code, KW_UNAVAILABLE);
  sites.Cut(kWestSlot, kWestSlot, false);
  EXPECT_FALSE(sites.Write(kWestSlot));
  sites.Settle(kEastSlot);
}

// The transport reports no loss of a peer that it has not connected to, even if that peer's hello has arrived.
TEST(SiteFailover, IsPossibleIfTheLinkFailsWhileOnlyThePrimarySiteHasConnected) {
  FailoverWorld sites(2);
  SimNetwork& network = sites.world.network();
  network.resolve = [](size_t slot) { return slot < kWestSlot ? kWestSlot : slot; };
  network.Block(kWestSlot, kWestSlot, true);
  for (size_t slot = kEastSlot; slot < kWestSlot; ++slot) network.Reset(slot, kWestSlot, 0);
  sites.Pass(kSecond);
  sites.CutSites();
  EXPECT_EQ(sites.Call(kWestSlot, KW_FAILOVER_PROMOTE).code, KW_OK) << sites.Describe();
  network.resolve = nullptr;
  network.Block(kWestSlot, kWestSlot, false);
  sites.Settle(kWestSlot);
}

TEST(SiteFailover, OneContactFencesTheWholeOldSiteWhichKeepsItsData) {
  FailoverWorld sites(3);
  sites.CutSites();
  sites.world.Stop(sites.world.FindLeader().value_or(0));  // The old site reaches a higher term and index.
  for (size_t slot = 0; slot < kSiteSlots; ++slot) sites.world.Start(slot);
  for (int count = 0; count < 30; ++count) ASSERT_TRUE(sites.Write(kEastSlot));
  ASSERT_TRUE(sites.FailOver(kWestSlot));
  const int64_t old_revision = sites.CoreOf(kEastSlot)->mvcc().revision();
  EXPECT_GT(sites.CoreOf(kWestSlot)->mvcc().compact_revision(), core::kRevisionRange);

  sites.Cut(kEastSlot, kWestSlot, false);
  const auto are_fenced = [&] { return sites.IsFenced(0) && sites.IsFenced(1) && sites.IsFenced(2); };
  ASSERT_TRUE(sites.Run(10 * kSecond, are_fenced)) << sites.Describe();
  sites.CutSites();
  for (size_t slot = 0; slot < kSiteSlots; ++slot) sites.world.Stop(slot);
  for (size_t slot = 0; slot < kSiteSlots; ++slot) sites.world.Start(slot);
  EXPECT_FALSE(sites.Write(kEastSlot, 5));
  ASSERT_TRUE(are_fenced());
  EXPECT_EQ(sites.CoreOf(kEastSlot)->mvcc().revision(), old_revision);
  EXPECT_EQ(sites.Call(kEastSlot, KW_FAILOVER_REJOIN, old_revision - 1).code, KW_FAILED_PRECONDITION);
  sites.Settle(kWestSlot);
  EXPECT_GE(sites.saved_count(), 30U);
}

TEST(SiteFailover, AStandbyMemberThatWasDownFollowsUnlessItHasMoreData) {
  for (const bool has_more : {true, false}) {
    FailoverWorld sites(4);
    const size_t absent = kWestSlot + 2;
    if (!has_more) sites.world.Stop(absent);
    sites.Cut(kWestSlot, kEastSlot, has_more);
    sites.Cut(kWestSlot + 1, kEastSlot, has_more);
    for (int count = 0; count < 5; ++count) ASSERT_TRUE(sites.Write(kEastSlot));
    sites.Pass(2 * kSecond);
    sites.world.Stop(absent);
    sites.CutSites();
    ASSERT_TRUE(sites.FailOver(kWestSlot)) << sites.Describe();
    sites.world.Start(absent);
    sites.Pass(5 * kSecond);
    EXPECT_EQ(sites.IsFenced(absent), has_more);
    sites.Settle(kWestSlot);
  }
}

TEST(SiteFailover, RejoiningMembersWaitForTheirSnapshotIfTheLinkFails) {
  FailoverWorld sites(5);
  sites.CutSites();
  ASSERT_TRUE(sites.FailOver(kWestSlot));
  sites.world.network().HealAll();
  sites.Pass(5 * kSecond);
  sites.CutSites();
  const uint64_t member = sites.world.MemberIdOf(kEastSlot);
  for (size_t slot = 0; slot < kSiteSlots; ++slot) sites.TryRejoin(slot);
  EXPECT_FALSE(sites.Write(kEastSlot, 20));
  EXPECT_FALSE(sites.IsFenced(kEastSlot));
  sites.Settle(kWestSlot);
  EXPECT_EQ(sites.world.MemberIdOf(kEastSlot), member);
}

TEST(SiteFailover, OfTwoCandidatesAtOnceOneWins) {
  for (uint64_t seed = 1; seed <= 4; ++seed) {
    SCOPED_TRACE(seed);
    FailoverWorld sites(seed);
    sites.CutSites();
    sites.world.network().Block(kWestSlot, kWestSlot + 1, true);
    sites.world.network().Block(kWestSlot + 1, kWestSlot, true);
    for (const size_t slot : {kWestSlot, kWestSlot + 1}) sites.Submit(slot, KW_FAILOVER_PROMOTE);
    for (const size_t slot : {kWestSlot, kWestSlot + 1}) sites.Write(slot, 3);
    sites.Cut(kWestSlot, kWestSlot, false);
    ASSERT_TRUE(sites.FailOver(kWestSlot)) << sites.Describe();
    sites.Settle(kWestSlot);
  }
}

// Interrupts a failover at the victim's `step`-th call of a plugin. Returns false if the failover ended before that.
bool InterruptFailover(uint64_t step, bool hits_candidate, bool is_crash) {
  FailoverWorld sites(step);
  sites.CutSites();
  EXPECT_TRUE(sites.Write(kEastSlot));
  const size_t candidate = sites.FindCandidate(kWestSlot);
  const size_t victim = hits_candidate ? candidate : kWestSlot + ((candidate + 1) % kSiteSlots);
  SimNode& node = sites.world.node(victim);
  const uint64_t first_call = node.calls();
  if (is_crash) node.DieAtCall(step);
  sites.SubmitPut(candidate);
  sites.Submit(candidate, KW_FAILOVER_PROMOTE);
  const auto is_hit = [&] { return node.calls() >= first_call + step; };
  const bool is_interrupted = sites.Run(10 * kSecond, [&] {
    return is_hit() || sites.CoreOf(victim)->raft()->applied_epoch() != 0;
  }) && is_hit();
  if (!is_crash) sites.world.Isolate(victim);
  EXPECT_TRUE(sites.FailOver(kWestSlot, is_crash ? kAllSlots : victim)) << sites.Describe();
  sites.Settle(kWestSlot);
  return is_interrupted;
}

TEST(SiteFailover, SurvivesACrashOrAPartitionAtEveryStep) {
  for (const bool hits_candidate : {true, false}) {
    for (const bool is_crash : {true, false}) {
      uint64_t step = 1;
      for (; InterruptFailover(step, hits_candidate, is_crash); ++step) {
        ASSERT_FALSE(HasFailure()) << "step " << step << ", candidate " << hits_candidate << ", crash "
                                   << is_crash;
      }
      EXPECT_GT(step, 5U);
    }
  }
}

TEST(SiteFailover, AFencedMemberSurvivesACrashAtEveryWrite) {
  for (const Call call : {Call::kStoreWrite, Call::kStoreSync, Call::kLogAppend, Call::kLogReset}) {
    for (uint64_t count = 1; count <= (call == Call::kLogReset ? 2 : 6); ++count) {
      SCOPED_TRACE(std::string(NameOf(call)) + " " + std::to_string(count));
      FailoverWorld sites(count);
      sites.CutSites();
      ASSERT_TRUE(sites.Write(kEastSlot));
      for (size_t slot = 0; slot < kSiteSlots; ++slot) sites.world.Stop(slot);
      ASSERT_TRUE(sites.FailOver(kWestSlot));
      sites.world.Start(kEastSlot);
      sites.world.node(kEastSlot).DieAtCallOf(call, count);
      sites.Settle(kWestSlot);
    }
  }
}

TEST(SiteFailover, GoesBackAndForthUnderRandomFaults) {
  for (uint64_t seed = 1; seed <= 6; ++seed) {
    SCOPED_TRACE(seed);
    FailoverWorld sites(seed);
    Random& random = sites.world.random();
    for (const size_t site : {kWestSlot, kEastSlot, kWestSlot}) {
      sites.world.network().faults.loss_ppm = 20'000;
      for (int count = 0; count < 30; ++count) {  // The members lose the link one by one, under load.
        sites.SubmitPut(random.Below(kAllSlots));
        if (random.Below(8) == 0) sites.Cut(site + random.Below(kSiteSlots), kWestSlot - site);
        sites.Pass(random.Below(20) * kMillisecond);
      }
      if (random.Coin()) sites.world.Stop(site + random.Below(kSiteSlots));
      sites.CutSites();
      for (size_t slot = kWestSlot - site; slot < kAllSlots - site; ++slot) sites.world.Stop(slot);
      sites.world.node(site + random.Below(kSiteSlots)).DieAtCall(1 + random.Below(60));
      ASSERT_TRUE(sites.FailOver(site)) << sites.Describe();
      sites.world.network().faults.loss_ppm = 0;
      sites.Settle(site);
      ASSERT_FALSE(HasFailure());
    }
  }
}

TEST(SiteFailover, AFollowerOfThePromotedSiteFencesTheOldSiteOverAnOpenConnection) {
  FailoverWorld sites(6);
  sites.Cut(kWestSlot, kEastSlot);
  sites.Cut(kWestSlot + 1, kEastSlot);
  sites.Pass(3 * kSecond);
  ASSERT_EQ(sites.Call(sites.FindCandidate(kWestSlot, kWestSlot + 2), KW_FAILOVER_PROMOTE).code, KW_OK);
  const auto are_fenced = [&] { return sites.IsFenced(0) && sites.IsFenced(1) && sites.IsFenced(2); };
  ASSERT_TRUE(sites.Run(10 * kSecond, are_fenced)) << sites.Describe();
  sites.Settle(kWestSlot);
}

TEST(SiteFailover, AnOldSiteIsFencedLongAfterItsRemoval) {
  for (const bool is_recovered_since : {false, true}) {
    SCOPED_TRACE(is_recovered_since);
    FailoverWorld sites(7);
    const std::set<uint64_t> old_members = {sites.world.MemberIdOf(0), sites.world.MemberIdOf(1),
                                            sites.world.MemberIdOf(2)};
    sites.StopSite(kEastSlot);
    sites.Pass(3 * kSecond);
    ASSERT_TRUE(sites.FailOver(kWestSlot)) << sites.Describe();
    for (const uint64_t member : old_members) ASSERT_TRUE(sites.Remove(member)) << sites.Describe();
    if (is_recovered_since) {
      sites.StopSite(kWestSlot);
      sites.Recover(kWestSlot);
    }
    sites.Pass(90 * kSecond);  // The members forget a removed member's address after a minute.

    sites.StartSite(kEastSlot);
    EXPECT_FALSE(sites.Write(kEastSlot));
    ASSERT_TRUE(sites.IsSiteFenced(kEastSlot)) << sites.Describe();
    EXPECT_TRUE(sites.Write(kWestSlot));

    sites.world.machine(kEastSlot).listed = kAllSlots;
    sites.TryRejoin(kEastSlot);
    EXPECT_TRUE(sites.Run(kFailoverPatienceNs, [&] {
      return sites.CoreOf(kEastSlot) != nullptr &&
             sites.CoreOf(kEastSlot)->digest() == sites.CoreOf(kWestSlot)->digest();
    })) << sites.Describe();
  }
}

TEST(SiteFailover, ARemovedOldMemberLearnsOfTheFailoverBeforeItIsRefused) {
  FailoverWorld sites(7);
  const uint64_t old_member = sites.world.MemberIdOf(kEastSlot);
  sites.StopSite(kEastSlot);
  sites.Pass(3 * kSecond);
  ASSERT_TRUE(sites.FailOver(kWestSlot)) << sites.Describe();
  ASSERT_TRUE(sites.Remove(old_member)) << sites.Describe();
  sites.Pass(90 * kSecond);
  size_t leader = kWestSlot;
  while (leader < kAllSlots && sites.CoreOf(leader)->raft()->role() != raft::Role::kLeader) ++leader;
  ASSERT_LT(leader, kAllSlots) << sites.Describe();
  core::FrameHeader header;
  std::vector<core::FrameKind> replies;
  const auto before = sites.world.network().on_send;
  sites.world.network().on_send = [&](size_t slot, const kw_frame& frame) {
    Reader reader(ToView(frame.head));
    if (slot == leader && core::DecodeFrameHeader(&reader, &header) && frame.peer == old_member)
      replies.push_back(header.kind);
    if (before) before(slot, frame);
  };
  sites.Pass(kSecond);
  replies.clear();

  std::string frame;
  core::EncodeFrameHeader({.kind = core::FrameKind::kReportQuery,
                           .cluster_id = header.cluster_id,
                           .from = old_member,
                           .to = sites.world.MemberIdOf(leader)},
                          &frame);
  for (int i = 0; i < 2; ++i) {
    sites.world.node(leader).Post([&](core::Core& core) { core.OnFrame(old_member, frame); });
    sites.Pass(2 * kSecond);
  }

  // The first notice may be lost, so no refusal follows it.
  using Kind = core::FrameKind;
  EXPECT_EQ(replies, (std::vector{Kind::kEpochNotice, Kind::kEpochNotice, Kind::kRefused}));
  sites.world.network().on_send = before;
}

TEST(SiteFailover, ThePromotedSiteKeepsItsDataBesideARecoveredOldMember) {
  FailoverWorld sites(8);
  sites.StopSite(kEastSlot);
  sites.Pass(3 * kSecond);
  ASSERT_TRUE(sites.FailOver(kWestSlot)) << sites.Describe();
  sites.Pass(2 * kSecond);
  const uint64_t promoted = sites.world.MemberIdOf(kWestSlot);
  sites.StopSite(kWestSlot);
  sites.Recover(kEastSlot);
  for (size_t slot = kWestSlot; slot < kAllSlots; ++slot) {
    sites.world.Start(slot);
    sites.Pass(20 * kSecond);
  }
  ASSERT_EQ(sites.world.MemberIdOf(kWestSlot), promoted);
  EXPECT_EQ(sites.CountMissingWrites(kWestSlot, core::kRevisionRange), 0U);
  EXPECT_TRUE(sites.world.HasConflictAlarm(kEastSlot) && sites.world.HasConflictAlarm(kWestSlot));
}

// The world checks that no revision is acknowledged twice.
TEST(SiteFailover, ForksThatDoNotKnowOfEachOtherShareNoRevision) {
  FailoverWorld sites(9);
  const size_t absent = kWestSlot + 2;
  sites.Pass(2 * kSecond);
  sites.StopSite(kEastSlot);
  sites.world.Stop(absent);
  sites.Pass(3 * kSecond);
  ASSERT_TRUE(sites.FailOver(kWestSlot)) << sites.Describe();
  sites.StopSite(kWestSlot);
  for (const size_t slot : {absent, kEastSlot, kEastSlot + 1, kWestSlot, absent, kWestSlot}) {
    sites.Recover(slot);
    for (int count = 0; count < 3; ++count) ASSERT_TRUE(sites.Write(slot)) << sites.Describe();
    sites.world.Stop(slot);
  }
}

TEST(SiteFailover, AStandbyThatCrashesAfterItsLastWriteIsFenced) {
  FailoverWorld sites(10);
  const size_t ahead = kWestSlot + 2;
  sites.Pass(2 * kSecond);
  sites.Cut(kWestSlot, kEastSlot);
  sites.Cut(kWestSlot + 1, kEastSlot);
  const uint64_t before = sites.CoreOf(ahead)->raft()->last_index();
  sites.SubmitPut(kEastSlot);
  ASSERT_TRUE(sites.Run(kSecond, [&] { return sites.CoreOf(ahead)->raft()->durable_index() > before; }));
  sites.world.Stop(ahead);
  sites.CutSites();
  ASSERT_TRUE(sites.FailOver(kWestSlot)) << sites.Describe();
  sites.world.Start(ahead);
  sites.Pass(5 * kSecond);
  EXPECT_TRUE(sites.IsFenced(ahead));
  sites.Settle(kWestSlot);
}

TEST(SiteFailover, AReturningSingleVoterAcknowledgesNoWrite) {
  FailoverWorld sites(11);
  for (const size_t slot : {kEastSlot + 1, kEastSlot + 2}) {
    const uint64_t member = sites.world.MemberIdOf(slot);
    sites.world.SubmitRemove(kEastSlot, member);
    for (int attempt = 0; attempt < 20 && !sites.CoreOf(kEastSlot)->membership().IsRemoved(member);
         ++attempt) {
      sites.Pass(500 * kMillisecond);
      sites.world.SubmitRemove(kEastSlot, member);
    }
    sites.world.Stop(slot);
    sites.Pass(5 * kSecond);
  }
  ASSERT_EQ(sites.CoreOf(kEastSlot)->raft()->configuration().voters.size(), 1U) << sites.Describe();
  sites.world.Stop(kEastSlot);
  sites.Pass(3 * kSecond);
  ASSERT_TRUE(sites.FailOver(kWestSlot)) << sites.Describe();
  sites.Pass(kFailoverPatienceNs);
  sites.world.Start(kEastSlot);
  EXPECT_FALSE(sites.Write(kEastSlot, 3));
  EXPECT_TRUE(sites.IsFenced(kEastSlot));
}

// Any standby member may be told to fail over at any time, while the old site keeps running and links come and go.
TEST(SiteFailover, SurvivesMistakenCommandsWhileLinksComeAndGo) {
  for (uint64_t seed = 1; seed <= 4; ++seed) {
    SCOPED_TRACE(seed);
    FailoverWorld sites(seed);
    Random& random = sites.world.random();
    for (int step = 0; step < 80; ++step) {
      const size_t slot = random.Below(kAllSlots), standby = kWestSlot + random.Below(kSiteSlots);
      sites.SubmitPut(random.Below(kAllSlots));
      const uint64_t choice = random.Below(12);
      if (choice == 0) sites.CutSites();
      if (choice == 1) sites.Cut(slot, random.Coin() ? kEastSlot : kWestSlot);
      if (choice == 2 || choice == 3) sites.Cut(slot, random.Coin() ? kEastSlot : kWestSlot, false);
      if (choice == 4 && sites.CoreOf(slot) != nullptr)
        sites.world.node(slot).DieAtCall(1 + random.Below(30));
      if (choice == 5 || choice == 6) sites.world.Start(slot);
      if (choice >= 7 && choice <= 9) sites.Submit(standby, KW_FAILOVER_PROMOTE);
      if (choice == 10) sites.TryRejoin(slot);
      sites.Pass(random.Below(random.Coin() ? 5 : 500) * kMillisecond);
    }
    sites.world.network().HealAll();
    for (size_t slot = 0; slot < kAllSlots; ++slot) sites.world.Start(slot);
    sites.CutSites();
    for (size_t slot = kWestSlot; slot < kAllSlots; ++slot) sites.world.Start(slot);
    ASSERT_TRUE(sites.FailOver(kWestSlot)) << sites.Describe();
    sites.Settle(kWestSlot);
    ASSERT_FALSE(HasFailure());
  }
}

}  // namespace
}  // namespace keyway::sim
