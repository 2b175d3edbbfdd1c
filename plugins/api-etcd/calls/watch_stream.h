// SPDX-License-Identifier: Apache-2.0
//
// The Watch RPC: any number of watches on one stream. Batches of the kernel are turned into responses
// on the I/O thread; credit goes back when the bytes have left for the socket.
//
// Events for which the connection has no room are not kept. Their watch leaves the kernel, and goes on from
// the first revision that it lacks when the client has read: the kernel has them, once for all. As with
// etcd, it is cancelled if they were compacted meanwhile.
#pragma once

#include <deque>
#include <optional>
#include <string>
#include <vector>

#include "absl/container/btree_map.h"
#include "absl/container/btree_set.h"
#include "codec/encode.h"
#include "sockets/io_thread.h"
#include "http2/stream.h"

namespace etcdserverpb {
class WatchCreateRequest;
}

namespace keyway::api_etcd {

class WatchStream final : public StreamHandler {
 public:
  explicit WatchStream(Stream* stream);
  ~WatchStream() override { Stop(); }

  // Hands `count` batches of one delivery to their streams. On the I/O thread of the sink.
  static void Dispatch(IoThread* io, const kw_delivery& delivery, size_t first, size_t count);

  void OnMessage(kw_slice message) override;
  void OnHalfClose() override {}
  void OnConsumed() override;
  bool WantsMessages() const override { return answer_count_ < kWatchAnswersMax && !deferred_.has_value(); }
  void Stop() override;

 private:
  enum class Phase : uint8_t {
    kOpen,     // The kernel sends events.
    kLeaving,  // It was asked to stop, for want of room; its last batch is still to come.
    kBehind,   // It does not know of the watch.
    kCompacted  // Nor ever will. As with etcd the id is taken, and the stream has no progress, until the client
                // cancels the watch, too.
  };
  // Belongs to its stream until that drops it, then lives on until the kernel's CANCELED batch.
  struct Watch {
    WatchStream* maybe_stream = nullptr;
    uint64_t kernel_id = 0;
    int64_t id = 0;  // While it is in opening_, the id that the client asked for; 0: any.
    std::string key;
    std::string end;
    uint32_t flags = 0;  // KW_WATCH_
    Phase phase = Phase::kOpen;
    bool is_opening = false;       // the kernel was asked, and has not answered
    bool is_redirectable = false;  // The kernel has it with KW_WATCH_REDIRECTABLE.
    bool is_fragmented = false;
    bool wants_progress = false;
    bool is_created = false;        // the created response was sent
    bool is_fresh = false;          // events were sent since the last progress tick
    bool is_listed = false;         // in returnable_
    uint64_t credit_bytes = 0;
    uint64_t returnable_bytes = 0;     // credit that was not given back yet
    int64_t next_revision = 0;         // The client has every event before this revision.
    uint64_t missed_bytes = 0;         // what the kernel sent from there on, until it sends it again
    bool is_poor = false;              // There is no room for more than one revision at a time.
    Account* maybe_account = nullptr;  // where it is counted after it was dropped

    bool has_prev() const { return (flags & KW_WATCH_PREV_KV) != 0; }
    size_t bytes() const { return CostOf(key, end); }
    // The kernel has a second copy of the keys.
    static size_t CostOf(std::string_view first, std::string_view last) {
      return kWatchBytes + 2 * (first.size() + last.size());
    }
  };
  struct Sent {
    uint64_t end = 0;  // position in the stream's body after the message
    int64_t watch_id = 0;
    uint64_t kernel_id = 0;
    uint64_t credit_bytes = 0;
  };
  // A request whose outcome or place in the response order depends on the watches in opening_.
  struct Deferred {
    std::string_view refusal;  // The reason to refuse a create request with. Empty for a cancel request.
    int64_t cancel_id = 0;
  };
  struct StreamTimer : TimerWheel::Timer {
    WatchStream* stream = nullptr;
  };
  static WatchStream* Of(TimerWheel::Timer* timer) { return static_cast<StreamTimer*>(timer)->stream; }

  void Create(const etcdserverpb::WatchCreateRequest& request);
  // Opens a watch again that the kernel has ended after `revision`, without the client noticing.
  void Reopen(Watch* watch, int64_t revision);
  void Refuse(std::string_view reason);
  // Sends the refusal after the responses to all earlier create requests.
  void RefuseInOrder(std::string_view reason);
  void Open(const etcdserverpb::WatchCreateRequest& request, std::string_view key);
  // Handles the kernel's decision on a watch in opening_.
  void OnFirstBatch(Watch* watch, const kw_delivery& delivery, const kw_watch_batch& batch);
  // Assigns the id and adds the watch to watches_.
  void Register(Watch* watch);
  void RunDeferred();
  // Has the kernel send the events from `start_revision` on.
  void Ask(Watch* watch, int64_t start_revision);
  void Cancel(int64_t id);
  void RequestProgress();
  void RequestOwedProgress();
  void FallBehind(Watch* watch, const kw_watch_batch& batch);
  void OnLeft(Watch* watch);
  void CatchUp();
  void OnBatch(Watch* watch, const kw_delivery& delivery, const kw_watch_batch& batch);
  void OnGroupProgress(uint64_t generation, const EncodedHeader& header);
  void OnCanceled(Watch* watch, const EncodedHeader& header, const kw_watch_batch& batch);
  void SendEvents(Watch* watch, const kw_delivery& delivery, const kw_watch_batch& batch);
  void SendRevisions(const Watch& watch, const kw_delivery& delivery, const kw_watch_batch& batch);
  void SendFragments(const Watch& watch, WatchResponse response);
  void SendResponse(const WatchResponse& response);
  // One that is no event.
  void SendAnswer(const WatchResponse& response);
  void SendCreated(Watch* watch, const EncodedHeader& header);
  void Drop(Watch* watch);
  void LetGo(Watch* watch);
  void Remove(Watch* watch);
  static void Destroy(IoThread* io, Watch* watch);
  EncodedHeader CurrentHeader() const;
  void OnProgressTick();
  void ReturnCredits();

  Stream* const stream_;
  IoThread* const io_;
  const uint64_t serial_;
  absl::btree_map<int64_t, Watch*> watches_;  // No hash table: the client chooses the ids.
  // Watches that the kernel has not accepted yet. As in etcd, a watch takes its id only once it is authorized.
  absl::btree_set<Watch*> opening_;
  std::optional<Deferred> deferred_;  // No further message is read while it is set.
  int64_t next_id_ = 0;
  int64_t last_revision_ = 0;
  std::deque<Sent> sent_;
  std::deque<int64_t> returnable_;  // watches with returnable_bytes, and some that had
  std::deque<int64_t> behind_;      // and maybe some that are not any more
  size_t not_open_count_ = 0;
  uint32_t generation_ = 0;         // how often a watch was made, or fell behind
  uint64_t catching_up_bytes_ = 0;  // asked for again, and not here yet
  size_t answer_count_ = 0;         // since all of them had been taken
  uint64_t answers_end_ = 0;        // position in the stream's body after the last one
  struct {
    uint64_t next_ns = 0;         // The kernel is not asked again before then.
    size_t unanswered_count = 0;  // The kernel may be asked more often than the client has asked.
  } progress_requests_;
  struct {
    int64_t from_id = INT64_MIN;  // where OnProgressTick() goes on
    bool has_work = false;        // a watch that wants progress was seen, or made, since the last tick
  } tick_;
  StreamTimer progress_timer_;
  StreamTimer credit_timer_;
  StreamTimer catch_up_timer_;
  StreamTimer ask_progress_timer_;
  StreamTimer owed_progress_timer_;
  bool is_redirectable_ = false;
  bool is_stopped_ = false;
};

}  // namespace keyway::api_etcd
