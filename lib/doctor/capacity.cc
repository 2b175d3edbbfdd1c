// SPDX-License-Identifier: Apache-2.0
//
// The rules for the store's quota, the quotas of prefixes, disks and memory.
#include <algorithm>
#include <cmath>
#include <map>
#include <set>
#include <string>
#include <utility>

#include "doctor/rules.h"

namespace keyway::doctor {
namespace {

constexpr double kQuotaShareMax = 0.8;
// A tenth of a large disk is still plenty, so both limits must be reached.
constexpr double kFreeShareMin = 0.1, kFreeBytesMin = 10e9;
constexpr double kQuotaRefusalsMin = 5;
constexpr double kFsyncSecondsMax = 0.05;

std::string ShowBytes(double bytes) { return ByteSize(static_cast<uint64_t>(bytes)); }

// All members hold the same data, so the fullest one stands for the cluster.
void CheckStore(const Survey& survey, Diagnosis* diagnosis) {
  double share = 0, quota = 0;
  bool has_alarm = false, has_corrupt_alarm = false;
  for (const MemberView& member : survey.members) {
    for (const std::string& error : member.status.errors()) {
      has_alarm = has_alarm || IsAlarm(error, "NOSPACE");
      has_corrupt_alarm = has_corrupt_alarm || IsAlarm(error, "CORRUPT");
    }
    const auto own_quota = static_cast<double>(member.status.dbsizequota());
    const double own_share = own_quota > 0 ? static_cast<double>(member.status.dbsizeinuse()) / own_quota : 0;
    if (own_share > share) quota = own_quota;
    share = std::max(share, own_share);
  }
  const std::string usage =
      "uses " + std::to_string(static_cast<int64_t>(share * 100)) + " % of its quota of " + ShowBytes(quota);
  if (has_alarm) {
    // The command clears all alarms, including a migration's fence and the alarm of a damaged member.
    const std::string last_step = has_corrupt_alarm
                                      ? "Clear no alarm before the alarm CORRUPT is resolved"
                                      : "If the alarm then remains, run `keywayctl alarm disarm`";
    diagnosis->Add(
        Cause::kStoreFull, "cluster",
        "refuses writes because of the alarm NOSPACE" + (quota > 0 ? ", and " + usage : ""),
        "Raise the quota with `keywayctl settings set limits.quota_bytes SIZE`, or delete keys and compact. "
        "`keywayctl usage --by-prefix` shows whose history fills the store. If the use stays high after the "
        "compaction, run `keywayctl defrag --cluster`. " +
            last_step);
    diagnosis->Blame(Cause::kStoreFull, Promise::kRequests);
  } else if (share > kQuotaShareMax) {
    diagnosis->Add(
        Cause::kStoreNearQuota, "cluster", usage,
        "Find the largest prefixes with `keywayctl usage --by-prefix`. Delete keys and compact, or raise "
        "the quota with `keywayctl settings set limits.quota_bytes SIZE`");
  }
}

// The metric has no prefix while authentication is enabled.
void CheckPrefixQuotas(const Survey& survey, Diagnosis* diagnosis) {
  const std::string name = "keyway_prefix_quota_used_ratio";
  std::map<std::string, double> ratios;
  for (const MemberView& member : survey.members) {
    const auto add = [&](const std::string& prefix, const Label& label) {
      for (const double ratio : member.metrics.ListValues(name, label))
        ratios[prefix] = std::max(ratios[prefix], ratio);
    };
    for (const auto& [id, prefix] : survey.quota_prefixes) add(prefix, {"rule", id});
    if (!survey.quota_prefixes.empty()) continue;
    for (const std::string& prefix : member.metrics.ListLabels(name, "prefix"))
      add(prefix, {"prefix", prefix});
  }
  for (const auto& [prefix, ratio] : ratios) {
    if (ratio <= kQuotaShareMax) continue;
    diagnosis->Add(Cause::kPrefixNearQuota, "cluster",
                   "uses " + std::to_string(std::llround(ratio * 100)) + " % of the storage quota of " +
                       (prefix.empty() ? "a prefix" : prefix),
                   "See `keywayctl quota list`. Delete keys, or raise the limit with `keywayctl quota set`");
  }
}

// A quota refuses a large write, or a transaction of many keys, long before it is nearly used up.
void CheckQuotaRefusals(const Survey& survey, Diagnosis* diagnosis) {
  double refused = 0, most_refused = 0;
  std::string client;
  for (const MemberView& member : survey.members) {
    const double count = member.Count("keyway_recent_requests", {"outcome", "over_quota"});
    if (count > most_refused) client = member.FindSuspect("over_quota_client");
    most_refused = std::max(most_refused, count);
    refused += count;
  }
  if (refused < kQuotaRefusalsMin) return;
  for (const Cause cause : {Cause::kPrefixNearQuota, Cause::kStoreNearQuota, Cause::kStoreFull}) {
    if (diagnosis->Blame(cause, Promise::kRequests)) return;
  }
  diagnosis->Add(
      Cause::kRequestsRefused, "cluster",
      "refused " + std::to_string(std::llround(refused)) + " recent writes because of a storage quota" +
          (client.empty() ? "" : ", above all those of " + client),
      "See `keywayctl quota list`. Delete keys, or raise the limit with `keywayctl quota set`", client);
}

// A server that does not measure its recent fsyncs is judged by the mean since its start.
void CheckDiskSpeed(const MemberView& member, Diagnosis* diagnosis) {
  if (member.Count("keyway_scrub_stalled") > 0) {
    return diagnosis->Add(
        Cause::kDiskSlow, member.name(), "has a scrub that has read nothing for two minutes",
        "Check the disk of [storage] dir, and run `dmesg` on its machine. If the disk is healthy and no "
        "hash of the store is running, restart the member");
  }
  const std::optional<double> median_us = member.metrics.Sum("keyway_log_fsync_median_microseconds");
  double seconds = median_us.value_or(0) / 1e6;
  const std::string histogram = "etcd_disk_wal_fsync_duration_seconds";
  if (const double count = member.Count(histogram + "_count");
      !median_us.has_value() && count >= kFsyncCountMin)
    seconds = member.Count(histogram + "_sum") / count;
  if (seconds <= kFsyncSecondsMax) return;
  diagnosis->Add(Cause::kDiskSlow, member.name(),
                 "typically needs " + std::to_string(std::llround(seconds * 1e3)) + " ms to fsync its log",
                 "Move [log] dir to a faster or dedicated disk");
}

void CheckFreeSpace(const MemberView& member, Diagnosis* diagnosis) {
  double other_size = -1;
  for (const std::string section : {"storage", "log"}) {
    const Label label = {"section", section};
    const double free = member.Count("keyway_disk_free_bytes", label);
    const double size = member.Count("keyway_disk_size_bytes", label);
    if (size == 0 || free > kFreeBytesMin || free > size * kFreeShareMin) continue;
    if (size == std::exchange(other_size, size)) continue;  // Both sections use one disk.
    diagnosis->Add(
        Cause::kDiskNearlyFull, member.name(),
        "has " + ShowBytes(free) + " left of " + ShowBytes(size) + " on the disk of [" + section + "]",
        "Free disk space, because a node stops when its disk is full. See "
        "/usr/share/doc/keyway/operate/troubleshooting.md");
  }
}

// The estimate is generous, so that clients are ruled out only if they cannot be the cause.
std::string AdviseOnMemory(const MemberView& member, double used_bytes) {
  constexpr double kBytesPerStoredByte = 16, kBytesPerItem = 1 << 10, kBytesPerConnection = 256 << 10;
  const auto stored_bytes = static_cast<double>(member.status.dbsizeinuse());
  const double items =
      member.Count("etcd_debugging_mvcc_keys_total") + member.Count("etcd_debugging_mvcc_watcher_total");
  const double explained_bytes = stored_bytes * kBytesPerStoredByte + items * kBytesPerItem +
                                 member.Count("keyway_client_connections") * kBytesPerConnection;
  if (stored_bytes <= 0 || 2 * explained_bytes >= used_bytes) {
    return "Look for a client that leaks with `keywayctl top`. Delete unneeded keys and compact, or give the "
           "member more memory. See /usr/share/doc/keyway/operate/runaway-client.md";
  }
  // The shipped plugins have the version of their release.
  const auto shipped = std::ranges::find(member.plugins, "api-etcd", &keywaypb::PluginInfo::id);
  std::set<std::string> others;
  for (const keywaypb::PluginInfo& plugin : member.plugins) {
    if (shipped == member.plugins.end() || plugin.version() != shipped->version())
      others.insert(plugin.id() + " " + plugin.version());
  }
  return "Its " + ShowBytes(stored_bytes) +
         " of data, its watches and its connections do not explain this. " + "A plugin may leak memory" +
         (others.empty() ? "" : ", such as " + Joined(others, " or ")) +
         ". Restart the member, and watch keyway_memory_used_bytes. If that stays level, give the member "
         "more memory";
}

void CheckMemory(const MemberView& member, Diagnosis* diagnosis) {
  const double pressure = member.Count("keyway_memory_pressure");
  const double used = member.Count("keyway_memory_used_bytes");
  const double limit = member.Count("keyway_memory_limit_bytes");
  const double reserved = member.Count("keyway_memory_reserved_bytes");
  if (limit <= 0 || (pressure < 1 && used <= limit)) return;
  diagnosis->Add(Cause::kMemoryExhausted, member.name(),
                 std::string(used > limit ? "is above" : "is near") + " its memory limit: it uses " +
                     ShowBytes(used) + " of " + ShowBytes(limit) +
                     (reserved > 0 ? " and reserves " + ShowBytes(reserved) + " for deleting keys" : "") +
                     (pressure < 2 ? "" : ", and refuses the clients that add the most keys and leases"),
                 AdviseOnMemory(member, used));
}

}  // namespace

void CheckCapacity(const Survey& survey, Diagnosis* diagnosis) {
  CheckStore(survey, diagnosis);
  CheckPrefixQuotas(survey, diagnosis);
  CheckQuotaRefusals(survey, diagnosis);
  for (const MemberView& member : survey.members) {
    CheckDiskSpeed(member, diagnosis);
    CheckFreeSpace(member, diagnosis);
    CheckMemory(member, diagnosis);
  }
}

}  // namespace keyway::doctor
