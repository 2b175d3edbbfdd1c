// SPDX-License-Identifier: Apache-2.0
#include "kernel/engine/engine.h"

#include <condition_variable>
#include <mutex>

namespace keyway::core {
namespace {

struct Reclaimed {
  int32_t code = KW_PENDING;
  std::string error;
  std::mutex mutex;
  std::condition_variable done;
};

// Waits for the plugin. Not on [core].
void ReclaimNow(const StorePlugin& store, Reclaimed* out) {
  kw_completion completion{};
  completion.ctx = out;
  completion.done = [](kw_completion* self, int32_t code, const kw_error* error) {
    auto* const out = static_cast<Reclaimed*>(self->ctx);
    std::lock_guard lock(out->mutex);
    out->code = code;
    if (error != nullptr) out->error = error->text;
    out->done.notify_all();
  };
  const int32_t code = store.table->reclaim(store.plugin, &completion);
  std::unique_lock lock(out->mutex);
  if (code != KW_PENDING) out->code = code;
  out->done.wait(lock, [&] { return out->code != KW_PENDING; });
}

}  // namespace

void Engine::Reclaim(std::function<void(int32_t code, const std::string& error)> then) {
  auto reclaimed = std::make_shared<Reclaimed>();
  executor_->Run(
      Lane::kScan,  // Snapshots wait. On kSweep the scrub would, which is what ends a passing damage.
      [store = store_, reclaimed] {
        if ((store.table->caps & KW_KV_CAP_RECLAIM) != 0) {
          ReclaimNow(store, reclaimed.get());
        } else {
          reclaimed->code = KW_OK;
        }
      },
      [reclaimed, then = std::move(then)] { then(reclaimed->code, reclaimed->error); });
}

void Engine::Write(StoreBatch batch, std::function<void()> then) {
  struct Work {
    StoreBatch batch;
    std::string error;
  };
  auto work = std::make_shared<Work>();
  work->batch = std::move(batch);
  executor_->Run(
      Lane::kStore,
      [this, work] {
        if (writer_.Write(work->batch, &work->error)) work->error.clear();
        work->batch = {};  // Here, since there may be a million records to be given up.
      },
      [this, work, then = std::move(then)] { work->error.empty() ? then() : fail_(work->error); });
}

void Engine::WriteMeta(std::string_view key, std::string_view value, std::function<void()> then) {
  StoreBatch batch;
  batch.Put(kTableMeta, key, SharedBytes::Copy(value));
  Write(std::move(batch), std::move(then));
}

bool Engine::Stats(kw_kv_stats* stats) const {
  *stats = {};
  stats->size = sizeof *stats;
  kw_error error{};
  error.size = sizeof error;
  return store_.table->stats(store_.plugin, stats, &error) == KW_OK;
}

}  // namespace keyway::core
