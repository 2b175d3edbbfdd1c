// SPDX-License-Identifier: Apache-2.0
#include "restore/undo.h"

#include <algorithm>
#include <chrono>
#include <filesystem>
#include <format>

#include "absl/strings/str_join.h"
#include "backup/read/remote_backup.h"
#include "commands.h"
#include "output/quoting.h"
#include "restore/backup_source.h"
#include "rewind/preview.h"
#include "site/sites.h"

namespace keyway::ctl {
namespace {

constexpr char kSkipUndoAdvice[] =
    "Choose another file with --undo-file, or give up the current data with --undo-file=none";

bool HasUploaded(const keywaypb::MemberReport& report, const RestoreStatus& status) {
  const auto reaches = [&figures = report.figures()](const char* name, double value) {
    return figures.contains(name) && figures.at(name) >= value;
  };
  return reaches("backup_saved_revision", static_cast<double>(status.revision)) &&
         reaches("backup_saved_index", static_cast<double>(status.applied_index));
}

}  // namespace

bool UndoBackup::AwaitUpload(const Survey& survey, const RestoreStatus& status) {
  constexpr std::chrono::milliseconds kPause{50};
  const Deadline deadline = client_->Timeout();
  do {
    keywaypb::InspectClusterResponse cluster;
    if (client_->Call(kInspectSites, keywaypb::InspectClusterRequest(), &cluster) != kOk) continue;
    for (const keywaypb::MemberReport& report : cluster.members()) {
      // Each member may have its own destination, and the leader may have changed.
      const auto uploader = std::ranges::find_if(survey.members, [&report](const MemberView& one) {
        return one.member.id() == report.member().id();
      });
      if (!HasUploaded(report, status) || uploader == survey.members.end() ||
          uploader->OptionValues("backup", "to").empty())
        continue;
      destination_ = uploader->OptionValues("backup", "to").front();
      s3_endpoint_ = absl::StrJoin(uploader->OptionValues("backup", "s3_endpoint"), "");
      return true;
    }
  } while (std::chrono::steady_clock::now() < deadline &&
           client_->SleepUntil(std::chrono::steady_clock::now() + kPause) == kOk);
  return false;
}

Fault UndoBackup::SaveFile(const std::string& file, const std::string& base) {
  Context context = client_->context();
  context.is_restore = false;
  SayLine(context, "Saving the current state to " + QuoteForTerminal(file) + ".");
  if (SaveCurrentSnapshot(context, file, base, flags_.allows_clear_text) == kOk) return {};
  return {kError, std::string("the current state could not be saved. ") + kSkipUndoAdvice};
}

Fault UndoBackup::Prepare(const Survey& survey, const RestoreStatus& status) {
  // A cluster that waits has never taken a write.
  if (flags_.file == "none" || status.testimony.has_value()) return {};
  const auto is_uploader = [](const MemberView& one) { return one.Count("keyway_backup_uploader") > 0; };
  if (flags_.file.empty() && std::ranges::any_of(survey.members, is_uploader) && AwaitUpload(survey, status))
    return {};
  // It may be the source, or the only copy of the state before an earlier restore.
  if (std::error_code unused; ParseS3Url(flags_.file) || std::filesystem::exists(flags_.file, unused))
    return {kError, "--undo-file must name a local file that does not exist yet"};
  file_ = flags_.file.empty() ? std::format("keyway-before-restore-{}-{}.db",
                                            HexId(GetHistoryId(status.history)), status.revision)
                              : flags_.file;
  file_revision_ = status.revision;
  // An empty cluster is saved only if it takes a write before it is frozen.
  if (status.revision == 1 && flags_.file.empty()) return {};
  command_ = "keywayctl restore " + QuoteSource(file_);
  return SaveFile(file_, "");
}

Fault UndoBackup::Complete(const Survey& survey, const RestoreStatus& frozen) {
  if (!destination_.empty()) {
    if (!AwaitUpload(survey, frozen)) {
      return {kError,
              "the continuous backup has not received the last writes. To save them to a file instead, add "
              "--undo-file FILE"};
    }
    // The revision makes the command refuse a copy of the folder that ends early.
    command_ = std::format("keywayctl restore {} --history {} --revision {}", QuoteSource(destination_),
                           HexId(GetHistoryId(frozen.history)), frozen.revision);
    if (ParseS3Url(destination_) && !s3_endpoint_.empty())
      command_ += " --s3-endpoint " + QuoteForShell(s3_endpoint_);
    return {};
  }
  if (file_.empty() || frozen.revision == file_revision_) return {};
  if (!command_.empty()) {
    const std::string increment = std::format("{}.{}.inc", file_, frozen.revision);
    command_ += " " + QuoteSource(increment);
    return SaveFile(increment, file_);
  }
  command_ = "keywayctl restore " + QuoteSource(file_);
  return SaveFile(file_, "");
}

}  // namespace keyway::ctl
