// SPDX-License-Identifier: Apache-2.0
//
// StoreWriter: the only way to write the engine. Used on the [store] lane, and on [control] before the lanes
// run.
#pragma once

#include <memory>
#include <string>

#include "kernel/base/failure.h"
#include "kernel/engine/kept_meta.h"
#include "kernel/state/store_batch.h"
#include "keyway/kv_store.h"

namespace keyway::core {

class StoreWriter {
 public:
  StoreWriter(kw_plugin* plugin, const kw_kv_store* store, size_t ops_per_call)
      : plugin_(plugin), store_(store), ops_per_call_(ops_per_call) {}

  // Writes the batch and makes it durable. One entry may delete a million keys, a disk may be slow, and no call of
  // the engine is to take long: then new records go ahead of the rest, in calls of their own. A crash between them leaves records
  // above the applied revision; they count as absent, and come again when the entry is applied again.
  //
  // False with `error` set: what the engine holds is unknown then, and what comes next may build on it (a chunk
  // of a snapshot on the mark that the engine is partial). So every later batch fails with the same error, and
  // the engine is not called any more: only a start, which reads it back, can tell.
  [[nodiscard]] bool Write(const StoreBatch& batch, std::string* error);

  // [control] First thing, of an engine that keeps nothing over a restart: empties it, and puts back what the log plugin
  // has kept of its meta table. From then on that is kept there with each write.
  [[nodiscard]] bool KeepMetaIn(kw_plugin* log_plugin, const kw_log_store* log, std::string* error);

  FailureReason failure_reason() const { return failure_reason_; }

 private:
  bool Call(const kw_kv_op* ops, size_t count, std::string* error);
  bool Fail(const char* reason, std::string* error);

  kw_plugin* const plugin_;
  const kw_kv_store* const store_;
  const size_t ops_per_call_;
  std::unique_ptr<KeptMeta> maybe_kept_;
  std::string failure_;  // Of the first batch that failed.
  FailureReason failure_reason_ = FailureReason::kOther;
};

}  // namespace keyway::core
