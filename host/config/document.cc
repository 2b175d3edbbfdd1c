// SPDX-License-Identifier: Apache-2.0
//
// The one file of the server that compiles toml++ (header-only, without exceptions).
#include "host/config/document.h"

#include <algorithm>
#include <charconv>
#include <sstream>

#include "host/config/bounds.h"

#define TOML_HEADER_ONLY 1
#define TOML_EXCEPTIONS 0
#define TOML_ENABLE_FORMATTERS 0
#define TOML_ENABLE_WINDOWS_COMPAT 0
#include <toml++/toml.h>

namespace keyway {
namespace {

SourcePlace PlaceOf(const toml::source_region& region) {
  return {static_cast<uint32_t>(region.begin.line), static_cast<uint32_t>(region.begin.column)};
}

const char* KindName(const toml::node& node) {
  switch (node.type()) {
    case toml::node_type::date:
      return "a date";
    case toml::node_type::time:
      return "a time";
    case toml::node_type::date_time:
      return "a date and time";
    case toml::node_type::table:
      return "a table";
    case toml::node_type::array:
      return "an array with elements that are not strings";
    default:
      return "a value";
  }
}

void ReadValue(const toml::node& node, RawValue* out) {
  out->place = PlaceOf(node.source());
  out->places = {out->place};
  if (const auto* boolean = node.as_boolean()) {
    out->kind = RawValue::Kind::kBool;
    out->text = boolean->get() ? "true" : "false";
  } else if (const auto* integer = node.as_integer()) {
    out->kind = RawValue::Kind::kInt;
    out->text = std::to_string(integer->get());
  } else if (const auto* number = node.as_floating_point()) {
    char text[32];  // The shortest text that reads back exactly, because a size may be written as 1.234567e9.
    out->kind = RawValue::Kind::kFloat;
    out->text.assign(text, std::to_chars(text, text + sizeof text, number->get()).ptr);
  } else if (const auto* string = node.as_string()) {
    out->kind = RawValue::Kind::kString;
    out->text = string->get();
  } else if (const auto* array = node.as_array();
             array != nullptr && (array->empty() || array->is_homogeneous<std::string>())) {
    out->kind = RawValue::Kind::kStrings;
    out->places.clear();
    for (const toml::node& element : *array) {
      out->elements.push_back(element.as_string()->get());
      out->places.push_back(PlaceOf(element.source()));
    }
  } else {
    out->kind = RawValue::Kind::kOther;
    out->text = KindName(node);
  }
}

// Returns the place of the first key that is too long, counting the `bytes_above` of the tables above it.
std::optional<SourcePlace> FindOverlongKey(const toml::node& node, size_t bytes_above) {
  if (const toml::array* array = node.as_array()) {
    for (const toml::node& element : *array) {
      if (const auto place = FindOverlongKey(element, bytes_above)) return place;
    }
  } else if (const toml::table* table = node.as_table()) {
    for (auto&& [key, value] : *table) {
      const size_t bytes = bytes_above + key.str().size();
      if (bytes > kTomlKeyBytesMax) return PlaceOf(key.source());
      if (const auto place = FindOverlongKey(value, bytes + 1)) return place;
    }
  }
  return std::nullopt;
}

// Explains a syntax error in a line that has an [auth] or [[auth]] header after another one.
std::optional<std::string> ExplainRepeatedAuth(std::string_view text, uint32_t error_line) {
  bool has_table = false, has_element = false;
  std::istringstream lines{std::string(text)};
  std::string line;
  for (uint32_t number = 1; number <= error_line && std::getline(lines, line); ++number) {
    line.resize(std::min(line.size(), line.find('#')));
    std::erase_if(line, [](char c) { return c == ' ' || c == '\t' || c == '\r'; });
    const bool is_table = line == "[auth]", is_element = line == "[[auth]]";
    if (number == error_line && ((has_table && (is_table || is_element)) || (has_element && is_table))) {
      return "[auth] allows only one authenticator; to configure several, write [[auth]] above each of them";
    }
    has_table = has_table || is_table;
    has_element = has_element || is_element;
  }
  return std::nullopt;
}

// Flattens `table`; CheckTomlBounds() has bounded the depth of nesting.
void ReadTable(const toml::table& table, const std::vector<std::string>& parents,
               std::vector<RawValue>* out) {
  for (auto&& [key, node] : table) {
    std::vector<std::string> path = parents;
    path.emplace_back(key.str());
    if (const toml::table* nested = node.as_table(); nested != nullptr && !nested->empty()) {
      ReadTable(*nested, path, out);
      continue;
    }
    RawValue& value = out->emplace_back();
    for (const std::string& part : path) value.key.append(value.key.empty() ? "" : ".").append(part);
    value.path = std::move(path);
    value.key_place = PlaceOf(key.source());
    ReadValue(node, &value);
  }
}

bool Earlier(const SourcePlace& a, const SourcePlace& b) {
  return a.line != b.line ? a.line < b.line : a.column < b.column;
}

RawSection ReadSection(std::string_view name, const toml::table& table) {
  RawSection section;
  section.name = name;
  section.label = name;
  section.place = PlaceOf(table.source());
  ReadTable(table, {}, &section.values);
  std::stable_sort(section.values.begin(), section.values.end(),
                   [](const RawValue& a, const RawValue& b) { return Earlier(a.key_place, b.key_place); });
  return section;
}

}  // namespace

void ApplyOverride(const Override& given, Document* document) {
  auto section = std::ranges::find(document->sections, given.section, &RawSection::name);
  if (section == document->sections.end()) {
    section = document->sections.emplace(section);
    section->name = section->label = given.section;
  }
  std::erase_if(section->values, [&](const RawValue& value) { return value.key == given.key; });
  RawValue& value = section->values.emplace_back();
  value.key = given.key;
  value.path = {given.key};
  value.kind = given.is_list ? RawValue::Kind::kStrings : RawValue::Kind::kString;
  value.key_place = value.place = {.line = kOverrideLine};
  if (!given.is_list) value.text = given.text;
  for (size_t begin = 0; given.is_list && begin < given.text.size();) {
    const size_t end = std::min(given.text.find(',', begin), given.text.size());
    value.elements.push_back(given.text.substr(begin, end - begin));
    begin = end + 1;
  }
  value.places.assign(given.is_list ? value.elements.size() : 1, value.place);
}

std::string FormatError(std::string_view file, const ConfigError& error) {
  std::string text(file);
  if (error.place.line == kOverrideLine) {
    text.append(" (overridden by a KEYWAY_ environment variable)");
  } else if (error.place.line != 0) {
    text.append(":").append(std::to_string(error.place.line));
    text.append(":").append(std::to_string(error.place.column));
  }
  return text.append(": ").append(error.message);
}

std::string QuoteToml(std::string_view text) {
  std::string out = "\"";
  for (char c : text) {
    const auto byte = static_cast<unsigned char>(c);
    if (c == '"' || c == '\\') {
      out.push_back('\\');
      out.push_back(c);
    } else if (byte < 0x20 || byte == 0x7f) {
      constexpr char kHex[] = "0123456789ABCDEF";
      out.append("\\u00").append(1, kHex[byte >> 4]).append(1, kHex[byte & 15]);
    } else {
      out.push_back(c);
    }
  }
  return out.append("\"");
}

std::string KeyToml(std::string_view key) {
  const bool bare = !key.empty() && std::all_of(key.begin(), key.end(), [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_' || c == '-';
  });
  return bare ? std::string(key) : QuoteToml(key);
}

std::string RawValue::Literal() const {
  switch (kind) {
    case Kind::kBool:
    case Kind::kInt:
    case Kind::kFloat:
    case Kind::kOther:
      return text;
    case Kind::kString:
      return QuoteToml(text);
    case Kind::kStrings: {
      std::string out = "[";
      for (const std::string& element : elements) {
        if (out.size() > 1) out.append(", ");
        out.append(QuoteToml(element));
      }
      return out.append("]");
    }
  }
  return text;
}

std::string RawValue::Shown() const {
  constexpr size_t kShownMax = 60;
  std::string literal = Literal();
  if (literal.size() > kShownMax) literal.resize(kShownMax), literal.append("...");
  return literal;
}

Document ParseDocument(std::string_view text, std::vector<ConfigError>* errors) {
  Document document;
  if (std::optional<ConfigError> error = CheckTomlBounds(text)) {
    errors->push_back(*std::move(error));
    return document;
  }
  toml::parse_result result = toml::parse(text);
  if (!result) {
    const toml::parse_error& error = result.error();
    std::string message(error.description());
    // A number that is none is quoted, and may be a secret without its quotes.
    for (const std::string_view rest : {"' is not representable", "' could not be interpreted"}) {
      const size_t end = message.find(rest), begin = message.find('\'');
      if (end != std::string::npos && begin < end) message.replace(begin, end + 1 - begin, "the value");
    }
    const SourcePlace place = PlaceOf(error.source());
    errors->push_back({place, ExplainRepeatedAuth(text, place.line).value_or(message)});
    return document;
  }
  if (const std::optional<SourcePlace> place = FindOverlongKey(result.table(), 0)) {
    errors->push_back({*place, "a key is longer than " + std::to_string(kTomlKeyBytesMax) + " bytes"});
    return document;
  }
  for (auto&& [key, node] : result.table()) {
    const toml::array* array = node.as_array();
    if (const toml::table* table = node.as_table()) {
      document.sections.push_back(ReadSection(key.str(), *table));
    } else if (array != nullptr && !array->empty() && array->is_homogeneous<toml::table>()) {
      size_t ordinal = 0;
      for (const toml::node& element : *array) {
        RawSection section = ReadSection(key.str(), *element.as_table());
        section.is_element = true;
        if (array->size() > 1) section.label.append("[" + std::to_string(ordinal) + "]");
        ++ordinal;
        document.sections.push_back(std::move(section));
      }
    } else {
      errors->push_back(
          {PlaceOf(key.source()), std::string(key.str()) + ": this key is outside any [section]"});
    }
  }
  std::stable_sort(document.sections.begin(), document.sections.end(),
                   [](const RawSection& a, const RawSection& b) { return Earlier(a.place, b.place); });
  return document;
}

std::optional<RawValue> ParseLiteral(std::string_view text) {
  toml::parse_result result = toml::parse("value = " + std::string(text));
  if (!result || result.table().size() != 1) return std::nullopt;
  const toml::node* node = result.table().get("value");
  if (node == nullptr) return std::nullopt;
  RawValue value;
  ReadValue(*node, &value);
  value.place = {};
  return value;
}

}  // namespace keyway
