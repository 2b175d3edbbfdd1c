// SPDX-License-Identifier: Apache-2.0
//
// Types of options, their texts, and the check of a section.
#include "host/config/schema.h"

#include <algorithm>
#include <numeric>

#include "kernel/base/bytes.h"
#include "keyway/descriptor.h"
#include "keyway/option.h"

namespace keyway {
namespace {

struct Unit {
  const char* name;
  int64_t factor;
};
// For people, the largest that fits.
constexpr Unit kByteUnits[] = {{"TiB", int64_t{1} << 40},
                               {"GiB", int64_t{1} << 30},
                               {"MiB", int64_t{1} << 20},
                               {"KiB", int64_t{1} << 10}};
constexpr Unit kDurationUnits[] = {{"h", 3600000}, {"m", 60000}, {"s", 1000}};

template <size_t kCount>
std::string ShowWith(const Unit (&units)[kCount], int64_t number, const char* smallest) {
  for (const Unit& unit : units) {
    if (number >= unit.factor && number % unit.factor == 0) {
      return std::to_string(number / unit.factor) + unit.name;
    }
  }
  return std::to_string(number) + smallest;
}

std::optional<int64_t> ParseWith(int (*parse)(kw_slice, int64_t*), std::string_view text) {
  int64_t number = 0;
  return parse(ToSlice(text), &number) != 0 ? std::optional(number) : std::nullopt;
}
std::optional<int64_t> ParseInt(std::string_view text) { return ParseWith(kw_parse_int, text); }

std::string ShowBytes(int64_t bytes) { return ShowWith(kByteUnits, bytes, ""); }
std::string ShowDuration(int64_t ms) { return ShowWith(kDurationUnits, ms, "ms"); }

std::string ShowRange(int64_t min, int64_t max, std::string (*show)(int64_t)) {
  return "from " + show(min) + " to " + show(max);
}

// The value as a plugin gets it, or nothing if `raw` is not of this type.
std::optional<std::vector<std::string>> Convert(const OptionType& type, const RawValue& raw) {
  using Kind = OptionType::Kind;
  auto bounded = [&](std::optional<int64_t> number) -> std::optional<std::vector<std::string>> {
    if (!number || *number < type.min || *number > type.max) return std::nullopt;
    return std::vector<std::string>{std::to_string(*number)};
  };
  const bool is_string = raw.kind == RawValue::Kind::kString;
  const bool is_number = raw.kind == RawValue::Kind::kInt || raw.kind == RawValue::Kind::kFloat;
  switch (type.kind) {
    case Kind::kBool:
      if (raw.kind != RawValue::Kind::kBool) return std::nullopt;
      return std::vector<std::string>{raw.text};
    case Kind::kPath:
      if (!is_string || raw.text.empty()) return std::nullopt;
      [[fallthrough]];
    case Kind::kString:
    case Kind::kSecret:
      // A plugin may use the value as a C string.
      if (!is_string || raw.text.find('\0') != std::string::npos) return std::nullopt;
      return std::vector<std::string>{raw.text};
    case Kind::kStrings:
      if (raw.kind != RawValue::Kind::kStrings) return std::nullopt;
      return raw.elements;
    case Kind::kInt:
      if (raw.kind != RawValue::Kind::kInt) return std::nullopt;
      return bounded(ParseInt(raw.text));
    case Kind::kBytes:
      return is_string || is_number ? bounded(ParseByteSize(raw.text)) : std::nullopt;
    case Kind::kDuration:
      return is_string || is_number ? bounded(ParseDurationMs(raw.text)) : std::nullopt;
    case Kind::kEnum:
      if (!is_string || std::find(type.choices.begin(), type.choices.end(), raw.text) == type.choices.end()) {
        return std::nullopt;
      }
      return std::vector<std::string>{raw.text};
  }
  return std::nullopt;
}

// A supplied text, such as a path, is never read as TOML.
RawValue ReadSuppliedValue(const OptionType& type, const std::string& text) {
  if (type.kind == OptionType::Kind::kInt) return ReadValueText(type, text);
  RawValue value;
  value.kind = RawValue::Kind::kString;
  value.text = text;
  return value;
}

}  // namespace

RawValue ReadValueText(const OptionType& type, std::string_view text) {
  using Kind = OptionType::Kind;
  const bool wants_string = type.kind != Kind::kBool && type.kind != Kind::kInt &&
                            type.kind != Kind::kBytes && type.kind != Kind::kStrings;
  auto parsed = ParseLiteral(text);
  if (parsed && (!wants_string || parsed->kind == RawValue::Kind::kString)) return *parsed;
  RawValue bare;
  bare.kind = RawValue::Kind::kString;
  bare.text = text;
  if (type.kind == Kind::kStrings && text.empty()) bare.kind = RawValue::Kind::kStrings;
  return bare;
}

std::optional<int64_t> ParseByteSize(std::string_view text) { return ParseWith(kw_parse_bytes, text); }
std::optional<int64_t> ParseDurationMs(std::string_view text) { return ParseWith(kw_parse_duration, text); }

std::optional<OptionType> ParseOptionType(const char* text) {
  kw_option_type parsed;
  if (kw_parse_option_type(text, &parsed) == 0) return std::nullopt;
  OptionType type{static_cast<OptionType::Kind>(parsed.kind), parsed.min, parsed.max, {}};
  for (std::string_view rest = ToView(parsed.choices); !rest.empty();) {
    const std::string_view choice = rest.substr(0, rest.find('|'));
    type.choices.emplace_back(choice);
    rest.remove_prefix(std::min(choice.size() + 1, rest.size()));
  }
  return type;
}

std::string OptionType::Describe() const {
  switch (kind) {
    case Kind::kBool:
      return "true or false";
    case Kind::kString:
    case Kind::kSecret:
      return "a string";
    case Kind::kPath:
      return "a path (a string that is not empty)";
    case Kind::kStrings:
      return "an array of strings";
    case Kind::kInt:
      return "an integer " + ShowRange(
                                 min, max, +[](int64_t number) { return std::to_string(number); });
    case Kind::kBytes:
      return "a size " + ShowRange(min, max, ShowBytes) + ", such as \"64MiB\"";
    case Kind::kDuration:
      return "a duration " + ShowRange(min, max, ShowDuration) + ", such as \"100ms\"";
    case Kind::kEnum: {
      std::string text = "one of";
      for (const std::string& choice : choices) {
        text.append(text.size() > 6 ? ", \"" : " \"").append(choice).append("\"");
      }
      return text;
    }
  }
  return "";
}

std::string OptionType::Show(const std::string& value) const {
  const std::optional<int64_t> number = ParseInt(value);
  if (number && kind == Kind::kBytes) return ShowBytes(*number);
  if (number && kind == Kind::kDuration) return *number == 0 ? "0s" : ShowDuration(*number);
  return value;
}

const Option* Options::Find(std::string_view key) const {
  for (const Option& option : list) {
    if (option.key == key) return &option;
  }
  return nullptr;
}

const std::string& Options::Text(std::string_view key) const {
  static const std::string kNone;  // After an error the option is missing.
  const Option* option = Find(key);
  return option == nullptr || option->values.empty() ? kNone : option->values.front();
}

int64_t Options::Number(std::string_view key) const { return ParseInt(Text(key)).value_or(0); }

const std::vector<std::string>& Options::Strings(std::string_view key) const {
  static const std::vector<std::string> kNone;
  const Option* option = Find(key);
  return option == nullptr ? kNone : option->values;
}

std::vector<kw_config_item> Options::Items() const {
  std::vector<kw_config_item> items;
  for (const Option& option : list) {
    for (const std::string& value : option.values) {
      items.push_back({option.key.c_str(), ToSlice(value), option.line, 0});
    }
  }
  return items;
}

size_t MeasureEditDistance(std::string_view word, std::string_view name) {
  // Damerau-Levenshtein with adjacent transpositions, three rows.
  std::vector<size_t> before(name.size() + 1), last(name.size() + 1), row(name.size() + 1);
  std::iota(last.begin(), last.end(), size_t{0});
  for (size_t i = 1; i <= word.size(); ++i) {
    row[0] = i;
    for (size_t j = 1; j <= name.size(); ++j) {
      row[j] = std::min({row[j - 1] + 1, last[j] + 1, last[j - 1] + (word[i - 1] != name[j - 1])});
      if (i > 1 && j > 1 && word[i - 1] == name[j - 2] && word[i - 2] == name[j - 1]) {
        row[j] = std::min(row[j], before[j - 2] + 1);
      }
    }
    before.swap(last);
    last.swap(row);
  }
  return last.back();
}

std::string DidYouMean(std::string_view word, std::span<const std::string> names) {
  constexpr size_t kWordMax = 64;
  if (word.size() > kWordMax) return "";
  const std::string* best = nullptr;
  size_t best_distance = std::max<size_t>(1, word.size() / 3) + 1;
  for (const std::string& name : names) {
    if (name.size() > kWordMax) continue;
    if (const size_t distance = MeasureEditDistance(word, name); distance < best_distance) {
      best_distance = distance;
      best = &name;
    }
  }
  return best == nullptr ? "" : ", did you mean \"" + *best + "\"?";
}

bool HasSecretName(std::string_view key) {
  if (key == "initial_root_password_file") return false;  // It is a path that may be empty.
  for (std::string_view word : {"password", "passphrase", "secret", "token"}) {
    if (key.find(word) != std::string_view::npos) return true;
  }
  return false;
}

Options CheckSection(const RawSection& section, std::span<const kw_config_field> fields,
                     std::span<const std::string_view> ignored,
                     const std::map<std::string, std::string>& supplied, std::vector<ConfigError>* errors) {
  std::vector<std::string> known;
  for (const kw_config_field& field : fields) known.emplace_back(field.key);
  for (const RawValue& value : section.values) {
    if (std::find(known.begin(), known.end(), value.key) != known.end()) continue;
    if (std::find(ignored.begin(), ignored.end(), value.key) != ignored.end()) continue;
    std::vector<std::string> names = known;
    names.insert(names.end(), ignored.begin(), ignored.end());
    errors->push_back(
        {value.key_place, section.label + "." + value.key + ": unknown key" + DidYouMean(value.key, names)});
  }
  Options options;
  for (const kw_config_field& field : fields) {
    const std::string name = section.label + "." + field.key;
    const auto type = ParseOptionType(field.type);
    if (!type) {
      errors->push_back({section.place, name + ": the schema has the unknown type \"" + field.type +
                                            "\" (a bug in the plugin)"});
      continue;
    }
    const RawValue* set = nullptr;
    for (const RawValue& value : section.values) {
      if (value.key == field.key) set = &value;
    }
    RawValue fallback;
    const auto given = supplied.find(field.key);
    if (set == nullptr && given != supplied.end()) {
      fallback = ReadSuppliedValue(*type, given->second);
    } else if (set == nullptr && field.fallback != nullptr) {
      fallback = ReadValueText(*type, field.fallback);
    } else if (set == nullptr) {
      errors->push_back({section.place, name + ": missing; expected " + type->Describe() +
                                            (field.doc == nullptr || *field.doc == '\0'
                                                 ? std::string()
                                                 : std::string(" (") + field.doc + ")")});
      continue;
    }
    const RawValue& raw = set != nullptr ? *set : fallback;
    const bool is_optional_path = kw_is_optional_path(&field) != 0;
    auto values = Convert(is_optional_path ? *ParseOptionType("string") : *type, raw);
    const bool is_text = type->kind == OptionType::Kind::kString || type->kind == OptionType::Kind::kStrings;
    const bool is_secret = type->kind == OptionType::Kind::kSecret || (is_text && HasSecretName(field.key));
    if (!values && set == nullptr && given != supplied.end() && !errors->empty())
      continue;  // Of one that is told.
    if (is_secret && set != nullptr && set->text == "***") {
      errors->push_back(
          {set->place, name + ": \"***\" is the printed placeholder for a secret; write the secret itself"});
      continue;
    }
    if (!values) {
      errors->push_back({raw.place.line != 0 ? raw.place : section.place,
                         name + ": expected " + (is_optional_path ? "a path" : type->Describe()) + ", got " +
                             (is_secret ? "another value (secret)" : raw.Shown()) +
                             (set == nullptr ? " as the default (a bug in the plugin)" : "")});
      continue;
    }
    Option& option = options.list.emplace_back();
    option.key = field.key;
    option.is_list = type->kind == OptionType::Kind::kStrings;
    option.values = std::move(*values);
    option.is_secret = is_secret;
    option.literal = !is_secret ? raw.Literal() : option.is_list ? "[\"***\"]" : "\"***\"";
    if (set == nullptr) continue;
    option.line = set->key_place.line;
    option.places = set->places;
  }
  return options;
}

}  // namespace keyway
