// SPDX-License-Identifier: Apache-2.0
#include "kernel/engine/engine.h"

namespace keyway::core {
namespace {

// A call of the plugin's reclaim(). It owns itself, since it may end as late as with the plugin's stop.
struct ReclaimCall : kw_completion {
  explicit ReclaimCall(std::shared_ptr<Reclaimed> result) : kw_completion{}, out(std::move(result)) {
    done = &End;
  }
  static void End(kw_completion* self, int32_t code, const kw_error* error) {
    const std::unique_ptr<ReclaimCall> call(static_cast<ReclaimCall*>(self));
    call->out->code = code;
    if (error != nullptr) call->out->error = error->text;
    call->out->is_done.store(true);
  }

  const std::shared_ptr<Reclaimed> out;
};

}  // namespace

std::shared_ptr<const Reclaimed> Engine::Reclaim() {
  auto reclaimed = std::make_shared<Reclaimed>();
  executor_->Run(
      Lane::kScan,  // A plugin may do all of it in the call.
      [store = store_, reclaimed] {
        auto* const call = new ReclaimCall(reclaimed);
        const bool is_able = (store.table->caps & KW_KV_CAP_RECLAIM) != 0;
        const int32_t code = is_able ? store.table->reclaim(store.plugin, call) : KW_OK;
        if (code != KW_PENDING) ReclaimCall::End(call, code, nullptr);
      },
      [] {});
  return reclaimed;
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
