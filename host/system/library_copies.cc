// SPDX-License-Identifier: Apache-2.0
#include "host/system/library_copies.h"

#include <dlfcn.h>
#include <elf.h>
#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <format>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"
#include "kernel/plugin/manifest.h"
#include "keyway/trust.hpp"
#include "layout/disk_files.h"
#include "process/scratch_file.h"
#include "status/propagate.h"

namespace keyway {
namespace copies {
namespace {

namespace fs = std::filesystem;

absl::Status FailWithErrno(std::string_view action, const fs::path& path) {
  return absl::UnavailableError(std::format("cannot {} {}: {}", action, path.string(), std::strerror(errno)));
}

struct Image {
  std::string bytes;  // The whole file, because a debugger that runs keywayd reads the copy's symbols.
  std::string soname;
  std::vector<std::string> needed_names;
  std::vector<std::string> run_paths;
};

absl::StatusOr<Image> ReadImage(const fs::path& path) {
  const layout::OpenFile file(path, O_RDONLY | O_NONBLOCK);
  const off_t file_bytes = file.get() < 0 ? -1 : lseek(file.get(), 0, SEEK_END);
  if (file_bytes < 0) return FailWithErrno("read", path);
  const FileSource source(file.get());
  const auto read = [&]<typename T>(uint64_t offset, T* out, size_t count = 1) {
    return source.Read(offset, reinterpret_cast<char*>(out), count * sizeof(T));
  };
  const absl::Status damaged = absl::DataLossError(std::format("{} is no complete library", path.string()));
  Elf64_Ehdr header;
  if (!read(0, &header) || std::memcmp(header.e_ident, ELFMAG, SELFMAG) != 0) return damaged;
  std::vector<Elf64_Phdr> segments(header.e_phnum);
  if (!read(header.e_phoff, segments.data(), segments.size())) return damaged;
  const auto end = static_cast<uint64_t>(file_bytes);
  std::vector<Elf64_Dyn> entries;
  for (const Elf64_Phdr& segment : segments) {
    if (segment.p_offset > end || segment.p_filesz > end - segment.p_offset) return damaged;
    if (segment.p_type != PT_DYNAMIC) continue;
    entries.resize(segment.p_filesz / sizeof(Elf64_Dyn));
    if (!read(segment.p_offset, entries.data(), entries.size())) return damaged;
  }
  Image image = {.bytes = std::string(end, '\0')};
  const auto table = std::ranges::find(entries, DT_STRTAB, &Elf64_Dyn::d_tag);
  if (!read(0, image.bytes.data(), end) || table == entries.end()) return damaged;
  const auto home = std::ranges::find_if(segments, [&](const Elf64_Phdr& segment) {
    return segment.p_type == PT_LOAD && table->d_un.d_ptr - segment.p_vaddr < segment.p_filesz;
  });
  if (home == segments.end()) return damaged;
  for (const Elf64_Dyn& entry : entries) {
    if (!std::ranges::contains(std::array{DT_SONAME, DT_NEEDED, DT_RUNPATH, DT_RPATH}, entry.d_tag)) continue;
    const uint64_t offset = home->p_offset + (table->d_un.d_ptr - home->p_vaddr) + entry.d_un.d_val;
    if (offset >= end) return damaged;
    if (entry.d_tag == DT_SONAME) {
      image.soname = &image.bytes[offset];
    } else {
      (entry.d_tag == DT_NEEDED ? image.needed_names : image.run_paths).emplace_back(&image.bytes[offset]);
    }
  }
  return image;
}

// Returns the path that `text` means in the library `file`, or an empty path if it does not start with $ORIGIN.
fs::path ExpandOrigin(const std::string& text, const fs::path& file) {
  if (!text.starts_with("$ORIGIN") && !text.starts_with("${ORIGIN}")) return {};
  const std::string origin = file.parent_path();
  return absl::StrReplaceAll(text, {{"$ORIGIN", origin}, {"${ORIGIN}", origin}});
}

struct SearchPath {
  std::vector<fs::path> mirrored;  // The directories that start with $ORIGIN.
  std::vector<fs::path> absolute;  // The dynamic linker finds the real files in these.
};

// Returns the library `name` if it is in an absolute directory, and no directory has another file of that name.
fs::path FindOutsideOfMirror(const std::string& name, const SearchPath& search_path) {
  std::error_code error;
  fs::path found;
  for (const fs::path& directory : search_path.absolute) {
    if (fs::exists(directory / name, error)) found = fs::canonical(directory, error) / name;
  }
  const auto has_other = [&](const fs::path& directory) {
    return fs::exists(directory / name, error) && !fs::equivalent(directory / name, found, error);
  };
  const bool is_ambiguous = std::ranges::any_of(search_path.absolute, has_other) ||
                            std::ranges::any_of(search_path.mirrored, has_other);
  return is_ambiguous ? fs::path() : found;
}

class Mirror {
 public:
  explicit Mirror(fs::path plugin) : plugin_(std::move(plugin)) {}
  Mirror(const Mirror&) = delete;
  Mirror& operator=(const Mirror&) = delete;
  ~Mirror() {
    for (const auto& [file, descriptor] : copies_) close(descriptor);
    std::error_code ignored;
    if (!top_.empty()) fs::remove_all(top_, ignored);
  }

  absl::Status Create() {
    std::error_code error;
    // A debugger follows these paths too, and must not get its own descriptors.
    descriptors_ = "/proc" / fs::read_symlink("/proc/self", error) / "fd";
    if (error) return absl::UnavailableError("/proc is not mounted");
    for (const char* const parent :
         std::array<const char*, 4>{std::getenv("TMPDIR"), "/tmp", "/dev/shm", "."}) {
      if (parent == nullptr) continue;
      std::string path = std::format("{}/.keyway-XXXXXX", parent);
      if (mkdtemp(path.data()) == nullptr) continue;
      if (FaultOfFolder(path, "").empty()) {
        top_ = path;
        break;
      }
      rmdir(path.c_str());
    }
    if (top_.empty()) return absl::UnavailableError("cannot create a private directory in TMPDIR or /tmp");
    // A run path may have more ".." than the library's path has directories. It must not reach other users' files.
    root_ = top_ / "_/_/_/_/_/_/_/_";
    fs::create_directories(root_, error);  // AddDirectory() or the first link reports a failure.
    directories_.emplace(root_, "/");
    return absl::OkStatus();
  }

  // Copies `file`, and each library that it needs from `search_path` or from a directory of its own run path. If several
  // directories have a library, the dynamic linker chooses among the copies.
  // NOLINTNEXTLINE(misc-no-recursion): each place in the mirror is visited once.
  absl::Status AddLibrary(const fs::path& file, SearchPath search_path) {
    KW_ASSIGN_OR_RETURN(const fs::path directory, AddDirectory(file.parent_path()));
    const fs::path link = directory / file.filename();
    std::error_code error;
    if (fs::is_symlink(link, error)) return absl::OkStatus();
    KW_ASSIGN_OR_RETURN(const Image image, ReadImage(file));
    KW_ASSIGN_OR_RETURN(const int copy, AddCopy(file, image.bytes));
    if (symlink((descriptors_ / std::to_string(copy)).c_str(), link.c_str()) != 0)
      return FailWithErrno("create", link);
    sonames_.emplace(link, image.soname);
    for (const std::string& run_path : image.run_paths) {
      for (const auto entry : absl::StrSplit(run_path, ':')) {
        const fs::path expanded = ExpandOrigin(std::string(entry), file);
        if (absl::StartsWith(entry, "/")) search_path.absolute.emplace_back(std::string(entry));
        if (expanded.empty()) continue;
        KW_RETURN_IF_ERROR(AddDirectory(expanded).status());
        search_path.mirrored.push_back(expanded);
      }
    }
    for (const std::string& name : image.needed_names) {
      std::vector<fs::path> candidates = {ExpandOrigin(name, file)};
      if (!name.contains('/')) {
        for (const fs::path& searched : search_path.mirrored) candidates.push_back(searched / name);
      }
      for (const fs::path& candidate : candidates) {
        if (fs::exists(candidate, error)) KW_RETURN_IF_ERROR(AddLibrary(candidate, search_path));
      }
      const fs::path outside = FindOutsideOfMirror(name, search_path);
      if (!IsBesidePlugin(outside, plugin_)) continue;
      KW_RETURN_IF_ERROR(AddLibrary(outside, search_path));
      if (sonames_[root_ / outside.relative_path()] == name) preloads_.push_back(outside);
    }
    return absl::OkStatus();
  }

  absl::StatusOr<CopiedLibrary> Open(int flags) {
    std::error_code error;
    // Constructors may read or load other files through $ORIGIN.
    for (const auto& [mirrored, real] : directories_) {
      for (const fs::path& entry : layout::ListEntries(real))
        fs::create_symlink(entry, mirrored / entry.filename(), error);
    }
    // The dynamic linker remembers paths with this number, so it is never closed.
    const int root = open(root_.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC);
    const layout::OpenFile real_root("/", O_PATH | O_DIRECTORY);
    if (root < 0 || real_root.get() < 0) return FailWithErrno("open", root_);
    const auto load = [&](const fs::path& file) {
      return dlopen(std::format("{}/{}{}", descriptors_.string(), root, file.string()).c_str(), flags);
    };
    // A library that cannot be loaded on its own is left to the plugin, which gets it from its file.
    for (const fs::path& file : preloads_) {
      if (dlopen(file.filename().c_str(), RTLD_LAZY | RTLD_NOLOAD) == nullptr) load(file);
    }
    CopiedLibrary library = {.handle = load(plugin_)};
    dup3(real_root.get(), root, O_CLOEXEC);
    if (library.handle == nullptr) return absl::UnavailableError(std::format("cannot load {}", dlerror()));
    for (const auto& [copied, descriptor] : copies_) library.files.insert(copied);
    return library;
  }

 private:
  // Creates every directory on the way to `directory` in the mirror, and returns the last one.
  absl::StatusOr<fs::path> AddDirectory(const fs::path& directory) {
    fs::path real = "/";
    fs::path mirrored = root_;
    for (const fs::path& name : directory.relative_path()) {
      if (name.empty() || name == ".") continue;
      if (name == ".." && mirrored == top_)
        return absl::InvalidArgumentError(std::format("the path {} has too many \"..\"", directory.string()));
      real /= name;
      mirrored = name == ".." ? mirrored.parent_path() : mirrored / name;
      if (mkdir(mirrored.c_str(), S_IRWXU) != 0 && errno != EEXIST) return FailWithErrno("create", mirrored);
      directories_.emplace(mirrored, real);
    }
    return mirrored;
  }

  // Returns the descriptor of the copy. A file with several names has one copy, so that it is loaded once.
  absl::StatusOr<int> AddCopy(const fs::path& file, std::string_view bytes) {
    constexpr size_t kNameBytesMax = 200;
    std::error_code error;
    const fs::path real = fs::canonical(file, error);
    if (const auto found = copies_.find(real); found != copies_.end()) return found->second;
    const int copy = process::CreateScratchFile(real.filename().string().substr(0, kNameBytesMax).c_str());
    if (copy >= 0) copies_.emplace(real, copy);
    if (copy < 0 || !layout::WriteAll(copy, bytes)) return FailWithErrno("copy", file);
    return copy;
  }

  const fs::path plugin_;
  fs::path descriptors_;                      // The directory /proc/PID/fd.
  fs::path top_;                              // The private directory that holds the mirror.
  fs::path root_;                             // The mirror of "/".
  std::map<fs::path, fs::path> directories_;  // The real directory for each one of the mirror.
  std::map<fs::path, std::string> sonames_;   // The soname for each link to a copy.
  std::vector<fs::path> preloads_;            // Each library comes after those that it needs.
  std::map<fs::path, int> copies_;            // Each copied file, and the descriptor of its copy.
};

}  // namespace
}  // namespace copies

absl::StatusOr<CopiedLibrary> OpenLibraryCopy(const std::filesystem::path& file, int flags) {
  copies::Mirror mirror(file);
  const char* const variable = std::getenv("LD_LIBRARY_PATH");
  const std::vector<std::string> directories =
      absl::StrSplit(variable == nullptr ? "" : variable, ':', absl::SkipEmpty());
  KW_RETURN_IF_ERROR(mirror.Create());
  KW_RETURN_IF_ERROR(mirror.AddLibrary(file, {.absolute = {directories.begin(), directories.end()}}));
  return mirror.Open(flags);
}

bool IsBesidePlugin(const std::filesystem::path& library, const std::filesystem::path& plugin) {
  const std::filesystem::path directory = plugin.parent_path();
  return library.native().starts_with((directory / "").native()) ||
         library.native().starts_with((directory.parent_path() / "lib/").native());
}

std::string_view RemoveMirrorPrefix(std::string_view name) {
  constexpr std::string_view kDescriptors = "/fd/";
  const size_t descriptors = name.starts_with("/proc/") ? name.find(kDescriptors) : std::string_view::npos;
  if (descriptors == std::string_view::npos) return name;
  const size_t path = name.find('/', descriptors + kDescriptors.size());
  return path == std::string_view::npos ? name : name.substr(path);
}

}  // namespace keyway
