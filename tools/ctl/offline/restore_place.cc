// SPDX-License-Identifier: Apache-2.0
#include "offline/restore_place.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <cstring>
#include <map>
#include <set>
#include <string_view>

#include "host/common/etcd_layout.h"
#include "host/common/installation.h"
#include "host/common/member_summary.h"
#include "keyway/owner.hpp"
#include "keyway/trust.hpp"
#include "layout/disk_files.h"
#include "offline/keywayd.h"
#include "offline/master_keys.h"
#include "output/json.h"
#include "status/propagate.h"

namespace keyway::ctl {
namespace {

namespace fs = std::filesystem;

// Returns 0 for a path that does not exist.
uid_t FindOwnerId(const fs::path& path) {
  struct stat status = {};
  return ::stat(path.c_str(), &status) == 0 ? status.st_uid : 0;
}

bool IsWritableOnlyByRoot(const struct stat& status) {
  return status.st_uid == 0 && (status.st_mode & 022) == 0;
}

// Gives the owner of `model` the first missing directory of a path, if that user cannot create it. Returns an error text.
std::string CreateForOwnerOf(const fs::path& model, const fs::path& directory,
                             const std::string& config_file) {
  std::error_code code;
  struct stat owner = {}, parent = {}, config = {};
  if (directory.empty() || fs::exists(fs::symlink_status(directory, code))) return "";
  if (::stat(model.c_str(), &owner) != 0 || owner.st_uid == 0) return "";
  fs::path path = (fs::absolute(directory, code) / "x").parent_path();
  while (path.has_relative_path() && !fs::exists(path.parent_path(), code)) path = path.parent_path();
  const layout::OpenFile above(path.parent_path(), O_RDONLY | O_DIRECTORY);
  if (::fstat(above.get(), &parent) != 0 || !IsWritableOnlyByRoot(parent)) return "";
  if (std::string fault = FaultOfLinks(path); !fault.empty()) return fault;
  const auto explain = [&](const std::string& cause) {
    return "cannot create " + path.string() + " for the data's owner: " + cause +
           ". Create it with: install -d -m 700 -o " + std::to_string(owner.st_uid) + " " + path.string();
  };
  // A user who chooses the path could otherwise get a directory anywhere.
  if (!config_file.empty() && (::stat(config_file.c_str(), &config) != 0 || !IsWritableOnlyByRoot(config)))
    return explain("users other than root can edit " + config_file);
  const std::string name = path.filename();
  const bool is_created =
      ::mkdirat(above.get(), name.c_str(), 0700) == 0 &&
      ::fchownat(above.get(), name.c_str(), owner.st_uid, owner.st_gid, AT_SYMLINK_NOFOLLOW) == 0 &&
      ::fsync(above.get()) == 0;
  return is_created ? "" : explain(std::strerror(errno));
}

// The owner of `path` gets all that the backup has. Returns an error text.
std::string CheckOwnerIsIntended(const fs::path& path) {
  struct stat parent = {};
  return WalkPath(path, [&](const std::string& place, const struct stat& info) {
    if (::geteuid() == 0 && CouldBePlanted(info, parent) && !IsTrusted(info.st_uid)) {
      return place + " belongs to user " + std::to_string(info.st_uid) +
             ", who would get the data, and any user could have created it there. Restore as that user, or "
             "choose another directory";
    }
    if (!S_ISLNK(info.st_mode)) parent = info;
    return std::string();
  });
}

}  // namespace

absl::StatusOr<base_config::BaseConfig> LoadRestoreBase(const RestoreFlags& flags) {
  const char* const variable = std::getenv(base_config::kPathVariable);
  const std::string file = flags.base_file.empty() && variable != nullptr ? variable : flags.base_file;
  base_config::BaseConfig base;
  if (flags.config_file.empty()) KW_RETURN_IF_ERROR(base_config::Load(FindInstallationRoot(), file, &base));
  return base;
}

absl::StatusOr<RestorePlace> FindRestorePlace(const RestoreFlags& flags) {
  if (const std::string error = CheckPlaceFlags(flags); !error.empty())
    return absl::InvalidArgumentError(error);
  if (!flags.config_file.empty()) {
    KW_ASSIGN_OR_RETURN(MemberSummary member, ReadMemberSummary(flags.config_file, flags.data_directory));
    member.needed_files.push_back(flags.config_file);
    return RestorePlace{member.data_dir, member.store_dir.empty() ? member.data_dir : member.store_dir,
                        member.log_dir, member.needed_files};
  }
  KW_ASSIGN_OR_RETURN(const auto base, LoadRestoreBase(flags));
  const auto find = [&](const std::string& kind) {
    const std::string given = base.Find(kind) == nullptr ? "" : base.Find(kind)->GetText("dir");
    return given.empty()
               ? FindMemberDirectory(flags.data_directory, /*prefers_etcd_layout=*/true) + "/" + kind
               : given;
  };
  return RestorePlace{flags.data_directory, find("storage"),
                      flags.log_directory.empty() ? find("log") : flags.log_directory};
}

absl::StatusOr<protocol::Request> MakeMemberRequest(const RestoreFlags& flags) {
  if (!flags.config_file.empty())
    return protocol::Request{.config_file = flags.config_file, .data_dir = flags.data_directory};
  const auto given = [](const std::string& text, const char* standard) {
    return text.empty() ? standard : text;
  };
  std::map<std::string, std::vector<std::string>> members;
  for (const std::string& member : SplitCommas(given(flags.cluster, "default=http://localhost:2380"))) {
    const size_t equals = member.find('=');
    if (equals == std::string::npos)
      return absl::InvalidArgumentError("--initial-cluster: \"" + member + "\" is not NAME=URL");
    members[member.substr(0, equals)].push_back(member.substr(equals + 1));
  }
  const std::string name = given(flags.name, "default");
  if (!members.contains(name))
    return absl::InvalidArgumentError("--initial-cluster has no member \"" + name +
                                      "\": add it, or correct --name");
  const std::set urls(std::from_range, SplitCommas(flags.peer_urls));
  if (!urls.empty() && urls != std::set(std::from_range, members[name])) {
    return absl::InvalidArgumentError("--initial-advertise-peer-urls has " + flags.peer_urls +
                                      ", which differs from the URLs in --initial-cluster for \"" + name +
                                      "\"");
  }
  std::string text = "[node]\nname = " + Json(name).dump() +
                     "\n[cluster]\ntoken = " + Json(given(flags.token, "keyway-cluster")).dump() +
                     "\n[cluster.members]\n";
  for (const auto& [member, its_urls] : members)
    text += Json(member).dump() + " = " + Json(its_urls).dump() + "\n";
  KW_ASSIGN_OR_RETURN(const auto base, LoadRestoreBase(flags));
  text += base.FormatDataSection("storage", "") + base.FormatDataSection("log", flags.log_directory);
  // This section permits https:// peer URLs. A restore does not load its plugin, and so needs no certificates.
  text += "[[auth]]\nplugin = \"auth-mtls\"\n";
  KW_ASSIGN_OR_RETURN(const std::string encryption, FormatEncryptionSection());
  return protocol::Request{.config_text = text + encryption, .data_dir = flags.data_directory};
}

absl::Status ChooseOwner(const RestorePlace& place, protocol::Request* request) {
  std::error_code code;
  fs::path model = fs::absolute(place.store, code);
  while (!fs::exists(model, code) && model.has_relative_path()) model = model.parent_path();
  std::string fault = CheckOwnerIsIntended(model);
  // A store that is still to be created on a disk of root belongs to the owner of the data directory.
  if (fault.empty() && !fs::exists(place.store, code) && FindOwnerId(model) == 0 &&
      FindOwnerId(place.data) != 0) {
    model = fs::absolute(place.data, code);
    fault = CheckOwnerIsIntended(model);
  }
  // A new data directory beside an existing store belongs to the store's owner too.
  for (const fs::path& directory : {place.data, place.store, place.log}) {
    if (fault.empty() && ::geteuid() == 0) fault = CreateForOwnerOf(model, directory, request->config_file);
  }
  if (!fault.empty()) return absl::PermissionDeniedError(fault);
  const auto is_readable = [&](const std::string& file) { return OwnerCanRead(model, file); };
  request->owner_path = model;
  request->keeps_root_rights = !is_readable(model) || !std::ranges::all_of(place.needed_files, is_readable);
  return absl::OkStatus();
}

absl::StatusOr<std::vector<std::string>> SetDataAside(const RestoreFlags& flags) {
  KW_RETURN_IF_ERROR(FindRestorePlace(flags).status());
  KW_ASSIGN_OR_RETURN(protocol::Request request, MakeMemberRequest(flags));
  request.work = protocol::SetAside{};
  Keywayd keywayd;
  KW_RETURN_IF_ERROR(keywayd.Open(request).status());
  KW_ASSIGN_OR_RETURN(protocol::KeptData kept, keywayd.Proceed<protocol::KeptData>());
  return std::move(kept.paths);
}

void ReportKeptData(const protocol::KeptData& kept) {
  if (!kept.paths.empty()) {
    std::fprintf(
        stderr, "Note: the data that this run has replaced is now in %s.%s\n",
        doctor::Joined(kept.paths, " and ").c_str(),
        kept.earlier_paths.empty() ? " It may be the only copy of the writes that the backup lacks." : "");
  }
  if (kept.earlier_paths.empty()) return;
  std::fprintf(
      stderr,
      "Note: data that was set aside before is in %s. If you have repeated the restore, the writes that "
      "the backup lacks are there. Each removed-N directory may be the only copy of some writes.\n",
      doctor::Joined(kept.earlier_paths, ", ").c_str());
}

}  // namespace keyway::ctl
