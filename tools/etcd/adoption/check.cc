// SPDX-License-Identifier: Apache-2.0
#include "adoption/check.h"

#include <unistd.h>

#include <cmath>
#include <cstdio>
#include <optional>

#include "absl/strings/str_cat.h"
#include "adoption/adoption.h"
#include "adoption/member_flags.h"
#include "adoption/obstacles.h"
#include "adoption/peer_certificates.h"
#include "adoption/running_members.h"
#include "base_file.h"
#include "layout/disk_files.h"
#include "process/scratch_file.h"

namespace keyway::etcd_flags {
namespace {

// A read can meet a page or a WAL file that the running etcd is just replacing.
constexpr int kReadAttempts = 5;

// The rates follow the benchmark in docs/reference/benchmarks.md.
constexpr double kFixedSeconds = 4, kImportBytesPerSecond = 150e6, kTransferBytesPerSecond = 180e6;
constexpr double kSecondsPerRecord = 1.5e-6, kGigabitBytesPerSecond = 115e6;

std::string DescribeDowntime(const StoreEstimate& store, const ImportedData& data, size_t member_count) {
  const auto bytes = static_cast<double>(data.store_bytes), receivers = static_cast<double>(member_count - 1);
  const double record_s = static_cast<double>(store.records) * kSecondsPerRecord;
  const double local_s =
      kFixedSeconds + (bytes / kImportBytesPerSecond) + (member_count == 1 ? record_s : 2 * record_s);
  const auto format = [](double seconds) { return absl::StrCat(std::llround(seconds), " s"); };
  std::string text =
      "about " + format(local_s + (receivers * bytes / kTransferBytesPerSecond)) + " with SSDs";
  const double slow_s = local_s + (receivers * static_cast<double>(store.bytes) / kGigabitBytesPerSecond);
  if (slow_s > local_s + (receivers * bytes / kTransferBytesPerSecond) + 1)
    absl::StrAppend(&text, ", or ", format(slow_s), " on a network of 1 Gbit/s");
  return text + ". etcd's own stop adds up to 21 s if clients have open watches";
}

absl::StatusOr<MemberSummary> SummarizePlan(const Plan& plan) {
  const int file = process::CreateScratchFile("keyway.toml");
  if (file < 0) return absl::ErrnoToStatus(errno, "cannot create a temporary file for the configuration");
  layout::WriteAll(file, plan.toml);
  absl::StatusOr<MemberSummary> member = ReadMemberSummary(process::FormatDescriptorPath(file));
  ::close(file);
  return member;
}

// Returns the expected downtime, or an empty text if the configuration is unusable.
std::string CheckMember(const Settings& settings, const Outside& outside, const AdoptionFiles& files,
                        const EtcdCopy& copy, const ReviewPlan& review, CheckResults* results) {
  results->warnings = copy.warnings();
  results->Add(CheckFlags(settings, copy, &results->warnings));
  results->Add(CheckNotEncrypting(outside.base));
  results->Add(files.CheckLeftovers());
  if (const absl::Status sizes = copy.CheckItemSizes(); absl::IsUnavailable(sizes)) {
    results->unchecked.push_back(absl::StrCat("the sizes of the values, because the database is unreadable (",
                                              sizes.message(), "). The adoption checks them in any case"));
  } else {
    results->Add(sizes);
  }
  Plan plan;
  Settings planned = settings;
  const Failure failure = PlanAttempt(outside, copy.report(), files.GetAttemptDir(0), &planned, &plan);
  std::ranges::copy(planned.warnings, std::back_inserter(results->warnings));
  const absl::StatusOr<MemberSummary> member =
      failure.exit_code == 0 ? SummarizePlan(plan) : absl::InvalidArgumentError(failure.text);
  results->Add(member.status());
  if (!member.ok()) return "";
  if (!plan.certificates.empty()) {
    results->unchecked.emplace_back(
        "the plugins' options, because they name certificates that only a start generates");
  } else if (const std::string faults = review(plan, &results->warnings); !faults.empty()) {
    results->obstacles.push_back(faults);
  }
  const StoreEstimate store = copy.EstimateStore();
  const ImportedData data = EstimateImport(store, *member);
  std::printf("etcd's database has %s. Keyway's store will take %s %s.\n",
              FormatMegabytes(copy.database_bytes()).c_str(), IsEstimateClose(*member) ? "about" : "up to",
              FormatMegabytes(data.store_bytes).c_str());
  const uint64_t growth_bytes = EstimateGrowth(store, copy.database_bytes(), *member);
  results->Add(CheckQuota(settings, data, growth_bytes, *member, &results->warnings));
  results->Add(CheckSpace(data, SpaceUse::kImport, files));  // Any voter may become the source.
  return DescribeDowntime(store, data, copy.report().members.size());
}

int PrintResults(const CheckResults& results, const std::string& downtime) {
  for (const std::string& text : results.obstacles) std::printf("Obstacle: %s.\n", text.c_str());
  for (const std::string& text : results.warnings) std::printf("Warning: %s.\n", text.c_str());
  for (const std::string& text : results.unchecked) std::printf("Not checked: %s.\n", text.c_str());
  if (!downtime.empty()) std::printf("Expected downtime: %s.\n", downtime.c_str());
  if (!results.obstacles.empty()) {
    std::puts("This member cannot be adopted yet.");
    return 1;
  }
  std::printf("No obstacle was found%s. Run this check on every member.\n",
              results.unchecked.empty() ? "" : ", but not everything could be checked");
  return 0;
}

}  // namespace

int CheckAdoption(const Settings& settings, const Outside& outside, const DataDir& data_dir,
                  const ReviewPlan& review) {
  const AdoptionFiles files(DataDirOf(settings), settings.Value("wal-dir"),
                            StoreDirOf(settings, outside.base));
  CheckResults results;
  if (!data_dir.HoldsEtcdData()) {
    results.obstacles.push_back(
        files.data_dir() +
        " holds no data of etcd, or this user cannot read it. Give the flags and ETCD_ variables "
        "with which etcd runs, and run the check as etcd's user");
    return PrintResults(results, "");
  }
  if (data_dir.history().is_initialized) results.obstacles.emplace_back(kHoldsBothText);
  EtcdCopy::Options options = MakeCopyOptions(settings, files);
  options.locks = false;
  std::optional<EtcdCopy> copy;
  absl::Status status = copy.emplace().Open(options);
  for (int attempt = 1; attempt < kReadAttempts && !status.ok(); ++attempt)
    status = copy.emplace().Open(options);
  results.Add(status);
  if (!status.ok()) return PrintResults(results, "");
  const std::string downtime = CheckMember(settings, outside, files, *copy, review, &results);
  results.Add(CheckPeerCertificates(settings, copy->report()));
  CheckRunningMembers(settings, copy->report(), &results);
  return PrintResults(results, downtime);
}

}  // namespace keyway::etcd_flags
