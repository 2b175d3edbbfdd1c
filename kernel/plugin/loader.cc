// SPDX-License-Identifier: Apache-2.0
//
// Order: owners and permissions of the file and of all folders above it, the distribution's lock, manifest, ABI
// version, only then dlopen; then entry and descriptor (keyway/descriptor.h), and descriptor against manifest.
#include "kernel/plugin/loader.h"

#include <dlfcn.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <string_view>

#include "absl/cleanup/cleanup.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "kernel/base/check.h"
#include "kernel/plugin/faults.h"
#include "kernel/plugin/library_opener.h"
#include "kernel/plugin/library_trust.h"
#include "kernel/plugin/manifest.h"

namespace keyway {
namespace {

std::vector<const kw_entry*>& StaticEntries() {
  static auto* entries = new std::vector<const kw_entry*>;
  return *entries;
}

LibraryOpener library_opener = [](const std::string& path, int flags, const std::vector<Manifest>&) {
  return dlopen(path.c_str(), flags);
};

std::string ErrorText(int error) { return std::strerror(error); }

// What was checked before any code of a library runs.
struct Inspected {
  std::string path;  // Without links, so that nobody can let another file slip in: all above it is trusted.
  struct stat info;
  std::vector<Manifest> manifests;
};

absl::StatusOr<Inspected> InspectFile(const std::string& path, const PluginLoader::FileCheck& maybe_check) {
  Inspected found;
  const auto failed = [](const std::string& what) {
    return absl::NotFoundError(absl::StrCat(what, ": ", ErrorText(errno)));
  };
  char* const real = realpath(path.c_str(), nullptr);
  if (real == nullptr) return failed(path);
  found.path = real;
  free(real);
  const int fd = open(found.path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOFOLLOW);
  if (fd < 0) return failed(path);
  const absl::Cleanup close_file = [fd] { close(fd); };
  if (fstat(fd, &found.info) != 0) return failed(path);
  if (!S_ISREG(found.info.st_mode)) return absl::InvalidArgumentError(path + ": not a regular file");
  for (const std::string& way : {path, found.path}) {  // The first may have led elsewhere a moment ago.
    if (absl::Status trusted = CheckLibraryTrust(way); !trusted.ok()) return trusted;
  }
  if (maybe_check) {
    if (absl::Status locked = maybe_check(found.path, fd); !locked.ok()) return locked;
  }
  auto manifests = ReadManifests(FileSource(fd));
  if (!manifests.ok()) {
    return absl::Status(manifests.status().code(), absl::StrCat(path, ": ", manifests.status().message()));
  }
  found.manifests = *std::move(manifests);
  return found;
}

// Whether the bytes that were loaded are those that were checked and hashed: another file has another inode, and
// writing to one, or moving it away and back, changes its ctime. Only somebody trusted can have done so, such as a
// package manager at work.
bool IsUnchanged(const Inspected& inspected) {
  struct stat now;
  const struct stat& then = inspected.info;
  return stat(inspected.path.c_str(), &now) == 0 && now.st_dev == then.st_dev && now.st_ino == then.st_ino &&
         now.st_ctim.tv_sec == then.st_ctim.tv_sec && now.st_ctim.tv_nsec == then.st_ctim.tv_nsec;
}

absl::Status CheckEntry(const kw_entry* entry) {
  return StatusOf([&](const kw_faults* faults) { CheckPluginEntry(entry, faults); });
}

absl::Status CompareWithNotes(const kw_entry& entry, const std::vector<Manifest>& notes) {
  std::vector<const char*> texts;
  for (const Manifest& note : notes) texts.push_back(note.text.c_str());
  return StatusOf(
      [&](const kw_faults* faults) { kw_check_manifests(texts.data(), texts.size(), &entry, faults); });
}

absl::Status In(const std::string& path, const absl::Status& status) {
  return absl::Status(status.code(), absl::StrCat(path, ": ", status.message()));
}

const kw_descriptor* FindById(const kw_entry& entry, std::string_view id) {
  for (size_t i = 0; i < entry.plugin_count; ++i) {
    if (entry.plugins[i]->id == id) return entry.plugins[i];
  }
  return nullptr;
}

std::string_view Stem(std::string_view path) {
  path.remove_prefix(path.rfind('/') + 1);
  return path.ends_with(".so") ? path.substr(0, path.size() - 3) : path;
}

}  // namespace

void SetLibraryOpener(LibraryOpener opener) { library_opener = opener; }

void RegisterStaticPlugin(const kw_entry* entry) {
  auto& entries = StaticEntries();
  if (std::find(entries.begin(), entries.end(), entry) == entries.end()) entries.push_back(entry);
}

std::string PluginLoader::PathOf(const std::string& plugin) const {
  return plugin.starts_with('/') ? plugin : absl::StrCat(plugin_dir_, "/", plugin, ".so");
}

bool PluginLoader::Has(const std::string& plugin) const {
  for (const kw_entry* entry : StaticEntries()) {
    if (FindById(*entry, plugin) != nullptr) return true;
  }
  return access(PathOf(plugin).c_str(), F_OK) == 0;
}

std::string PluginLoader::NamesPresent() const {
  std::vector<std::string> names;
  for (const kw_entry* entry : StaticEntries()) {
    for (size_t i = 0; i < entry->plugin_count; ++i) names.emplace_back(entry->plugins[i]->id);
  }
  std::error_code error;
  for (const auto& file : std::filesystem::directory_iterator(plugin_dir_, error)) {
    if (file.path().extension() == ".so") names.push_back(file.path().stem());
  }
  if (names.empty())
    return "no plugins are installed in that directory; install one, or give a plugin's absolute path";
  std::sort(names.begin(), names.end());
  return absl::StrCat("available plugins: ", absl::StrJoin(names, ", "));
}

absl::StatusOr<const kw_descriptor*> PluginLoader::Load(const std::string& plugin) {
  const bool is_path = plugin.starts_with('/');
  if (!is_path) {
    for (const kw_entry* entry : StaticEntries()) {
      absl::Status checked = CheckEntry(entry);
      if (!checked.ok()) return In("static plugin", checked);
      if (const kw_descriptor* found = FindById(*entry, plugin)) return found;
    }
  }
  const std::string path = PathOf(plugin);
  if (!is_path && access(path.c_str(), F_OK) != 0) {
    const std::string reason = ErrorText(errno);
    return absl::NotFoundError(absl::StrCat(path, ": ", reason, "; ", NamesPresent()));
  }
  absl::StatusOr<const kw_entry*> entry = LoadLibrary(path);
  if (!entry.ok()) return entry.status();
  if (const kw_descriptor* found = FindById(**entry, Stem(path))) return found;
  if (is_path && (*entry)->plugin_count == 1) return (*entry)->plugins[0];
  return absl::FailedPreconditionError(
      absl::StrCat(path, ": contains the plugin ", (*entry)->plugins[0]->id,
                   ", whose id differs from the file name; rename the file, or give its absolute path"));
}

uint16_t PluginLoader::FindBuiltAbiMinor(const kw_descriptor& descriptor) const {
  std::vector<const kw_entry*> entries = StaticEntries();
  for (const Library& library : libraries_) entries.push_back(library.entry);
  for (const kw_entry* entry : entries) {
    if (FindById(*entry, descriptor.id) == &descriptor) return entry->abi_minor;
  }
  return descriptor.abi_minor;
}

absl::StatusOr<const kw_entry*> PluginLoader::LoadLibrary(const std::string& path) {
  for (const Library& library : libraries_) {
    if (library.path == path) return library.entry;
  }
  auto inspected = InspectFile(path, check_);
  if (!inspected.ok()) return inspected.status();
  for (const Manifest& note : inspected->manifests) {
    absl::Status abi = CheckAbi(note);
    if (!abi.ok()) return In(path, abi);
    for (const Library& other : libraries_) {
      if (FindById(*other.entry, note.id) == nullptr) continue;
      return absl::AlreadyExistsError(
          absl::StrCat(path, ": the plugin ", note.id, " is loaded already, from ", other.path));
    }
  }
  const char* const file = inspected->path.c_str();
  if (dlopen(file, RTLD_NOW | RTLD_LOCAL | RTLD_NOLOAD) != nullptr) {
    return absl::AlreadyExistsError(
        path + ": the library is already loaded in this process, but not as a plugin of this node");
  }
  void* handle = library_opener(inspected->path, RTLD_NOW | RTLD_LOCAL | RTLD_NODELETE, inspected->manifests);
  if (handle == nullptr) {
    const char* reason = dlerror();
    return absl::FailedPreconditionError(absl::StrCat("cannot load ", reason == nullptr ? file : reason));
  }
  if (!IsUnchanged(*inspected)) {
    return absl::AbortedError(path + ": the file changed while it was being loaded; start the node again");
  }
  void* symbol = dlsym(handle, KW_PLUGIN_ENTRY_SYMBOL);
  if (symbol == nullptr) {
    return absl::FailedPreconditionError(path + ": has no function " KW_PLUGIN_ENTRY_SYMBOL);
  }
  const auto* entry = reinterpret_cast<const kw_entry* (*)()>(symbol)();
  absl::Status checked = CheckEntry(entry);
  if (checked.ok()) checked = CompareWithNotes(*entry, inspected->manifests);
  if (!checked.ok()) return In(path, checked);
  libraries_.push_back({path, entry});
  return entry;
}

}  // namespace keyway
