// SPDX-License-Identifier: Apache-2.0
#include "host/data/export.h"

#include <fcntl.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <span>

#include "host/common/file_status.h"
#include "host/data/recover.h"
#include "keyway/etcd_file.hpp"
#include "layout/disk_files.h"
#include "status/propagate.h"

namespace keyway {
namespace {

namespace fs = std::filesystem;

constexpr off_t kCopyStepBytes = 8 << 20;

using VisitEntry = std::function<absl::Status(const fs::directory_entry&)>;

// It leaves out the lock file, and data that was set aside.
absl::Status VisitEntriesToCopy(const fs::path& directory, const VisitEntry& visit) {
  std::error_code code;
  for (fs::recursive_directory_iterator at(directory, code), end; !code && at != end; at.increment(code)) {
    if (at.depth() == 0 && IsSetAsideName(at->path().filename().string())) {
      at.disable_recursion_pending();
    } else if (at->path().filename() != entry_names::kLock) {
      KW_RETURN_IF_ERROR(visit(*at));
    }
  }
  return MakeFileStatus(code.value(), "list", directory);
}

// It skips holes, because the log's segments and a store are made larger than what they hold.
absl::Status CopySparseFile(const fs::path& from, const fs::path& to, protocol::Progress* progress,
                            protocol::Channel* channel) {
  const layout::OpenFile in(from, O_RDONLY);
  const off_t size = in.get() < 0 ? -1 : ::lseek(in.get(), 0, SEEK_END);
  if (size < 0) return MakeFileStatus(errno, "read", from);
  const layout::OpenFile out(to, O_WRONLY | O_CREAT | O_EXCL);
  if (out.get() < 0 || ::ftruncate(out.get(), size) != 0) return MakeFileStatus(errno, "write", to);
  for (off_t at = ::lseek(in.get(), 0, SEEK_DATA); at >= 0; at = ::lseek(in.get(), at, SEEK_DATA)) {
    const off_t hole = ::lseek(in.get(), at, SEEK_HOLE);
    if (hole < 0 || ::lseek(out.get(), at, SEEK_SET) < 0) return MakeFileStatus(errno, "copy", from);
    while (at < hole) {
      const ssize_t count = ::sendfile(out.get(), in.get(), &at, static_cast<size_t>(std::min(hole - at, kCopyStepBytes)));
      if (count <= 0) return MakeFileStatus(count < 0 ? errno : EIO, "copy", from.string() + " to " + to.string());
      // The engine syncs the copy later, and must not find gigabytes of dirty pages then.
      ::sync_file_range(out.get(), at - count, count, SYNC_FILE_RANGE_WRITE);
      progress->done += static_cast<uint64_t>(count);
      channel->Report(*progress);
    }
  }
  return MakeFileStatus(errno == ENXIO ? 0 : errno, "read", from);  // ENXIO means that no data follows.
}

// Returns the places of the copies.
absl::StatusOr<std::vector<PluginDirectory>> CopyMemberFiles(std::vector<PluginDirectory> directories,
                                                             const fs::path& scratch, protocol::Channel* channel) {
  protocol::Progress progress = {.phase = "copying"};
  for (const PluginDirectory& directory : directories) {
    KW_RETURN_IF_ERROR(VisitEntriesToCopy(directory.path, [&](const fs::directory_entry& entry) {
      if (struct stat status = {}; ::stat(entry.path().c_str(), &status) == 0 && S_ISREG(status.st_mode))
        progress.total += static_cast<uint64_t>(std::min<off_t>(status.st_size, status.st_blocks * 512));
      return absl::OkStatus();
    }));
  }
  // This must fail once keywayctl has deleted the parent.
  const auto create = [](const fs::path& path) {
    return MakeFileStatus(::mkdir(path.c_str(), 0700) == 0 ? 0 : errno, "create", path);
  };
  for (PluginDirectory& directory : directories) {
    const fs::path from = std::exchange(directory.path, scratch / directory.kind);
    KW_RETURN_IF_ERROR(create(directory.path));
    KW_RETURN_IF_ERROR(VisitEntriesToCopy(from, [&](const fs::directory_entry& entry) {
      const fs::path to = directory.path / entry.path().lexically_relative(from);
      std::error_code ignored;
      return entry.is_directory(ignored) ? create(to) : CopySparseFile(entry.path(), to, &progress, channel);
    }));
  }
  return directories;
}

// Adds the store to `file`, and calls `after_chunk` in between.
absl::StatusOr<bbolt::Layout> EncodeStore(const core::CoreConfig& config, const core::CoreDeps& deps,
                                          const std::string& etcd_version, EtcdFile* file,
                                          const std::function<void(const kw_snapshot&)>& after_chunk) {
  bbolt::Layout layout;
  const auto add_chunk = [&](const kw_reply& reply) {
    const kw_snapshot& chunk = *reply.snapshot;
    file->AddAllButRecords(reply);
    for (const kw_snapshot_record& record : std::span(chunk.records, chunk.record_count)) file->Add(record);
    if (chunk.is_last != 0) layout = file->Finish(chunk, etcd_version);
    after_chunk(chunk);
  };
  if (std::string error; !core::ReadStore(config, deps, add_chunk, &error)) return absl::DataLossError(error);
  return layout;
}

// It reads the store twice, because etcd's file begins with the places of its parts.
absl::Status SendEtcdFile(const OfflineWork& work, const std::string& etcd_version, const core::CoreDeps& deps,
                          const core::RecoveryPlan& plan) {
  protocol::ExportedFile head;
  protocol::Progress progress = {.phase = "measuring", .total = plan.revisions, .counts_revisions = true};
  int64_t last_revision = 0;
  const auto note_chunk = [&](const kw_snapshot& chunk) {
    for (const kw_rule& rule : std::span(chunk.rules, chunk.rule_count)) {
      if (rule.kind == KW_RULE_CLOSED_PREFIX) head.closed_prefixes.emplace_back(View(rule.name), View(rule.value));
    }
    for (const kw_snapshot_record& record : std::span(chunk.records, chunk.record_count))
      progress.done += std::exchange(last_revision, record.revision) != record.revision ? 1 : 0;
    work.channel->Report(progress);
  };
  EtcdFile measured;
  KW_ASSIGN_OR_RETURN(const auto layout, EncodeStore(work.core, deps, etcd_version, &measured, note_chunk));
  head.bytes = layout.bytes();
  work.channel->Send(head);

  EtcdFile file(layout);
  const auto send_output = [&](const kw_snapshot& /*chunk*/) {
    if (!file.output().empty()) work.channel->Send(protocol::FileBytes{file.output()});
    file.output().clear();
  };
  KW_ASSIGN_OR_RETURN(const auto again, EncodeStore(work.core, deps, etcd_version, &file, send_output));
  if (again != layout)
    return absl::DataLossError("the member's data changed between two reads. Check the disk, and run the command again");
  work.channel->Send(protocol::FileBytes{});
  return absl::OkStatus();
}

}  // namespace

absl::Status ExportMember(const OfflineWork& work, const protocol::Export& request) {
  const std::vector<PluginDirectory>& directories = work.directory->paths().directories;
  if (directories.size() != 2)
    return absl::FailedPreconditionError("the [storage] or [log] plugin has no option `dir`, so its files cannot be copied");
  KW_RETURN_IF_ERROR(ConfirmOpenedData(work));
  KW_ASSIGN_OR_RETURN(const auto places, CopyMemberFiles(directories, request.scratch_directory, work.channel));
  work.directory->Close();  // The member may start again.
  work.channel->Report({.phase = "opening the copy"});
  return RecoverCopy(work, places, std::bind_front(&SendEtcdFile, std::cref(work), request.etcd_version));
}

}  // namespace keyway
