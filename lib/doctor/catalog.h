// SPDX-License-Identifier: Apache-2.0
//
// The promises that a diagnosis verifies, and the causes that can violate them. The names appear in JSON, metrics, log
// events and alert rules, so they never change. docs/operate/doctor.md describes each of them.
#pragma once

#include <cstddef>
#include <cstdint>
#include <iterator>

namespace keyway::doctor {

enum class Promise : uint8_t {
  kHistory,
  kQuorum,
  kReads,
  kRedundancy,
  kRequests,
  kCapacity,
  kBackup,
  kStandby,
  kSecurity,
  kConfiguration,
  kNone,
};

struct PromiseKind {
  const char* name;
  const char* text;
};

// The index is the Promise.
inline constexpr PromiseKind kPromiseKinds[] = {
    {"history", "All endpoints follow one leader in one history."},
    {"quorum", "A majority of the voters has a leader."},
    {"reads", "Each member answers a linearizable read in time, and keeps up with the commits."},
    {"redundancy", "The cluster can lose as many members as its size promises."},
    {"requests", "The clients' requests succeed in time."},
    {"capacity", "Memory, disks, quotas and CPUs have room."},
    {"backup", "The backup is restorable and recent."},
    {"standby", "A standby site could take over."},
    {"security", "Certificates, CRLs, encryption and the audit log are in order."},
    {"configuration", "The members run one release with the same settings, and their clocks agree."},
};
static_assert(std::size(kPromiseKinds) == static_cast<size_t>(Promise::kNone));

// The worst cause comes first.
enum class Cause : uint8_t {
  kClusterSplit,
  kPrimarySiteLost,
  kAdoptionPending,
  kNoQuorum,
  kRestoreUnfinished,
  kNewClusterWaiting,
  kClusterBeganEmpty,
  kMemberDamaged,
  kMigrationFence,
  kDiskUnusable,
  kMasterKeyLost,
  kDiskStalled,
  kPluginHung,
  kStoreFull,
  kMemberDown,
  kMemberCutOff,
  kSiteFenced,
  kMemoryExhausted,
  kDiskNearlyFull,
  kAuditFailing,
  kBackupUnusable,
  kStandbyUnusable,
  kMemberRestarting,
  kCpuStarved,
  kMemberLagging,
  kReadsFailing,
  kClosedPrefixInUse,
  kClientBlocked,
  kRequestsRefused,
  kRequestsDelayed,
  kWatchesExhausted,
  kConnectionsExhausted,
  kStoreNearQuota,
  kPrefixNearQuota,
  kRequestsFailing,
  kDiskSlow,
  kMemberUnstable,
  kRequestsSlow,
  kThreadSaturated,
  kPeerLinkDown,
  kPeerNotAccepting,
  kCannotRestart,
  kDataNotDurable,
  kMemberUnreachable,
  kNotJoined,
  kEndpointUnknown,
  kStandbyLagging,
  kSiteHasVoters,
  kSiteMayBootstrap,
  kEvenVoters,
  kLearnerNotPromoted,
  kWayBackLost,
  kBackupUnattended,
  kBackupFailing,
  kBackupStale,
  kBackupAmbiguous,
  kBackupDestinationDiffers,
  kBackupNotExpiring,
  kCertificateExpiring,
  kCertificateRejected,
  kCrlExpired,
  kCrlsDiffer,
  kPeerUnencrypted,
  kClientPortUnencrypted,
  kEncryptionDiffers,
  kMasterKeysDiffer,
  kLimitsUnenforced,
  kClockSkew,
  kVersionsDiffer,
  kReloadFailed,
  kRestartPending,
  kSettingsIgnored,
  kSettingNotApplied,
  kSettingsDiffer,
  kNotChecked,
};

inline constexpr char kCritical[] = "critical";
inline constexpr char kWarning[] = "warning";

struct FindingKind {
  Cause cause;
  const char* name;
  Promise promise;  // The promise that the cause violates.
  const char* severity;
};

// The index is the Cause.
inline constexpr FindingKind kFindingKinds[] = {
    {Cause::kClusterSplit, "cluster_split", Promise::kHistory, kCritical},
    {Cause::kPrimarySiteLost, "primary_site_lost", Promise::kQuorum, kCritical},
    {Cause::kAdoptionPending, "adoption_pending", Promise::kQuorum, kCritical},
    {Cause::kNoQuorum, "no_quorum", Promise::kQuorum, kCritical},
    {Cause::kRestoreUnfinished, "restore_unfinished", Promise::kRequests, kCritical},
    {Cause::kNewClusterWaiting, "new_cluster_waiting", Promise::kRequests, kCritical},
    {Cause::kClusterBeganEmpty, "cluster_began_empty", Promise::kBackup, kCritical},
    {Cause::kMemberDamaged, "member_damaged", Promise::kRedundancy, kCritical},
    {Cause::kMigrationFence, "migration_fence", Promise::kRequests, kCritical},
    {Cause::kDiskUnusable, "disk_unusable", Promise::kRedundancy, kCritical},
    {Cause::kMasterKeyLost, "master_key_lost", Promise::kRedundancy, kCritical},
    {Cause::kDiskStalled, "disk_stalled", Promise::kReads, kCritical},
    {Cause::kPluginHung, "plugin_hung", Promise::kRequests, kCritical},
    {Cause::kStoreFull, "store_full", Promise::kCapacity, kCritical},
    {Cause::kMemberDown, "member_down", Promise::kRedundancy, kCritical},
    {Cause::kMemberCutOff, "member_cut_off", Promise::kRedundancy, kCritical},
    {Cause::kSiteFenced, "site_fenced", Promise::kStandby, kCritical},
    {Cause::kMemoryExhausted, "memory_exhausted", Promise::kCapacity, kCritical},
    {Cause::kDiskNearlyFull, "disk_nearly_full", Promise::kCapacity, kCritical},
    {Cause::kAuditFailing, "audit_failing", Promise::kSecurity, kCritical},
    {Cause::kBackupUnusable, "backup_unusable", Promise::kBackup, kCritical},
    {Cause::kStandbyUnusable, "standby_unusable", Promise::kStandby, kCritical},
    {Cause::kMemberRestarting, "member_restarting", Promise::kRedundancy, kWarning},
    {Cause::kCpuStarved, "cpu_starved", Promise::kCapacity, kWarning},
    {Cause::kMemberLagging, "member_lagging", Promise::kReads, kWarning},
    {Cause::kReadsFailing, "reads_failing", Promise::kReads, kWarning},
    {Cause::kClosedPrefixInUse, "closed_prefix_in_use", Promise::kRequests, kWarning},
    {Cause::kClientBlocked, "client_blocked", Promise::kRequests, kWarning},
    {Cause::kRequestsRefused, "requests_refused", Promise::kRequests, kWarning},
    {Cause::kRequestsDelayed, "requests_delayed", Promise::kRequests, kWarning},
    {Cause::kWatchesExhausted, "watches_exhausted", Promise::kRequests, kWarning},
    {Cause::kConnectionsExhausted, "connections_exhausted", Promise::kRequests, kWarning},
    {Cause::kStoreNearQuota, "store_near_quota", Promise::kCapacity, kWarning},
    {Cause::kPrefixNearQuota, "prefix_near_quota", Promise::kCapacity, kWarning},
    {Cause::kRequestsFailing, "requests_failing", Promise::kRequests, kWarning},
    {Cause::kDiskSlow, "disk_slow", Promise::kCapacity, kWarning},
    {Cause::kMemberUnstable, "member_unstable", Promise::kRequests, kWarning},
    {Cause::kRequestsSlow, "requests_slow", Promise::kRequests, kWarning},
    {Cause::kThreadSaturated, "thread_saturated", Promise::kCapacity, kWarning},
    {Cause::kPeerLinkDown, "peer_link_down", Promise::kRedundancy, kWarning},
    {Cause::kPeerNotAccepting, "peer_not_accepting", Promise::kRedundancy, kWarning},
    {Cause::kCannotRestart, "cannot_restart", Promise::kRedundancy, kWarning},
    {Cause::kDataNotDurable, "data_not_durable", Promise::kRedundancy, kWarning},
    {Cause::kMemberUnreachable, "member_unreachable", Promise::kReads, kWarning},
    {Cause::kNotJoined, "not_joined", Promise::kRedundancy, kWarning},
    {Cause::kEndpointUnknown, "endpoint_unknown", Promise::kHistory, kWarning},
    {Cause::kStandbyLagging, "standby_lagging", Promise::kStandby, kWarning},
    {Cause::kSiteHasVoters, "site_has_voters", Promise::kStandby, kWarning},
    {Cause::kSiteMayBootstrap, "site_may_bootstrap", Promise::kStandby, kWarning},
    {Cause::kEvenVoters, "even_voters", Promise::kRedundancy, kWarning},
    {Cause::kLearnerNotPromoted, "learner_not_promoted", Promise::kRedundancy, kWarning},
    {Cause::kWayBackLost, "way_back_lost", Promise::kBackup, kWarning},
    {Cause::kBackupUnattended, "backup_unattended", Promise::kBackup, kWarning},
    {Cause::kBackupFailing, "backup_failing", Promise::kBackup, kWarning},
    {Cause::kBackupStale, "backup_stale", Promise::kBackup, kWarning},
    {Cause::kBackupAmbiguous, "backup_ambiguous", Promise::kBackup, kWarning},
    {Cause::kBackupDestinationDiffers, "backup_destination_differs", Promise::kBackup, kWarning},
    {Cause::kBackupNotExpiring, "backup_not_expiring", Promise::kBackup, kWarning},
    {Cause::kCertificateExpiring, "certificate_expiring", Promise::kSecurity, kWarning},
    {Cause::kCertificateRejected, "certificate_rejected", Promise::kSecurity, kWarning},
    {Cause::kCrlExpired, "crl_expired", Promise::kSecurity, kWarning},
    {Cause::kCrlsDiffer, "crls_differ", Promise::kSecurity, kWarning},
    {Cause::kPeerUnencrypted, "peer_unencrypted", Promise::kSecurity, kWarning},
    {Cause::kClientPortUnencrypted, "client_port_unencrypted", Promise::kSecurity, kWarning},
    {Cause::kEncryptionDiffers, "encryption_differs", Promise::kSecurity, kWarning},
    {Cause::kMasterKeysDiffer, "master_keys_differ", Promise::kSecurity, kWarning},
    {Cause::kLimitsUnenforced, "limits_unenforced", Promise::kConfiguration, kWarning},
    {Cause::kClockSkew, "clock_skew", Promise::kConfiguration, kWarning},
    {Cause::kVersionsDiffer, "versions_differ", Promise::kConfiguration, kWarning},
    {Cause::kReloadFailed, "reload_failed", Promise::kConfiguration, kWarning},
    {Cause::kRestartPending, "restart_pending", Promise::kConfiguration, kWarning},
    {Cause::kSettingsIgnored, "settings_ignored", Promise::kConfiguration, kWarning},
    {Cause::kSettingNotApplied, "setting_not_applied", Promise::kConfiguration, kWarning},
    {Cause::kSettingsDiffer, "settings_differ", Promise::kConfiguration, kWarning},
    {Cause::kNotChecked, "not_checked", Promise::kNone, kWarning},
};

constexpr const FindingKind& GetKind(Cause cause) { return kFindingKinds[static_cast<size_t>(cause)]; }

constexpr bool HasEachKindInPlace() {
  for (const FindingKind& kind : kFindingKinds) {
    if (&GetKind(kind.cause) != &kind) return false;
  }
  return std::size(kFindingKinds) == static_cast<size_t>(Cause::kNotChecked) + 1;
}
static_assert(HasEachKindInPlace());

}  // namespace keyway::doctor
