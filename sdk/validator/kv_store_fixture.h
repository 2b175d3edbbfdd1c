// SPDX-License-Identifier: Apache-2.0
//
// A store of the engine under test, in a directory of its own.
#pragma once

#include <cstdio>
#include <string>

#include "store.h"
#include "subject.h"

namespace keyway::validator {

// "v..." as a person reads it.
inline std::string Brief(std::string_view bytes) {
  std::string text = "\"";
  for (const char c : bytes.substr(0, 24)) {
    char escaped[8];
    std::snprintf(escaped, sizeof escaped, c >= ' ' && c < 127 ? "%c" : "\\x%02x", c & 255);
    text += escaped;
  }
  return text + (bytes.size() > 24 ? "...\" (" + std::to_string(bytes.size()) + " bytes)" : "\"");
}

class KvStore : public ::testing::Test {
 protected:
  ~KvStore() override { store_.Stop(); }

  const kw_descriptor& engine() const { return Provider(KW_KV_STORE); }
  int32_t Open() { return store_.Open(engine(), {{"dir", directory_}}); }
  bool Has(uint32_t capability) const { return (store_.table->caps & capability) != 0; }

  Pairs ReadTable(uint32_t table) {
    kw_kv_view* const view = store_.OpenView();
    if (view == nullptr) return {};
    const Pairs pairs = store_.Scan(view, table);
    store_.CloseView(view);
    return pairs;
  }

  std::string directory_ = Scratch() + "/store";
  Store store_;
};

}  // namespace keyway::validator
