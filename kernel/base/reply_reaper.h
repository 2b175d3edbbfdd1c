// SPDX-License-Identifier: Apache-2.0
//
// ReplyReaper frees large replies on a thread of its own. A reply is released by the API thread that has sent it, and
// freeing a million records there would delay all other clients of that thread.
//
// A process has at most one reaper at a time. Without one, as in the simulator, the caller of Reply::Free() does the work.
#pragma once

#include <condition_variable>
#include <cstddef>
#include <deque>
#include <thread>

namespace keyway {

class Reply;

// Freeing a smaller reply takes well under a millisecond.
inline constexpr size_t kReapedRecordsMin = 4096;
inline constexpr size_t kReapedBytesMin = size_t{8} << 20;
// With so many replies waiting, callers free their own, so that memory cannot pile up.
inline constexpr size_t kReapedRepliesMax = 4;

class ReplyReaper {
 public:
  ReplyReaper();
  // Frees the replies that are still waiting.
  ~ReplyReaper();
  ReplyReaper(const ReplyReaper&) = delete;
  ReplyReaper& operator=(const ReplyReaper&) = delete;

  // [any] Returns false if the caller has to free `reply` itself.
  static bool TryTake(Reply* reply);

 private:
  void FreeReplies();

  // One mutex in reply_reaper.cc guards these and the pointer to the process's reaper.
  std::deque<Reply*> waiting_;
  bool is_stopping_ = false;
  std::condition_variable changed_;

  std::thread thread_;
};

}  // namespace keyway
