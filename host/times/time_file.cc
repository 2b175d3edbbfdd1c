// SPDX-License-Identifier: Apache-2.0
#include "host/times/time_file.h"

#include <fcntl.h>

#include <cerrno>
#include <chrono>
#include <condition_variable>
#include <filesystem>
#include <mutex>
#include <string_view>
#include <system_error>
#include <utility>

#include "kernel/base/coding.h"
#include "keyway/crc32c.h"
#include "keyway/files.hpp"
#include "keyway/replace_file.hpp"
#include "layout/disk_files.h"
#include "layout/work_directories.h"

namespace keyway::times {
namespace {

constexpr std::string_view kTimeFileMagic = "KWTIMES1";
constexpr size_t kNoteBytes = 24;
constexpr size_t kTimeFileBytesMax = 8U << 20;
constexpr size_t kFileNotesMax = 2 * TimeMap::kNotesMax;
// These limit the writes of a busy member to 9 KB a second.
constexpr std::chrono::milliseconds kSaveInterval{200};
constexpr size_t kAppendedNotesMax = 64;
constexpr std::chrono::seconds kSaveRetryInterval{10};

void EncodeNotes(const std::vector<Note>& notes, std::string* out) {
  for (const Note& note : notes) {
    PutFixed64(out, static_cast<uint64_t>(note.revision));
    PutFixed64(out, note.earliest_us);
    PutFixed64(out, note.latest_us);
    PutFixed32(out, kw_crc32c(0, out->data() + out->size() - kNoteBytes, kNoteBytes));
  }
}

}  // namespace

SavedNotes ReadTimeFile(const std::string& data_dir) {
  std::string bytes;
  if (data_dir.empty() || !ReadNamedFile(data_dir + layout::kTimeFileName, kTimeFileBytesMax, &bytes).empty())
    return {};
  Reader file(bytes);
  if (file.Raw(kTimeFileMagic.size()) != kTimeFileMagic) return {};
  SavedNotes saved;
  saved.incarnation = file.Fixed64();
  while (true) {
    const std::string_view note = file.Raw(kNoteBytes);
    const uint32_t checksum = file.Fixed32();
    if (!file.ok() || checksum != kw_crc32c(0, note.data(), note.size())) return saved;
    Reader fields(note);
    saved.notes.push_back({static_cast<int64_t>(fields.Fixed64()), fields.Fixed64(), fields.Fixed64()});
  }
}

bool HasRecordedWrite(const std::string& data_dir) {
  const SavedNotes saved = ReadTimeFile(data_dir);
  return !saved.notes.empty() && saved.notes.back().revision > 1;
}

TimeFileWriter::TimeFileWriter(const std::string& data_dir, TimeKeeper* keeper, Logger* logger)
    : path_(data_dir + layout::kTimeFileName), keeper_(keeper), logger_(logger) {
  if (!data_dir.empty())
    thread_ = std::jthread([this](const std::stop_token& stop) { SaveUntilStopped(stop); });
}

void TimeFileWriter::SaveUntilStopped(const std::stop_token& stop) {
  std::mutex mutex;
  std::unique_lock lock(mutex);
  std::condition_variable_any stopped;
  bool has_failed = false;
  for (bool is_last = false; !is_last;) {
    if (!needs_replacing_ && !has_failed) keeper_->WaitForUnsaved(stop);
    stopped.wait_for(lock, stop, has_failed ? kSaveRetryInterval : kSaveInterval, [] { return false; });
    is_last = stop.stop_requested();
    const bool had_failed = std::exchange(has_failed, !Save());
    // A member that stores nothing on disk has no data directory.
    if (has_failed && !had_failed && errno != ENOENT) {
      const std::string reason = std::generic_category().message(errno);
      Log(logger_, KW_LOG_WARN, "revision_times_not_saved", {{"file", path_}, {"reason", reason}});
    }
  }
}

bool TimeFileWriter::Save() {
  needs_replacing_ = needs_replacing_ || file_note_count_ > kFileNotesMax;
  SavedNotes unsaved = keeper_->TakeUnsaved(&needs_replacing_);
  if (unsaved.notes.empty()) return true;
  std::string bytes;
  if (!needs_replacing_) {
    ThinEvenly(kAppendedNotesMax, &unsaved.notes);
    EncodeNotes(unsaved.notes, &bytes);
    file_note_count_ += unsaved.notes.size();
    const layout::OpenFile file(path_, O_WRONLY | O_APPEND | O_NOFOLLOW | O_NONBLOCK);
    needs_replacing_ = file.get() < 0 || !layout::WriteAll(file.get(), bytes);
    return true;  // After a failure, the next call replaces the file, and reports if that fails too.
  }
  // `kubeadm reset` empties the directory before the member stops, and `kubeadm join` needs it to stay empty.
  std::error_code error;
  if (file_note_count_ != 0 && is_empty(std::filesystem::path(path_).parent_path(), error)) return true;
  bytes = kTimeFileMagic;
  PutFixed64(&bytes, unsaved.incarnation);
  EncodeNotes(unsaved.notes, &bytes);
  file_note_count_ = unsaved.notes.size();
  needs_replacing_ = !ReplaceFile(path_, bytes);
  return !needs_replacing_;
}

}  // namespace keyway::times
