// SPDX-License-Identifier: Apache-2.0
//
// The list of mutants. Each one seeds a bug, so that the simulator can show that it finds the bug. The patches in
// patches/ add the switches to a scratch copy of the product, which is compiled with this header:
//
//   if (!mutant::Is(mutant::kAckBeforeSync)) WaitForTheDisk();
//
// The names are those of `keyway-sim-mutants --mutant`. The letter in D1, R8 and so on gives the kind of bug:
// D durability, R Raft and reads, W watches, L leases, T round trips, U users, V versions, F failover.
// `#1234` is an issue of etcd.
#pragma once

#include <string_view>

namespace keyway::mutant {

#define KW_MUTANTS(X)                                                                                        \
  X(kAppliedBeforeData, "applied-before-data", "D1 #13766: the applied index is durable before its data")    \
  X(kRecordsAheadBelieved, "records-ahead-believed", "D1: records without the end of their batch count")     \
  X(kMidEntryWrite, "mid-entry-write", "D1: the engine is written while an entry is half applied")           \
  X(kAckBeforeSync, "ack-before-sync", "D2 #14370: what the log has taken counts as durable")                \
  X(kCompactionUnderRead, "compaction-under-read",                                                           \
    "D3 #20650: a compaction deletes what a read still needs")                                               \
  X(kCompactionForgotten, "compaction-forgotten", "D4 #17780: a compaction counts as done when it begins")   \
  X(kDeletesFirst, "deletes-first",                                                                          \
    "D4: the deletes of a compaction overtake the records that they are for")                                \
  X(kDeletesOutOfOrder, "deletes-out-of-order", "D4: a compaction deletes the newest versions first")        \
  X(kCompactionUnbounded, "compaction-unbounded", "D4: a compaction goes to the engine in one batch")        \
  X(kCompactionTooFar, "compaction-too-far", "D4: a compaction takes the version that is current at it")     \
  X(kCheckpointTailCompacted, "checkpoint-tail-compacted",                                                   \
    "D4: a compaction deletes records that the index checkpoint still needs")                                \
  X(kSnapshotUnmarked, "snapshot-unmarked", "D5: a snapshot that is being installed leaves no mark")         \
  X(kLogResetUnmarked, "log-reset-unmarked",                                                                 \
    "D5 #10219: an installed snapshot does not say that the log is old")                                     \
  X(kLogResetStays, "log-reset-stays", "D5: the mark that the log is old outlives a restart")                \
  X(kLaneGoesOn, "lane-goes-on", "D9: the engine is written on after a failure")                             \
  X(kIncrementLeftBehind, "increment-left-behind",                                                           \
    "D5: an incremental snapshot leaves the records that the leader has compacted")                          \
  X(kSnapshotTorn, "snapshot-torn",                                                                          \
    "D5 #13933: a snapshot names another applied point than that of its data")                               \
  X(kLogReleasedEarly, "log-released-early", "D5: the log is released before the engine is durable")         \
  X(kEngineAheadOfLog, "engine-ahead-of-log", "D5: the engine is written beyond the node's own log")         \
  X(kLogErrorIgnored, "log-error-ignored", "D9: an error of the log does not stop the node")                 \
  X(kFailedCoreIsSilent, "failed-core-is-silent",                                                            \
    "D9: a core that failed keeps requests and watches waiting")                                             \
  X(kPartialTxn, "partial-txn", "D11 #18799: a txn that fails leaves its first changes")                     \
  X(kTxnOfOwnState, "txn-of-own-state", "D11 #18667: a txn asks how far the node's own compaction is")       \
  X(kLeaseUnsaved, "lease-unsaved", "D13: a grant does not reach the engine")                                \
  X(kRecordUnchecked, "record-unchecked", "D14: what the engine gives back is believed")                     \
  X(kDamagedEndsAlways, "damaged-ends-always",                                                               \
    "D14: a damaged member ends although no majority is left then")                                          \
  X(kDemotionUnsaved, "demotion-unsaved", "D13: a demotion does not reach the engine")                       \
  X(kDemotedStillVotes, "demoted-still-votes", "R: a demoted member still counts in Raft's quorums")         \
  X(kVoteUnsaved, "vote-unsaved", "D15: the term is saved without the vote")                                 \
  X(kDurableNotCut, "durable-not-cut", "D15: a cut log keeps its durable index")                             \
  X(kStaleWriteCounts, "stale-write-counts",                                                                 \
    "D15: a write of replaced entries vouches for those after them")                                         \
  X(kSnapshotUnchecked, "snapshot-unchecked", "D16: the digest of a snapshot is not compared")               \
  X(kChangeBeforeCommit, "change-before-commit", "R1: a new leader changes members before it commits")       \
  X(kTwoChanges, "two-changes", "R1: two member changes under way at once")                                  \
  X(kCampaignUnapplied, "campaign-unapplied", "R2 raft#456: a campaign with a committed, unapplied change")  \
  X(kCommitNotLearned, "commit-not-learned",                                                                 \
    "R2: an election does not learn that a change of the members is committed")                              \
  X(kRemovedLeavesEarly, "removed-leaves-early", "R2: a removed member ends while its vote may be needed")   \
  X(kAddedToUnhealthy, "added-to-unhealthy", "R2: a voter is added although another one is down")            \
  X(kLearnerPromoted, "learner-promoted", "R3 #21736: an update of a learner makes it a voter")              \
  X(kPromotionUnsaved, "promotion-unsaved", "R3 #19557: a promotion does not reach the engine")              \
  X(kSnapshotKeepsMembers, "snapshot-keeps-members", "R3 #20967: a snapshot does not bring its members")     \
  X(kMemberUrlUnasked, "member-url-unasked", "R3: a member is added at a URL that the transport refuses")    \
  X(kIncarnationIgnored, "incarnation-ignored", "R4: a member with an emptied directory may go on")          \
  X(kOldCopyTaken, "old-copy-taken",                                                                         \
    "R4: a member that comes back with an older copy of its data may go on")                                 \
  X(kFirstConfigurationJoined, "first-configuration-joined",                                                 \
    "R4: an emptied member that began anew names whoever joins")                                             \
  X(kSilentMemberEmpty, "silent-member-empty", "R4: a node bootstraps although an initial member is silent") \
  X(kBootstrapBeforeRedial, "bootstrap-before-redial",                                                       \
    "R4: empty nodes bootstrap before their cluster has redialed them")                                      \
  X(kForcedMemberObeyed, "forced-member-obeyed", "R4: a quorum gives up its data for one forced member")     \
  X(kLiveMemberReplaced, "live-member-replaced", "R4: an empty node replaces a running member of its name")  \
  X(kStrangerHeard, "stranger-heard", "R4: an id that is no member's is heard like a member")                \
  X(kUnprovenHeard, "unproven-heard", "R4: whoever speaks for a member that has not come yet is heard")      \
  X(kLearnerFences, "learner-fences", "R4: a learner's refusal ends a member for good")                      \
  X(kTermLeaps, "term-leaps", "R6: any term is believed, also the last one there is")                        \
  X(kForwardUnchecked, "forward-unchecked", "R11: the leader takes what a member forwards as it is")         \
  X(kOldLeaderNotTold, "old-leader-not-told", "R6 raft#7331: nobody tells a leader that its term is over")   \
  X(kHelloOnce, "hello-once", "R6: a lost hello is repeated only to a member that has never been there")     \
  X(kQuorumNotChecked, "quorum-not-checked", "R6: a leader without a quorum stays one")                      \
  X(kStalledLeaderStays, "stalled-leader-stays", "R7 #17425: a leader whose disk hangs goes on")             \
  X(kSlowLeadersCircle, "slow-leaders-circle", "R7: with slow disks everywhere leadership goes in circles")  \
  X(kSilenceIgnored, "silence-ignored", "R7: a leader that is frozen is followed up to the time-out")        \
  X(kStaleRead, "stale-read", "R8 #20418: a leader serves reads without asking a quorum")                    \
  X(kReadBeforeCommit, "read-before-commit", "R8: a new leader serves reads before it commits")              \
  X(kOthersForgotten, "others-forgotten", "R8: a read does not see what only another member has applied")    \
  X(kRemovedLearnerForgotten, "removed-learner-forgotten",                                                   \
    "R8: a read misses what a removed learner has applied")                                                  \
  X(kReadNotWaited, "read-not-waited", "R8 #3879: a read does not wait until its index is applied")          \
  X(kAnyAnswerConfirms, "any-answer-confirms", "R8: a late answer confirms the latest round of reads")       \
  X(kVoteBeforeDurable, "vote-before-durable", "R9: a vote is told before it is durable")                    \
  X(kOwnVoteEarly, "own-vote-early", "R9: a candidate counts its own vote before it is durable")             \
  X(kAppendAckedEarly, "append-acked-early", "R9: a follower acknowledges before its disk")                  \
  X(kTwoVotes, "two-votes", "R9: two votes in one term")                                                     \
  X(kVoteForStaleLog, "vote-for-stale-log", "R9: a vote for a log that lacks entries (paper 5.4.1)")         \
  X(kOldTermCommitted, "old-term-committed",                                                                 \
    "R9: entries of an older term are committed by counting (5.4.2)")                                        \
  X(kAppendCutsTail, "append-cuts-tail", "R10: an append that comes late cuts what follows it (5.3)")        \
  X(kHeartbeatCommits, "heartbeat-commits", "R10: a heartbeat commits what may not match")                   \
  X(kHeartbeatByIndex, "heartbeat-by-index",                                                                 \
    "R4: a heartbeat commits an entry of the same index, whatever its term")                                 \
  X(kSnapshotFailureForgotten, "snapshot-failure-forgotten", "R10: a failed snapshot is never tried again")  \
  X(kRefusalUnheard, "refusal-unheard",                                                                      \
    "R10: a leader whose snapshots are refused goes on as if it were sound")                                 \
  X(kProbeStaysPaused, "probe-stays-paused", "R10 raft#10308: a lost probe is never repeated")               \
  X(kWindowNeverFreed, "window-never-freed", "R10: the window of a follower is never freed")                 \
  X(kAppendOvertakes, "append-overtakes",                                                                    \
    "R10: an append without entries overtakes those with, and all is sent again")                            \
  X(kFullRefuses, "full-refuses",                                                                            \
    "R10: a follower that is full refuses what is on the way, and all is sent again")                        \
  X(kRetriedAtOnce, "retried-at-once", "R11: a proposal is sent again when the leader changes")              \
  X(kGivenUpTaken, "given-up-taken", "R11: a proposal that was given up is taken when it comes")             \
  X(kForwardedLate, "forwarded-late", "R11: a proposal of an older term is taken")                           \
  X(kForwardedAsNobody, "forwarded-as-nobody", "R11: a request that is forwarded loses who asked for it")    \
  X(kIdsOfAnotherLife, "ids-of-another-life", "R11: ids of proposals begin anew with each start")            \
  X(kRetriedAfterSnapshot, "retried-after-snapshot", "R11: what a snapshot may hold is proposed again")      \
  X(kProgressAhead, "progress-ahead", "W1 #15220: progress is told ahead of events")                         \
  X(kHeaderAhead, "header-ahead", "W1: the header of events is ahead of events that are still to come")      \
  X(kFollowerAhead, "follower-ahead", "W1: a watch that lags is notified of a new revision")                 \
  X(kReplayAfterSnapshot, "replay-after-snapshot", "W2 #15271: a snapshot makes watches go back in time")    \
  X(kSkipInSnapshot, "skip-in-snapshot", "W2: watches skip what came in a snapshot")                         \
  X(kSlowWatchLoses, "slow-watch-loses", "W3 #17529: a slow watch loses what it had no credit for")          \
  X(kCreditForgotten, "credit-forgotten", "W3 #17529: a slow watch starves")                                 \
  X(kCreditExceeded, "credit-exceeded", "W3: revisions are merged beyond what a watch has credit for")       \
  X(kSliceSplitsRevision, "slice-splits-revision", "W3 #17247: a slice of changes ends within a revision")   \
  X(kTombstoneCompacted, "tombstone-compacted", "W4 #18089: a compaction takes the delete at its revision")  \
  X(kHistoryBoundary, "history-boundary", "W4 #19179: a read of old changes loses the one at its bound")     \
  X(kCompactedWatchStays, "compacted-watch-stays", "W4: a watch behind a compaction is not canceled")        \
  X(kFutureWatchGetsOld, "future-watch-gets-old",                                                            \
    "W5 #20221: a watch at a future revision gets older events")                                             \
  X(kFutureProgress, "future-progress", "W5 #20221: a watch at a future revision is told of progress")       \
  X(kRenewAfterExpiry, "renew-after-expiry",                                                                 \
    "L1 #20615: a lease is renewed while its revocation is under way")                                       \
  X(kExpiryOfANewGrant, "expiry-of-a-new-grant",                                                             \
    "L1: an expiry ends a lease that was granted anew before it")                                            \
  X(kLeaseEndsWithLeader, "lease-ends-with-leader", "L1 #13508: a new leader counts from the grant")         \
  X(kLeaseNeverEnds, "lease-never-ends", "L1: a new leader forgets when leases end")                         \
  X(kLeaseKeysForgotten, "lease-keys-forgotten", "L1 #13205: after a restart a lease has no keys")           \
  X(kOldLeaseKeepsKey, "old-lease-keeps-key", "L1 #14087: a key under a new lease ends with its old one")    \
  X(kCheckpointStays, "checkpoint-stays",                                                                    \
    "L1: a renewal is told while a new leader would still end the lease at its old time")                    \
  X(kFollowerAnswersLease, "follower-answers-lease", "L1 #17704: a follower answers for a lease")            \
  X(kFeatureBeforeFinalization, "feature-before-finalization",                                               \
    "V1: a member writes the new store format before the upgrade is finalized")                              \
  X(kFinalizedUnconfirmed, "finalized-unconfirmed",                                                          \
    "V2: the leader finalizes on old reports, although a member was rolled back")                            \
  X(kSnapshotKeepsOptions, "snapshot-keeps-options",                                                         \
    "V3: the settings that come with a snapshot do not take effect")                                         \
  X(kFenceIgnoresLog, "fence-ignores-log",                                                                   \
    "F1: a member follows the promoted site although it has writes that the failover dropped")               \
  X(kSnapshotClearsFirst, "snapshot-clears-first",                                                           \
    "F4: a member discards its store at the first chunk of a snapshot")                                      \
  X(kRemovedSiteUnfenced, "removed-site-unfenced",                                                           \
    "F2: an old site whose members were removed long ago serves beside the promoted site")                   \
  X(kEarlierHistoryJoined, "earlier-history-joined",                                                         \
    "F3: the promoted site gives up its data for a recovered member of the old site")                        \
  X(kAnnouncedUnread, "announced-unread", "T1: a read misses an entry that only a follower has committed")   \
  X(kAnnouncedEarly, "announced-early", "T2: a leader announces an entry before its own fsync")              \
  X(kCommitWithoutOwnCopy, "commit-without-own-copy",                                                        \
    "T2: a follower commits an announced entry before its own fsync")                                        \
  X(kAnnouncedByIndex, "announced-by-index",                                                                 \
    "T3: a follower commits another term's entry at the announced index")                                    \
  X(kAnnouncementOutlivesTerm, "announcement-outlives-term", "T3: an announcement counts in a later term")   \
  X(kHeartbeatAnnounces, "heartbeat-announces",                                                              \
    "T4: a follower takes a heartbeat's durable index for an announcement")                                  \
  X(kLearnerIsQuorum, "learner-is-quorum", "T5: a learner forms a quorum with the leader")                   \
  X(kPairIsQuorum, "pair-is-quorum", "T5: two of four or more voters form a quorum")                         \
  X(kShortcutDuringChange, "shortcut-during-change",                                                         \
    "T5: a leader takes the shortcuts during a membership change")                                           \
  X(kLostLogConfirms, "lost-log-confirms", "T6: a member that lost its log confirms the leader")             \
  X(kOldTermConfirms, "old-term-confirms", "T6: a request of another term confirms the leader")              \
  X(kReadAwaitsLostIndex, "read-awaits-lost-index",                                                          \
    "T7: a read waits for an index that the next leader dropped")                                            \
  X(kRenewalMissesAnnounced, "renewal-misses-announced",                                                     \
    "T8: a renewal misses a grant or revocation that a follower acknowledged")                               \
  X(kEarlyDigestDropped, "early-digest-dropped",                                                             \
    "T8: the leader drops the digest of a follower that is ahead of it")                                     \
  X(kAskedAtTheDoorOnly, "asked-at-the-door-only",                                                           \
    "U1: what a user may is not looked at when a command is applied")                                        \
  X(kWatchOutlivesRight, "watch-outlives-right", "U1: a watch goes on after the right to it was revoked")    \
  X(kClosedPrefixWritten, "closed-prefix-written",                                                           \
    "P1: a closed prefix is not checked when a command is applied")                                          \
  X(kSnapshotKeepsWatches, "snapshot-keeps-watches",                                                         \
    "P2: a watch goes on although a snapshot has closed its prefix")                                         \
  X(kNameUnsynced, "name-unsynced", "D6 #6368: the name of a new segment is not made durable")               \
  X(kTornTailRefused, "torn-tail-refused", "D7 #15069: a log that ends in a torn write does not open")       \
  X(kDataUnchecked, "data-unchecked", "D7 #11924: the data of an entry is not checked")                      \
  X(kDamageIsTail, "damage-is-tail", "D8: damage in the middle counts as a torn tail")                       \
  X(kSyncRetried, "sync-retried", "D9: an fdatasync that failed is tried again, and believed")               \
  X(kTailBelieved, "tail-believed", "D9: recovery believes what only the page cache has")                    \
  X(kVoteAloneLost, "vote-alone-lost", "D15: a vote without entries is not written")

enum Id {
  kNone,
#define KW_MUTANT_ID(id, name, what) id,
  KW_MUTANTS(KW_MUTANT_ID)
#undef KW_MUTANT_ID
};

inline Id active = kNone;
inline bool Is(Id id) { return __builtin_expect(active == id, 0); }

struct Entry {
  Id id;
  std::string_view name, what;
};
inline constexpr Entry kAll[] = {
#define KW_MUTANT_ENTRY(id, name, what) {id, name, what},
    KW_MUTANTS(KW_MUTANT_ENTRY)
#undef KW_MUTANT_ENTRY
};

}  // namespace keyway::mutant
