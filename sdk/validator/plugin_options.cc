// SPDX-License-Identifier: Apache-2.0
#include "plugin_options.h"

#include <string_view>

#include "keyway/descriptor.h"
#include "keyway/option.h"
#include "keyway/slice.hpp"

namespace keyway::ctl {
namespace {

// A default stands in the schema as it would in the file: with quotes or without.
std::string Unquoted(std::string_view text) {
  const bool quoted = text.size() >= 2 && text.front() == '"' && text.back() == '"';
  return std::string(quoted ? text.substr(1, text.size() - 2) : text);
}
std::vector<std::string> QuotedParts(std::string_view text) {
  std::vector<std::string> parts;
  for (size_t at = text.find('"'); at != std::string_view::npos; at = text.find('"', at)) {
    const size_t end = text.find('"', at + 1);
    if (end == std::string_view::npos) break;
    parts.emplace_back(text.substr(at + 1, end - at - 1));
    at = end + 1;
  }
  return parts;
}

}  // namespace

std::string AnyValue(const kw_config_field& field, const std::string& path) {
  kw_option_type type;
  if (kw_parse_option_type(field.type, &type) == 0) return "";
  switch (type.kind) {
    case KW_OPTION_BOOL:
      return "false";
    case KW_OPTION_INT:
    case KW_OPTION_BYTES:
      return std::to_string(type.min);
    case KW_OPTION_DURATION:
      return std::to_string(type.min) + "ms";
    case KW_OPTION_ENUM:
      return std::string(View(type.choices).substr(0, View(type.choices).find('|')));
    case KW_OPTION_PATH:
      return path;
    default:
      return "test";
  }
}

std::string ConvertOption(const std::string& type, const std::string& text, std::string* out) {
  kw_option_type parsed;
  int64_t number = 0;
  if (kw_parse_option_type(type.c_str(), &parsed) == 0) return "the schema has the unknown type " + type;
  const bool is_secret = parsed.kind == KW_OPTION_SECRET;
  if (kw_is_option_value(&parsed, Slice(text), &number) == 0) {
    return "expected " + type + ", got " +
           (is_secret ? "an invalid value (hidden because it is a secret)" : "\"" + text + "\"");
  }
  const bool is_number = parsed.kind >= KW_OPTION_INT && parsed.kind <= KW_OPTION_DURATION;
  *out = is_number ? std::to_string(number) : text;
  return "";
}

std::string ReadOptions(const kw_descriptor& plugin, const std::vector<std::string>& given,
                        PluginOptions* out) {
  std::string known;
  for (size_t i = 0; i < plugin.field_count; ++i)
    known += (i == 0 ? "" : ", ") + std::string(plugin.fields[i].key);
  for (const std::string& one : given) {
    const std::string key = one.substr(0, one.find('='));
    if (key.size() == one.size()) return "\"" + one + "\": expected KEY=VALUE";
    bool found = false;
    for (size_t i = 0; i < plugin.field_count; ++i) found = found || key == plugin.fields[i].key;
    if (!found) return "\"" + key + "\": " + plugin.id + " has no such option; it has " + known;
  }
  for (size_t i = 0; i < plugin.field_count; ++i) {
    const kw_config_field& field = plugin.fields[i];
    const std::string key = field.key, type = field.type;
    std::vector<std::string> values;
    for (const std::string& one : given) {
      if (one.substr(0, one.find('=')) == key) values.push_back(one.substr(key.size() + 1));
    }
    if (values.size() > 1 && type != "strings") return "\"" + key + "\" is given twice";
    if (values.empty() && field.fallback == nullptr) {
      return "\"" + key + "\" is missing: " + (field.doc == nullptr ? type : std::string(field.doc));
    }
    if (values.empty() && type == "strings") values = QuotedParts(field.fallback);
    if (values.empty() && type != "strings") values.push_back(Unquoted(field.fallback));
    for (const std::string& value : values) {
      std::string converted;
      const std::string error = ConvertOption(kw_is_optional_path(&field) != 0 ? "string" : type, value, &converted);
      if (!error.empty()) return "\"" + key + "\": " + error;
      out->emplace_back(key, converted);
    }
  }
  return "";
}

}  // namespace keyway::ctl
