// SPDX-License-Identifier: Apache-2.0
#include "output/quoting.h"

#include <nlohmann/json.hpp>
#include <span>

#include "absl/strings/str_replace.h"
#include "output/output.h"

namespace keyway::ctl {

std::string QuoteForTerminal(std::string_view bytes) {
  std::string escaped = absl::StrReplaceAll(std::string(bytes), {{"\"", R"(\")"}, {"\\", R"(\\)"}});
  escaped = EscapeControls(escaped, "");
  const bool is_plain = escaped.size() == bytes.size() && !bytes.starts_with(' ') && !bytes.ends_with(' ');
  return is_plain ? escaped : std::string("\"").append(escaped).append("\"");
}

std::string QuoteForShell(std::string_view text) {
  static constexpr std::pair<const char*, const char*> kEscapes[] = {
      {"\"", R"(\")"},      {"\\", R"(\\)"},         {"$", R"(\$)"},
      {"`", R"(\`)"},       {"!", R"("'!'")"},  // An interactive shell expands history inside double quotes.
      {"\n", R"("$'\n'")"},  // Scripts pick these lines out with grep, so a value must not start a new line.
      {"\r", R"("$'\r'")"}, {"\x1b", R"("$'\033'")"}};  // A terminal would execute the escape sequence.
  return '"' + absl::StrReplaceAll(std::string(text), std::span(kEscapes)) + '"';
}

std::string QuoteForToml(const std::string& text) {
  // A JSON string is a valid TOML string, except that TOML also requires DEL to be escaped.
  const std::string json =
      nlohmann::json(text).dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
  return absl::StrReplaceAll(json, {{"\x7f", "\\u007f"}});
}

}  // namespace keyway::ctl
