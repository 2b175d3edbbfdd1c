// SPDX-License-Identifier: Apache-2.0
#include "simulated_disk.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <numeric>
#include <system_error>
#include <utility>

namespace keyway::validator {

// A rise of a file's size in one step, as by ftruncate().
struct Growth {
  off_t from = 0, to = 0;
};

namespace {

namespace fs = std::filesystem;

constexpr off_t kDiskPageBytes = 4096, kChunkBytes = 64 << 10;

size_t CountChunks(off_t bytes) { return static_cast<size_t>((bytes + kChunkBytes - 1) / kChunkBytes); }
off_t OffsetOfChunk(size_t index) { return static_cast<off_t>(index) * kChunkBytes; }

std::string CopyChunk(const FileContent& content, size_t index) {
  const bool is_hole = index >= content.chunks.size() || content.chunks[index] == nullptr;
  return is_hole ? std::string(kChunkBytes, '\0') : *content.chunks[index];
}

// Overwrites [begin, end) of `to`, which must be large enough.
void CopyRange(const FileContent& from, off_t begin, off_t end, FileContent* to) {
  while (begin < end) {
    const auto index = static_cast<size_t>(begin / kChunkBytes);
    const off_t count = std::min(end, OffsetOfChunk(index + 1)) - begin;
    const auto at = static_cast<size_t>(begin % kChunkBytes), bytes = static_cast<size_t>(count);
    to->chunks[index] = std::make_shared<const std::string>(
        CopyChunk(*to, index).replace(at, bytes, CopyChunk(from, index), at, bytes));
    begin += count;
  }
}

// Returns a size near `wanted` that a power cut can leave while a file grows from `begin` to `end`. A size within a
// growth moves to its nearer end. Appends are cut at page boundaries, which can fall anywhere in a record, unless the
// records are aligned.
off_t FindPossibleSize(off_t wanted, off_t begin, off_t end, const std::vector<Growth>& growths) {
  if (wanted == begin) return wanted;
  for (const auto [from, to] : growths) {
    if (from < wanted && wanted < to) return wanted - from < to - wanted ? from : to;
    if (to <= wanted) begin = std::max(begin, to);
    if (from >= wanted) end = std::min(end, from);
  }
  return wanted - wanted % std::gcd(std::gcd(begin, end), kDiskPageBytes);
}

// Each page of [begin, end) in `current` either stays or gets the bytes of `old`.
void TearPages(const FileContent& old, off_t begin, off_t end, std::mt19937_64* random,
               FileContent* current) {
  for (auto index = static_cast<size_t>(begin / kChunkBytes); index < CountChunks(end); ++index) {
    if ((index < old.chunks.size() ? old.chunks[index] : nullptr) == current->chunks[index]) continue;
    const std::string old_bytes = CopyChunk(old, index);
    std::string mixed = CopyChunk(*current, index);
    const off_t last = std::min(kChunkBytes, end - OffsetOfChunk(index));
    for (off_t at = std::max<off_t>(begin - OffsetOfChunk(index), 0), next = 0; at < last; at = next) {
      next = std::min(at - at % kDiskPageBytes + kDiskPageBytes, last);
      if ((*random)() % 2 == 0)
        std::memcpy(mixed.data() + at, old_bytes.data() + at, static_cast<size_t>(next - at));
    }
    current->chunks[index] = std::make_shared<const std::string>(std::move(mixed));
  }
}

// Appended bytes survive up to a random point, often in a header or trailer. Each overwritten page is either old or new,
// and the old pages of a growth are zeros.
FileContent TearContent(const FileContent& durable, FileContent current, bool was_truncated,
                        const std::vector<Growth>& growths, std::mt19937_64* random) {
  const off_t kept_bytes = was_truncated ? 0 : std::min(durable.bytes, current.bytes);
  const auto appended = static_cast<uint64_t>(current.bytes - kept_bytes);
  const uint64_t reach = (*random)() % 2 == 0 ? appended : std::min<uint64_t>(appended, 16);
  const auto distance = static_cast<off_t>((*random)() % (reach + 1));
  const off_t wanted = (*random)() % 2 == 0 ? kept_bytes + distance : current.bytes - distance;
  current.bytes = std::min(current.bytes, FindPossibleSize(wanted, kept_bytes, current.bytes, growths));
  TearPages(durable, 0, kept_bytes, random, &current);
  for (const auto [from, to] : growths) {
    const off_t begin = std::max(from, kept_bytes), end = std::min(to, current.bytes);
    if (begin < end) TearPages({}, begin, end, random, &current);
  }
  return current;
}

}  // namespace

// The open descriptor keeps the file system from reusing the inode's number.
struct SimulatedDisk::Inode {
  explicit Inode(int open_descriptor) : descriptor(open_descriptor) {
    durable.is_directory = latest.is_directory = S_ISDIR(Stat().st_mode);
  }
  Inode(const Inode&) = delete;
  Inode& operator=(const Inode&) = delete;
  ~Inode() { ::close(descriptor); }

  [[nodiscard]] struct stat Stat() const {
    struct stat info = {};
    ::fstat(descriptor, &info);
    return info;
  }

  // Reads the chunks that overlap [begin, end). Writes through a mapping leave no trace, so every byte is compared.
  const FileContent& ReadCurrent(off_t begin = 0, off_t end = LONG_MAX) {
    if (latest.is_directory) return latest;
    latest.bytes = Stat().st_size;
    latest.chunks.resize(CountChunks(latest.bytes));
    std::string chunk(kChunkBytes, '\0');
    off_t data = -1;  // The next offset that is in no hole.
    for (auto index = static_cast<size_t>(begin / kChunkBytes);
         index < CountChunks(std::min(end, latest.bytes)); ++index) {
      if (data < OffsetOfChunk(index)) data = ::lseek(descriptor, OffsetOfChunk(index), SEEK_DATA);
      if (data < 0) data = latest.bytes + kChunkBytes;
      auto& known = latest.chunks[index];
      if (data >= OffsetOfChunk(index + 1)) {
        known = nullptr;
        continue;
      }
      const ssize_t got = ::pread(descriptor, chunk.data(), chunk.size(), OffsetOfChunk(index));
      std::fill(chunk.begin() + std::max<ssize_t>(got, 0), chunk.end(), '\0');
      if (known == nullptr || *known != chunk) known = std::make_shared<const std::string>(chunk);
    }
    return latest;
  }

  void SyncData() {
    durable = ReadCurrent();
    was_truncated = false;
    growths.clear();
  }

  void NoteTruncation() {
    const off_t bytes = Stat().st_size;
    was_truncated = bytes == 0;
    std::erase_if(growths, [&](const Growth& growth) { return growth.from >= bytes; });
    for (Growth& growth : growths) growth.to = std::min(growth.to, bytes);
  }

  void NoteGrowth(const Growth& growth) {
    if (growth.from == 0) {  // This also catches O_TRUNC.
      was_truncated = true;
      growths.clear();
    }
    growths.push_back(growth);
  }

  // A synchronous write also makes an earlier truncation durable, and the whole of each growth that it reaches.
  void SyncRange(off_t begin, off_t end) {
    if (std::exchange(was_truncated, false)) durable = {};
    durable.bytes = std::max(durable.bytes, end);
    for (const auto [from, to] : growths) {
      if (from < end) durable.bytes = std::max(durable.bytes, to);
    }
    std::erase_if(growths, [&](const Growth& growth) { return growth.from < end; });
    durable.chunks.resize(CountChunks(durable.bytes));
    CopyRange(ReadCurrent(begin, end), begin, end, &durable);
  }

  const int descriptor;
  FileContent durable, latest;
  Entries durable_entries;
  std::vector<Growth> growths;    // Since the last sync.
  bool was_truncated = false;     // Since the last sync.
  bool may_vanish_early = false;  // Its removal can reach the disk before earlier changes of the directory.
};

void WriteImage(const DiskImage& image, const std::string& directory) {
  fs::remove_all(directory);
  ::mkdir(directory.c_str(), 0700);
  for (const auto& [name, content] : image) {
    const std::string path = fs::path(directory) / name;
    if (content.is_directory) {
      ::mkdir(path.c_str(), 0700);
      continue;
    }
    const int file = ::open(path.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    bool is_written = file >= 0 && ::ftruncate(file, content.bytes) == 0;
    for (size_t index = 0; is_written && index < CountChunks(content.bytes); ++index) {
      if (content.chunks[index] == nullptr) continue;
      const off_t bytes = std::min(kChunkBytes, content.bytes - OffsetOfChunk(index));
      is_written = ::pwrite(file, content.chunks[index]->data(), static_cast<size_t>(bytes),
                            OffsetOfChunk(index)) == bytes;
    }
    const int number = errno;
    ::close(file);
    if (!is_written)
      throw std::system_error(number, std::generic_category(), "the validator cannot write " + path);
  }
}

std::string RemoveDigits(std::string name) {
  std::erase_if(name, [](char c) { return c >= '0' && c <= '9'; });
  return name;
}

const char* DescribeLoss(Loss loss) {
  switch (loss) {
    case Loss::kNothing:
      return "a kill";
    case Loss::kAllUnsynced:
      return "a power cut that lost all unsynced bytes and directory entries";
    case Loss::kUnsyncedData:
      return "a power cut that kept the directory entries and lost the unsynced bytes";
    case Loss::kNewNames:
      return "a power cut that kept the removals of files and lost the unsynced directory entries";
    case Loss::kTornData:
      break;
  }
  return "a power cut that lost a part of the unsynced bytes";
}

SimulatedDisk::SimulatedDisk(const std::string& directory) {
  if (fs::create_directories(directory)) fs::permissions(directory, fs::perms::owner_all);
  directory_ = fs::canonical(directory);
  root_ = FindInode(directory_);
  SyncEverything(/*includes_names=*/true);
}

std::string SimulatedDisk::RelativePath(const char* path) const {
  return std::string(path).erase(0, directory_.size() + 1);
}

std::shared_ptr<SimulatedDisk::Inode> SimulatedDisk::FindInode(const std::string& path) {
  struct stat info = {};
  if (::lstat(path.c_str(), &info) != 0 || !(S_ISREG(info.st_mode) || S_ISDIR(info.st_mode))) return nullptr;
  if (const auto found = inodes_.find(info.st_ino); found != inodes_.end()) return found->second;
  const int descriptor = ::open(path.c_str(), O_RDONLY | O_CLOEXEC);
  if (descriptor < 0)
    throw std::system_error(errno, std::generic_category(), "the validator cannot open " + path);
  return inodes_[info.st_ino] = std::make_shared<Inode>(descriptor);
}

SimulatedDisk::Entries SimulatedDisk::ListLive(const std::string& relative_path, bool is_recursive) {
  const fs::path top = fs::path(directory_) / relative_path;
  Entries entries;
  for (fs::recursive_directory_iterator at(top), end; at != end; ++at) {
    if (!is_recursive) at.disable_recursion_pending();
    if (auto inode = FindInode(at->path())) entries[at->path().lexically_relative(top)] = std::move(inode);
  }
  return entries;
}

SimulatedDisk::Entries SimulatedDisk::ListDurable() const {
  Entries entries = root_->durable_entries;
  // A child sorts behind its parent, so this loop visits the entries that it adds.
  for (const auto& [path, inode] : entries) {
    for (const auto& [name, child] : inode->durable_entries) entries[fs::path(path) / name] = child;
  }
  return entries;
}

void SimulatedDisk::SyncNames() {
  root_->durable_entries = ListLive("", /*is_recursive=*/false);
  for (const auto& [path, inode] : ListLive("", /*is_recursive=*/true)) {
    if (inode->durable.is_directory) inode->durable_entries = ListLive(path, /*is_recursive=*/false);
  }
}

void SimulatedDisk::SyncEverything(bool includes_names) {
  if (includes_names) SyncNames();
  for (const auto& [path, inode] : ListLive("", /*is_recursive=*/true)) inode->SyncData();
}

void SimulatedDisk::FinishStart() {
  is_starting_ = false;
  for (const auto& [path, inode] : ListLive("", /*is_recursive=*/true)) {
    if (!inode->durable.is_directory) continue;
    const fs::path place = fs::path(directory_) / path;
    FindInode(place.parent_path())->durable_entries[place.filename()] = inode;
  }
}

void SimulatedDisk::Apply(const IoEvent& event) {
  if (event.kind == IoEvent::kSyncMapping || event.kind == IoEvent::kSyncAll) {
    return SyncEverything(event.kind == IoEvent::kSyncAll);
  }
  if (event.kind == IoEvent::kRemoved && !is_starting_) {
    const Entries durable = ListDurable();
    const auto found = durable.find(RelativePath(event.path));
    if (found != durable.end() && found->second->Stat().st_nlink == 0) {
      found->second->may_vanish_early = !found->second->durable.is_directory;
    }
  }
  const std::shared_ptr<Inode> inode = FindInode(event.path);
  if (inode == nullptr) return;
  if (event.kind == IoEvent::kTruncated) {
    inode->NoteTruncation();
  } else if (event.kind == IoEvent::kGrown) {
    inode->NoteGrowth({event.begin, event.end});
  } else if (event.kind == IoEvent::kSyncedWrite) {
    inode->SyncRange(event.begin, event.end);
  } else if (event.kind == IoEvent::kSync && !inode->durable.is_directory) {
    inode->SyncData();
  } else if (event.kind == IoEvent::kSync) {
    inode->durable_entries = ListLive(RelativePath(event.path), /*is_recursive=*/false);
    std::erase_if(inodes_, [](const auto& known) {
      return known.second.use_count() == 1 && known.second->Stat().st_nlink == 0;
    });
  }
}

DiskImage SimulatedDisk::MakeImage(Loss loss, std::mt19937_64* random) {
  const bool has_old_names = loss == Loss::kAllUnsynced || loss == Loss::kNewNames;
  DiskImage image;
  for (const auto& [path, inode] : has_old_names ? ListDurable() : ListLive("", /*is_recursive=*/true)) {
    if (loss == Loss::kNewNames && inode->may_vanish_early) continue;
    if (loss == Loss::kTornData) {
      image[path] =
          TearContent(inode->durable, inode->ReadCurrent(), inode->was_truncated, inode->growths, random);
    } else {
      image[path] = loss == Loss::kNothing ? inode->ReadCurrent() : inode->durable;
    }
  }
  return image;
}

std::vector<DiskImage> SimulatedDisk::MakeImagesWithShortFile() {
  constexpr off_t kLostBytes = 200;
  const DiskImage whole = MakeImage(Loss::kNothing, nullptr);
  std::vector<DiskImage> images;
  for (const auto& [path, inode] : ListLive("", /*is_recursive=*/true)) {
    const off_t begin = inode->durable.bytes, end = inode->latest.bytes;
    if (end - kLostBytes <= begin) continue;
    const off_t bytes = FindPossibleSize(end - kLostBytes, begin, end, inode->growths);
    if (bytes < end) images.emplace_back(whole)[path].bytes = bytes;
  }
  return images;
}

std::set<std::string> SimulatedDisk::ListUnsynced() {
  const Entries durable = ListDurable();
  std::set<std::string> unsynced;
  for (const auto& [path, inode] : ListLive("", /*is_recursive=*/true)) {
    const off_t bytes = inode->durable.is_directory ? 0 : inode->Stat().st_size;
    if (bytes != inode->durable.bytes) {
      unsynced.insert(path + " (" + std::to_string(inode->durable.bytes) + " of " + std::to_string(bytes) +
                      " bytes synced)");
    }
    const auto found = durable.find(path);
    if (found == durable.end() || found->second != inode) unsynced.insert(path + " (directory not synced)");
  }
  return unsynced;
}

}  // namespace keyway::validator
