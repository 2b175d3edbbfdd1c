// SPDX-License-Identifier: Apache-2.0
//
// Mutants that have a test of their own, which takes the few steps that show the defect. Each of these tests
// must fail with its mutant: so it is known that it can.
#include <gtest/gtest.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdio>
#include <cstdlib>
#include <string_view>

#include "tests/mutants/kernel/mutant.h"

namespace keyway {
namespace {

struct Defect {
  mutant::Id id;
  const char* test;
};

constexpr Defect kDefects[] = {
    {mutant::kHelloOnce, "Membership.AnEmptiedMemberIsToldAlthoughTheFirstHelloWasLost"},
    {mutant::kFirstConfigurationJoined, "JoiningTest.AMemberThatBeganAnewBesideItsClusterNamesNobody"},
    {mutant::kSilentMemberEmpty, "AutoState.EmptyNodesWaitWhileTheOnlyMemberWithDataIsAway"},
    {mutant::kBootstrapBeforeRedial, "TwoClusters.EmptyNodesListenUntilTheirClusterHasRedialed"},
    {mutant::kForcedMemberObeyed, "TwoClusters.AQuorumKeepsItsWritesBesideAForcedMember"},
    {mutant::kFenceIgnoresLog, "SiteFailover.AStandbyMemberThatWasDownFollowsUnlessItHasMoreData"},
    {mutant::kRemovedSiteUnfenced, "SiteFailover.AnOldSiteIsFencedLongAfterItsRemoval"},
    {mutant::kEarlierHistoryJoined, "SiteFailover.ThePromotedSiteKeepsItsDataBesideARecoveredOldMember"},
    {mutant::kSnapshotClearsFirst, "SiteCatchUp.ASiteThatLosesItsPrimaryDuringTheTransferCanTakeOver"},
    {mutant::kLiveMemberReplaced, "AutoState.ASecondNodeWithTheSameNameWaitsUntilTheFirstIsUnreachable"},
    {mutant::kRemovedLeavesEarly, "Membership.ARemovalIsAnsweredByAFollowerWhenItIsSettled"},
    {mutant::kDemotedStillVotes, "Sites.DemotedMembersAreNoPartOfTheQuorum"},
    {mutant::kDemotionUnsaved, "Sites.RolesSurviveARestartOfAllMembers"},
    {mutant::kOldCopyTaken, "OldCopy.ALeaderThatWasKilledIsRefused"},
    {mutant::kOldLeaderNotTold, "Raft.OldLeaderLearnsOfTheTerm"},
    {mutant::kOthersForgotten, "RaftRead.SeesWhatOnlyAnotherMemberHasApplied"},
    {mutant::kRemovedLearnerForgotten, "RaftWalks.ViolateNoInvariant"},
    {mutant::kAnyAnswerConfirms, "RaftRead.AnAnswerConfirmsNoLaterRound"},
    {mutant::kHeartbeatByIndex, "RaftReplication.AHeartbeatDoesNotCommitAnotherTermsEntry"},
    {mutant::kFullRefuses, "RaftReplication.WhatIsOnTheWayToAFollowerThatIsFullIsNotSentAgain"},
    {mutant::kRefusalUnheard, "DamagedSnapshot.MakesTheLeaderLookAndWatchesLoseNothing"},
    {mutant::kExpiryOfANewGrant, "LeaseTable.AnExpiryDoesNotEndALeaseThatWasJustGrantedUnderItsId"},
    {mutant::kCheckpointStays, "LeaseTable.ARenewalIsNotToldWhileThereIsACheckpoint"},
    {mutant::kRenewAfterExpiry, "LeaseTable.RenewGivesTheFullTtlAgain"},
    {mutant::kSlowLeadersCircle, "Slowness.WhereAllDisksAreSlowTheLeaderStays"},
    {mutant::kCompactionUnbounded, "ManyVersions.AreCompactedInBoundedBatches"},
    {mutant::kDeletesOutOfOrder, "ManyVersions.AreCompactedAlthoughTheProcessDies"},
    {mutant::kRecordsAheadBelieved, "ManyVersions.OfOneEntryAreWrittenInBoundedCalls"},
    {mutant::kDataUnchecked, "Recovery.NeverShortensTheLogForAFlippedBit"},
    {mutant::kTailBelieved, "RecoverySegments.WritesTheLastFlushAnewBeforeItTrustsIt"},
    {mutant::kLaneGoesOn, "StoreWriterTest.FailsEverythingAfterAFailedWrite"},
    {mutant::kAskedAtTheDoorOnly, "Users.WhatWasRevokedIsOverAtEveryMember"},
    {mutant::kWatchOutlivesRight, "Users.WhatWasRevokedIsOverAtEveryMember"},
    {mutant::kClosedPrefixWritten, "ClosedPrefix.IsExactUnderFaults"},
    {mutant::kSnapshotKeepsWatches, "ClosedPrefix.IsExactUnderFaults"},
    {mutant::kUnprovenHeard, "Stranger.ChangesNothingUnderTheIdOfAMemberThatHasNotStarted"},
    {mutant::kLearnerFences, "Stranger.IsALearnerWhoFencesItsLeader"},
    {mutant::kSilenceIgnored, "Slowness.AFrozenLeaderIsReplacedWithinHalfASecond"},
    {mutant::kCreditExceeded, "Slowness.AWatchIsGivenWhatItHasCreditFor"},
    {mutant::kAnnouncedUnread, "RaftExplorer.AWriteACrashAndARead"},
    {mutant::kAnnouncedEarly, "RaftExplorer.AWriteACrashAndAnElection"},
    {mutant::kCommitWithoutOwnCopy, "RaftExplorer.AWriteACrashAndAnElection"},
    {mutant::kAnnouncedByIndex, "RaftShortcuts.AnAnnouncementThatOvertakesItsEntriesWaitsForThem"},
    {mutant::kAnnouncementOutlivesTerm, "RaftShortcuts.AnAnnouncementEndsWithItsTerm"},
    {mutant::kHeartbeatAnnounces, "RaftExplorer.AWriteHeartbeatsAndARead"},
    {mutant::kLearnerIsQuorum, "RaftExplorer.AnElectionAndALearnersRead"},
    {mutant::kPairIsQuorum, "RaftShortcuts.ApplyToTwoOrThreeVoters"},
    {mutant::kShortcutDuringChange, "RaftShortcuts.PauseDuringAMembershipChangeAndNeverApplyToLearners"},
    {mutant::kLostLogConfirms, "RaftShortcuts.AMemberThatLostItsLogConfirmsNothing"},
    {mutant::kOldTermConfirms, "RaftShortcuts.OnlyAMemberInTheLeadersTermConfirmsIt"},
    {mutant::kReadAwaitsLostIndex, "RaftShortcuts.AReadDoesNotWaitForAnIndexThatTheNextLeaderDropped"},
    {mutant::kRenewalMissesAnnounced, "RoundTrips.ARenewalSeesTheGrantAndTheRevocationThatAFollowerAcknowledged"},
    {mutant::kEarlyDigestDropped, "EarlyDigest.CountsAlthoughTheLeaderAppliesTheMarkLater"},
};

std::string_view NameOf(mutant::Id id) {
  for (const mutant::Entry& entry : mutant::kAll) {
    if (entry.id == id) return entry.name;
  }
  return "?";
}

// Whether the test fails with the mutant; in a process of its own, since it may end there.
bool Fails(const Defect& defect) {
  std::fflush(stdout);
  const pid_t child = fork();
  if (child == 0) {
    mutant::active = defect.id;
    testing::GTEST_FLAG(filter) = defect.test;
    std::_Exit(RUN_ALL_TESTS());
  }
  int status = 0;
  return waitpid(child, &status, 0) == child && status != 0;
}

int Run() {
  int missed = 0;
  for (const Defect& defect : kDefects) {
    const bool fails = Fails(defect);
    missed += !fails;
    std::printf("%s: %s %s\n", NameOf(defect.id).data(), defect.test,
                fails ? "fails, as it must" : "DOES NOT FAIL");
  }
  return missed == 0 ? 0 : 1;
}

}  // namespace
}  // namespace keyway

int main(int argc, char** argv) {
  testing::InitGoogleTest(&argc, argv);
  return keyway::Run();
}
