// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstdint>

#include "keyway/kv_store.h"

namespace keyway {

// Estimates the size of all keys and values in a started store from a few hundred samples. The size of the files does
// not tell it, because an engine may compress or pad the data. A part that cannot be read counts as empty.
uint64_t EstimateStoreBytes(const kw_kv_store& store, kw_plugin* plugin);

}  // namespace keyway
