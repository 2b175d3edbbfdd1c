// SPDX-License-Identifier: Apache-2.0
#include "rewind/batches.h"

#include <chrono>
#include <utility>
#include <vector>

namespace keyway::ctl {

Fault SendInBatches(Client* client, const ChangeList& changes, BatchLimits limits, Progress* progress,
                    const std::function<Fault(std::span<KeyChange>)>& send) {
  constexpr size_t kChangeOverheadBytes = 64;  // It covers the numbers of a change in any encoding.
  std::vector<KeyChange> batch;
  size_t batch_bytes = 0;
  uint64_t sent_count = 0;
  const auto flush = [&]() -> Fault {
    if (batch.empty()) return {};
    if (const int code = client->SleepUntil(std::chrono::steady_clock::now()); code != kOk)
      return {code, "interrupted"};
    Fault fault = send(batch);
    sent_count += batch.size();
    progress->Report("writing", sent_count, CountWrites(changes.counts()));
    batch.clear();
    batch_bytes = 0;
    return fault;
  };
  for (const bool frees_space : {true, false}) {
    Fault fault = changes.ForEach([&](KeyChange change) -> Fault {
      if (change.head.kind >= KeyChange::kSkip || change.head.frees_space != frees_space) return {};
      const size_t bytes = (2 * change.key.size()) + change.head.value_bytes + kChangeOverheadBytes;
      if (batch.size() == limits.keys_max || batch_bytes + bytes > limits.bytes_max) {
        if (Fault failure = flush(); failure.code != kOk) return failure;
      }
      batch_bytes += bytes;
      batch.push_back(std::move(change));
      return {};
    });
    if (fault.code == kOk) fault = flush();
    if (fault.code != kOk) return fault;
  }
  return {};
}

}  // namespace keyway::ctl
