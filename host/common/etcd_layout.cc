// SPDX-License-Identifier: Apache-2.0
#include "host/common/etcd_layout.h"

#include <unistd.h>

#include <algorithm>
#include <format>
#include <fstream>

#include "host/common/file_status.h"
#include "keyway/files.hpp"
#include "layout/disk_files.h"
#include "status/propagate.h"

namespace keyway {
namespace {

namespace fs = std::filesystem;

// Release 0.8 needs these, so each has a link.
constexpr const char* kLinkedNames[] = {
    "storage",        "log",           "initial-cluster.yaml", "cluster-token",
    "members-of-dns", "adoption.json", "last-places",          "revision-times"};
constexpr const char* kUnlinkedNames[] = {"has-data", "empty-node",     "restoring",     "set-aside",
                                          "adopting", "auto-restoring", "auto-restored", "auto-installed"};
constexpr size_t kMovedFileBytesMax = 16U << 20;

bool IsOutsideMember(const fs::path& entry) {
  std::error_code ignored;
  return fs::exists(fs::symlink_status(entry, ignored)) && !IsLinkIntoMember(entry);
}

bool HasSameContents(const fs::path& one, const fs::path& other) {
  std::error_code code, other_code;
  if (!fs::is_directory(one, code)) {
    std::ifstream first(one, std::ios::binary), second(other, std::ios::binary);
    using Bytes = std::istreambuf_iterator<char>;
    return first && second && std::equal(Bytes(first), Bytes(), Bytes(second), Bytes());
  }
  const std::vector<fs::path> entries = layout::ListEntries(one, "", &code);
  return layout::ListEntries(other, "", &other_code).size() == entries.size() && !code && !other_code &&
         std::ranges::all_of(entries, [&](const fs::path& entry) {
           return HasSameContents(entry, other / entry.filename());
         });
}

absl::Status MoveOneIntoMember(const fs::path& outer, const fs::path& inner) {
  std::error_code code;
  const bool is_link = fs::is_symlink(outer, code);
  if (fs::is_symlink(inner, code) && fs::equivalent(outer, inner, code)) return absl::OkStatus();
  if (!is_link && ::rmdir(outer.c_str()) == 0) return absl::OkStatus();
  if (!layout::ListEntries(inner).empty()) {
    // A copy of the data directory by `scp -r` has followed the link.
    if (!is_link && !fs::equivalent(outer, inner, code) && HasSameContents(outer, inner))
      return DeleteEntry(outer);
    return absl::FailedPreconditionError(std::format(
        "both {} and {} hold data, and either may be newer. Move the one that you do not want elsewhere",
        outer.string(), inner.string()));
  }
  // An operator's link may be relative, so it stays where it is.
  const int number = is_link ? EXDEV : ::rename(outer.c_str(), inner.c_str()) == 0 ? 0 : errno;
  // After a power loss, a file can have both names. rename() then succeeds, and removes neither.
  if (number == 0)
    return MakeFileStatus(::unlink(outer.c_str()) == 0 || errno == ENOENT ? 0 : errno, "move", outer);
  absl::Status moved = MakeFileStatus(number, "move", outer);
  if (number != EXDEV && number != EBUSY) return moved;
  if (outer.filename() == "storage" || outer.filename() == "log") {
    ::rmdir(inner.c_str());
    const fs::path target = fs::relative(outer.parent_path(), inner.parent_path(), code) / outer.filename();
    return MakeFileStatus(::symlink(target.c_str(), inner.c_str()) == 0 ? 0 : errno, "create", inner);
  }
  std::string text;
  KW_RETURN_IF_ERROR(CheckNoForeignLinks(outer));
  if (!fs::is_regular_file(outer, code) || !ReadNamedFile(outer, kMovedFileBytesMax, &text).empty())
    return moved;
  KW_RETURN_IF_ERROR(WriteEntry(inner, text));
  return DeleteEntry(outer);
}

}  // namespace

bool IsLinkIntoMember(const fs::path& entry) {
  std::error_code ignored;
  return fs::read_symlink(entry, ignored) == "member" / entry.filename();
}

bool HasEtcdLayout(const std::string& data_dir) {
  const auto is_linked = [&](const char* name) { return IsLinkIntoMember(fs::path(data_dir) / name); };
  return ::access((data_dir + kEtcdLayoutMark).c_str(), F_OK) == 0 ||
         std::ranges::any_of(kLinkedNames, is_linked);
}

std::string FindMemberDirectory(const std::string& data_dir, bool prefers_etcd_layout) {
  const auto is_outside = [&](const char* name) { return IsOutsideMember(fs::path(data_dir) / name); };
  const bool is_chosen = prefers_etcd_layout && std::ranges::none_of(kLinkedNames, is_outside) &&
                         std::ranges::none_of(kUnlinkedNames, is_outside);
  if (data_dir.empty() || (!is_chosen && !HasEtcdLayout(data_dir))) return data_dir;
  return fs::path(data_dir) / "member";
}

absl::Status MarkEtcdLayout(const std::string& data_dir, std::vector<fs::path>* created) {
  const std::string mark = data_dir + kEtcdLayoutMark;
  KW_RETURN_IF_ERROR(CheckNoForeignLinks(mark));
  KW_ASSIGN_OR_RETURN(const bool is_marked, IsEntryPresent(mark));
  if (is_marked) return absl::OkStatus();
  KW_RETURN_IF_ERROR(CreateSyncedDirectories(data_dir + "/member", created));
  const auto create = [&](const std::string& file) {
    created->emplace_back(file);
    return WriteEntry(file, "This directory holds a member of Keyway. etcd cannot read it.\n");
  };
  KW_RETURN_IF_ERROR(create(mark));
  return ::access((data_dir + kOldStampFile).c_str(), F_OK) == 0 ? absl::OkStatus()
                                                                 : create(data_dir + kOldStampFile);
}

absl::Status MoveIntoMember(const std::string& data_dir) {
  const fs::path outside = data_dir, member = outside / "member";
  if (::access((data_dir + kEtcdLayoutMark).c_str(), F_OK) != 0) return absl::OkStatus();
  std::vector<const char*> names(std::begin(kLinkedNames), std::end(kLinkedNames));
  names.append_range(kUnlinkedNames);
  std::erase_if(names, [&](const char* name) { return !IsOutsideMember(outside / name); });
  if (names.empty()) return absl::OkStatus();
  KW_RETURN_IF_ERROR(CheckNoForeignLinks(member));
  for (const char* name : names) KW_RETURN_IF_ERROR(MoveOneIntoMember(outside / name, member / name));
  KW_RETURN_IF_ERROR(SyncEntry(member));
  UpdateLinksIntoMember(data_dir);
  return SyncEntry(outside);
}

void RemoveLinksIntoMember(const std::string& data_dir) {
  for (const char* name : kLinkedNames) {
    if (const fs::path link = fs::path(data_dir) / name; IsLinkIntoMember(link)) ::unlink(link.c_str());
  }
}

void UpdateLinksIntoMember(const std::string& data_dir) {
  bool has_changed = false;
  for (const char* name : kLinkedNames) {
    const fs::path link = fs::path(data_dir) / name, target = fs::path("member") / name;
    const bool is_needed = ::access((data_dir / target).c_str(), F_OK) == 0;
    if (is_needed != IsLinkIntoMember(link))
      has_changed |= (is_needed ? ::symlink(target.c_str(), link.c_str()) : ::unlink(link.c_str())) == 0;
  }
  if (has_changed) SyncEntry(data_dir).IgnoreError();
}

}  // namespace keyway
