// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <utility>
#include <vector>

#include "kernel/base/limits.h"
#include "kernel/engine/engine.h"
#include "kernel/engine/records.h"
#include "kernel/replica/integrity/damage.h"

namespace keyway::core {

// Reads records on the lane, then calls `then` on [core] with one for each revision, or for the first ones if they are
// large; one without a value is not there. What is not as it was written counts as damage. Both parts outlive that.
inline void ReadRecords(Engine* engine, Damage* damage, Lane lane, std::vector<mvcc::Revision> revisions,
                        std::function<void(std::vector<SharedBytes>)> then) {
  engine->Read<Records>(
      lane,
      [engine, revisions = std::move(revisions)](Records* out) {
        engine->ReadRecords(revisions, kReadBytes, out);
      },
      [damage, then = std::move(then)](Records* found) {
        if (found->code != KW_OK) damage->OnReadError(found->code, found->error);
        then(std::move(found->records));
      });
}

}  // namespace keyway::core
