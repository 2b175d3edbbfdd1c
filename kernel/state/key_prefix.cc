// SPDX-License-Identifier: Apache-2.0
#include "kernel/state/key_prefix.h"

#include "absl/strings/escaping.h"
#include "absl/strings/string_view.h"

namespace keyway::core {

std::string QuotePrefix(std::string_view prefix) {
  constexpr size_t kShownBytesMax = 100;
  const auto escape = [](std::string_view text) {
    return absl::CHexEscape(absl::string_view(text.data(), text.size()));
  };
  std::string_view shown = prefix.substr(0, kShownBytesMax);
  while (escape(shown).size() > kShownBytesMax) shown.remove_suffix(1);
  return '"' + escape(shown) + (shown.size() < prefix.size() ? "...\"" : "\"");
}

}  // namespace keyway::core
