// SPDX-License-Identifier: Apache-2.0
#include "restore/preflight.h"

#include <algorithm>
#include <format>
#include <optional>
#include <string>

#include "doctor/rules.h"
#include "keyway/kernel.h"
#include "keyway/option.h"
#include "keyway/slice.hpp"
#include "output/output.h"
#include "output/quoting.h"

namespace keyway::ctl {
namespace {

constexpr uint64_t kStoredKeyOverheadBytes = 64;
constexpr std::string_view kQuotaOption = "limits.quota_bytes";

std::string AdviseOnRequestLimit(uint64_t bytes, uint64_t bytes_max) {
  return std::format(
      " {}, and limits.request_bytes_max is {}. Run `keywayctl settings set limits.request_bytes_max {}MiB` "
      "first",
      ByteSize(bytes), ByteSize(bytes_max), (bytes >> 20) + 1);
}

// Sets `written_bytes` to the growth of each store.
Fault CheckRequestSizes(const Preflight& preflight, uint64_t* written_bytes) {
  const uint64_t bytes_max = preflight.request_bytes_max;
  if (const uint64_t bytes = restore::Encode(preflight.target).size(); bytes > bytes_max)
    return {kError, "the backup's users, roles and settings take" + AdviseOnRequestLimit(bytes, bytes_max)};
  return preflight.plan.changes.ForEach([&](const KeyChange& change) -> Fault {
    if (change.head.kind >= KeyChange::kSkip) return {};
    const uint64_t bytes = change.key.size() + change.head.value_bytes;
    *written_bytes += bytes + kStoredKeyOverheadBytes;
    if (bytes <= bytes_max) return {};
    return {kError, "the key " + QuoteForTerminal(change.key.substr(0, 200)) + " takes" +
                        AdviseOnRequestLimit(bytes, bytes_max)};
  });
}

// The store keeps the replaced keys until the end, and the log and the engine's own files take about as much again.
Fault CheckDisks(const MemberView& member, uint64_t written_bytes) {
  constexpr uint64_t kLogBytesMax = uint64_t{1} << 30;
  for (const auto& [section, needed] :
       {std::pair("storage", 2 * written_bytes), std::pair("log", std::min(written_bytes, kLogBytesMax))}) {
    const std::optional<double> free = member.metrics.Sum("keyway_disk_free_bytes", {"section", section});
    if (!free.has_value() || *free >= static_cast<double>(needed)) continue;
    return {
        kError,
        std::format("{} has {} free on the disk of [{}], and the restore needs {}. Free or add space there",
                    member.name(), ByteSize(static_cast<uint64_t>(*free)), section, ByteSize(needed))};
  }
  return {};
}

std::optional<uint64_t> ParseQuotaBytes(const std::string& text) {
  int64_t bytes = 0;
  if (kw_parse_bytes(Slice(text), &bytes) == 0) return std::nullopt;
  return static_cast<uint64_t>(bytes);
}

// The backup's settings replace the cluster's, so without one the member's file counts.
Fault CheckRestoredQuota(const Preflight& preflight, const MemberView& member) {
  std::optional<uint64_t> setting;
  for (const restore::Rule& rule : preflight.target.rules) {
    if (rule.kind == KW_RULE_SETTING && rule.name == kQuotaOption) setting = ParseQuotaBytes(rule.value);
  }
  auto quota = static_cast<uint64_t>(member.status.dbsizequota());
  for (const keywaypb::PluginOption& option : member.node_options) {
    if (option.key() == kQuotaOption && option.values_size() == 1)
      quota = ParseQuotaBytes(option.values(0)).value_or(quota);
  }
  quota = setting.value_or(quota);
  const RewindPlan& plan = preflight.plan;
  auto bytes = static_cast<double>(plan.earlier_bytes + (plan.earlier_keys * kStoredKeyOverheadBytes));
  // A store with a fair sample of the data shows how well the engine compresses it.
  if (plan.current_bytes > plan.earlier_bytes / 10)
    bytes *= std::min(
        1.0, static_cast<double>(member.status.dbsizeinuse()) / static_cast<double>(plan.current_bytes));
  if (quota == 0 || bytes < static_cast<double>(quota)) return {};
  return {kError,
          std::format("the restored data takes {}, and the quota of {} will be {}, so the cluster would "
                      "refuse writes with "
                      "NOSPACE. {}",
                      ByteSize(static_cast<uint64_t>(bytes)), member.name(), ByteSize(quota),
                      setting.has_value()
                          ? "The backup has this quota as a cluster setting. Add --skip-quota-check, and "
                            "raise limits.quota_bytes with `keywayctl settings set` afterwards"
                          : "Raise [limits] quota_bytes in every member's file and reload it, or add "
                            "--skip-quota-check")};
}

}  // namespace

Fault CheckBeforeRestore(const Preflight& preflight) {
  uint64_t written_bytes = 0;
  Fault fault = CheckRequestSizes(preflight, &written_bytes);
  for (const MemberView& member : preflight.survey.members) {
    if (fault.code != kOk || !member.answers()) continue;
    if (std::ranges::any_of(member.status.errors(),
                            [](const std::string& error) { return doctor::IsAlarm(error, "CORRUPT"); }))
      return {kError,
              member.name() + " reports the alarm CORRUPT. End it first, as `keywayctl doctor` describes"};
    fault = CheckDisks(member, written_bytes);
    if (fault.code == kOk && !preflight.skips_quota && !member.member.islearner())
      fault = CheckRestoredQuota(preflight, member);
  }
  return fault;
}

}  // namespace keyway::ctl
