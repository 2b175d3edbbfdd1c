// SPDX-License-Identifier: Apache-2.0
#include "output/quoting.h"

#include <nlohmann/json.hpp>

#include "output/output.h"

namespace keyway::ctl {

std::string QuoteForTerminal(std::string_view bytes) {
  std::string escaped;
  for (const char c : bytes) {
    if (c == '"' || c == '\\') escaped += '\\';
    escaped += c;
  }
  escaped = EscapeControls(escaped, "");
  const bool is_plain = escaped.size() == bytes.size() && !bytes.starts_with(' ') && !bytes.ends_with(' ');
  return is_plain ? escaped : std::string("\"").append(escaped).append("\"");
}

std::string QuoteForShell(std::string_view text) {
  std::string out = "\"";
  for (const char c : text) {
    switch (c) {
      case '"':
      case '\\':
      case '$':
      case '`':
        out += {'\\', c};
        break;
      case '!':  // An interactive shell expands history inside double quotes.
        out += R"("'!'")";
        break;
      case '\n':  // Scripts pick these lines out with grep, so a value must not start a new line.
        out += R"("$'\n'")";
        break;
      case '\r':
        out += R"("$'\r'")";
        break;
      case '\x1b':  // A terminal would execute the escape sequence.
        out += R"("$'\033'")";
        break;
      default:
        out += c;
    }
  }
  return out + '"';
}

std::string QuoteForToml(const std::string& text) {
  // A JSON string is a valid TOML string, except that TOML also requires DEL to be escaped.
  std::string out;
  for (const char c : nlohmann::json(text).dump(-1, ' ', false, nlohmann::json::error_handler_t::replace)) {
    out += c == '\x7f' ? std::string("\\u007f") : std::string(1, c);
  }
  return out;
}

}  // namespace keyway::ctl
