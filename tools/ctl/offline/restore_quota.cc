// SPDX-License-Identifier: Apache-2.0
#include "offline/restore_quota.h"

#include <algorithm>
#include <cstdio>
#include <string>
#include <string_view>

#include "absl/strings/str_cat.h"
#include "cli/etcd_names.h"
#include "doctor/format.h"
#include "host/common/member_summary.h"
#include "keyway/kernel.h"
#include "keyway/option.h"
#include "keyway/slice.hpp"

namespace keyway::ctl {
namespace {

// Returns the share of the store that remains after a compaction of all history, which a member runs at its first start.
double EstimateCompactedShare(RestoreRecords* records) {
  constexpr double kRecordOverheadBytes = 32;
  constexpr double kFragmentation = 2;  // A compaction leaves pages partly empty.
  LiveKeys keys;
  double all_bytes = 1;
  double live_bytes = 0;
  std::string error = records->Visit([&keys](const BackupRecord& record) { keys.Add(record); });
  error += records->Visit([&](const BackupRecord& record) {
    const double bytes = static_cast<double>(record.value.size()) + kRecordOverheadBytes;
    all_bytes += bytes;
    if (keys.IsCurrent(record)) live_bytes += bytes;
  });
  return error.empty() ? std::min(kFragmentation * live_bytes / all_bytes, 1.0) : 1.0;
}

}  // namespace

RestoreQuota::RestoreQuota(const RestoreFlags& flags, const base_config::BaseConfig& base,
                           const BackupState& state, const PrefixCopy* maybe_copy)
    : flags_(flags) {
  const auto take = [this](std::string_view text, Source source) {
    int64_t bytes = 0;
    if (kw_parse_bytes(Slice(text), &bytes) == 0) return;
    quota_bytes_ = static_cast<uint64_t>(bytes);
    source_ = source;
  };
  if (flags.config_file.empty()) {
    const base_config::Section* const limits = base.Find("limits");
    if (limits != nullptr) take(limits->GetText("quota_bytes"), Source::kFile);
  } else if (const auto member = ReadMemberSummary(flags.config_file, flags.data_directory); member.ok()) {
    quota_bytes_ = member->quota_bytes;
    source_ = Source::kFile;
  }
  VisitRestoredRules(state, maybe_copy,
                     [&take](uint32_t kind, std::string_view name, std::string_view value) {
                       if (kind == KW_RULE_SETTING && name == "limits.quota_bytes")
                         take(value, Source::kSetting);
                     });
}

absl::Status RestoreQuota::CheckStore(uint64_t store_bytes, RestoreRecords* records) const {
  if (quota_bytes_ == 0 || store_bytes < quota_bytes_) return absl::OkStatus();
  const double share = flags_.marks_compacted ? EstimateCompactedShare(records) : 1;
  if (static_cast<double>(store_bytes) * share < static_cast<double>(quota_bytes_)) return absl::OkStatus();
  const std::string excess = DescribeExcess(store_bytes);
  if (source_ != Source::kDefault && !flags_.skips_quota && !RunsAsEtcdTool()) {
    return absl::ResourceExhaustedError(
        absl::StrCat(excess, ". Nothing was changed. To restore the data as it is, add --skip-quota-check"));
  }
  std::fprintf(stderr, "Warning: %s.\n", excess.c_str());
  return absl::OkStatus();
}

void RestoreQuota::WarnOfLargeRecords(const BackupState& state, const PrefixCopy* maybe_copy) const {
  uint64_t bytes = maybe_copy != nullptr ? maybe_copy->record_bytes : state.CountFileBytes();
  if (quota_bytes_ == 0 || bytes < quota_bytes_) return;
  if (maybe_copy == nullptr) {
    bytes = 0;
    const auto count = [&](const BackupRecord& record) {
      if (!flags_.marks_compacted || state.IsCurrent(record)) bytes += record.value.size();
    };
    state.ReadRecords(0, state.revision(), count).IgnoreError();  // The real restore reports a failed read.
  }
  if (bytes < quota_bytes_) return;
  std::fprintf(stderr, "Warning: unless the engine compresses it, %s.\n", DescribeExcess(bytes).c_str());
}

std::string RestoreQuota::DescribeExcess(uint64_t bytes) const {
  const uint64_t wanted_mib = (bytes >> 19) + 1;  // This is twice the size.
  const std::string excess =
      absl::StrCat("the restored data takes ", doctor::ByteSize(bytes), ", and the quota is ",
                   doctor::ByteSize(quota_bytes_), ", so the cluster would refuse writes with NOSPACE. ");
  if (source_ == Source::kSetting) {
    return absl::StrCat(excess,
                        "The backup has this quota as a cluster setting, which overrides the file. After ",
                        "the start, run `keywayctl settings set limits.quota_bytes ", wanted_mib,
                        "MiB` and `keywayctl alarm disarm`");
  }
  return absl::StrCat(excess, source_ == Source::kDefault ? "That quota is the default. " : "",
                      "Give every member [limits] quota_bytes = \"", wanted_mib,
                      "MiB\", or --quota-backend-bytes=", wanted_mib << 20, " with etcd's flags");
}

}  // namespace keyway::ctl
