// SPDX-License-Identifier: Apache-2.0
//
// The file DATA_DIR/revision-times keeps a member's notes across restarts. All numbers are little-endian.
//
//   header: "KWTIMES1" | u64 incarnation of the store
//   note:   u64 revision | u64 earliest time | u64 latest time | u32 CRC-32C of these 24 bytes
//
// Notes are appended without fsync, and the file is replaced atomically when it has grown too large. A crash may leave a
// torn tail, so reading stops at the first bad note. A missing or unreadable file only loses times: it never stops a
// member. The file holds no keys or values, so it is not encrypted.
#pragma once

#include <cstddef>
#include <stop_token>
#include <string>
#include <thread>

#include "host/times/time_keeper.h"
#include "kernel/base/log.h"

namespace keyway::times {

// Returns the intact notes of the file, if there is one.
SavedNotes ReadTimeFile(const std::string& data_dir);

// Returns whether the file shows that the member has stored a client's write.
bool HasRecordedWrite(const std::string& data_dir);

// Saves new notes on a thread of its own, within a fifth of a second and when it is destroyed.
class TimeFileWriter {
 public:
  // `keeper` and `logger` must outlive this object. If `data_dir` is empty, nothing is saved.
  TimeFileWriter(const std::string& data_dir, TimeKeeper* keeper, Logger* logger);
  TimeFileWriter(const TimeFileWriter&) = delete;
  TimeFileWriter& operator=(const TimeFileWriter&) = delete;

 private:
  void SaveUntilStopped(const std::stop_token& stop);
  // Returns false and sets errno on failure.
  bool Save();

  const std::string path_;
  TimeKeeper* const keeper_;
  Logger* const logger_;
  // These two belong to the thread. The first write replaces the file, which removes a torn tail.
  bool needs_replacing_ = true;
  size_t file_note_count_ = 0;

  std::jthread thread_;
};

}  // namespace keyway::times
