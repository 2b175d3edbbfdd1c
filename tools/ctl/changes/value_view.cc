// SPDX-License-Identifier: Apache-2.0
#include "changes/value_view.h"

#include <algorithm>
#include <format>
#include <ranges>
#include <utility>

#include "changes/line_diff.h"
#include "changes/secrets.h"
#include "changes/value_fields.h"
#include "keyway/base64.hpp"
#include "keyway/utf8.hpp"
#include "output/output.h"
#include "output/quoting.h"

namespace keyway::ctl {
namespace {

constexpr size_t kShownLineBytesMax = 200;
constexpr size_t kShownLinesMax =
    100;  // This applies to the removed, the added and the common lines separately.
constexpr size_t kContextLines = 2;
constexpr std::string_view kKubernetesEncryptedMagic = "k8s:enc:";

using MaybeValue = std::optional<std::string_view>;
using ShownLines = std::vector<std::string>;

bool IsBinaryValue(std::string_view value) {
  while (!value.empty()) {
    const size_t length = MeasureUtf8Character(value);
    if (length == 0 || value.front() == '\0') return true;
    value.remove_prefix(length);
  }
  return false;
}

// A long line is folded, so that a difference near its end is still within the limit on lines.
void AppendFoldedLine(std::string_view line, ShownLines* lines) {
  while (line.size() > kShownLineBytesMax) {
    size_t size = kShownLineBytesMax;
    while (size > kShownLineBytesMax - 3 && (line[size] & 0xc0) == 0x80) --size;
    lines->push_back(std::format("{}\\", line.substr(0, size)));
    line.remove_prefix(size);
  }
  lines->emplace_back(line);
}

ShownLines SplitTextLines(MaybeValue value, bool drops_last_newline) {
  ShownLines lines;
  if (!value) return lines;
  if (drops_last_newline) value->remove_suffix(1);
  if (value->empty()) return {""};
  for (const auto line : std::views::split(*value, '\n')) AppendFoldedLine(std::string_view(line), &lines);
  return lines;
}

ShownLines DumpHexLines(MaybeValue value) {
  constexpr size_t kRowBytes = 16;
  constexpr std::string_view kDigits = "0123456789abcdef";
  ShownLines lines;
  for (size_t offset = 0; value && offset < value->size(); offset += kRowBytes) {
    std::string hex;
    std::string text;
    for (const unsigned char byte : value->substr(offset, kRowBytes)) {
      hex += {kDigits[byte >> 4], kDigits[byte & 0xf], ' '};
      text += byte >= ' ' && byte < 0x7f ? static_cast<char>(byte) : '.';
    }
    lines.push_back(std::format("{:06x}  {:48} {}", offset, hex, text));
  }
  return lines;
}

// Returns nothing for a value that has no fields. An absent value has no lines.
std::optional<ShownLines> ListFieldLines(MaybeValue value) {
  ShownLines lines;
  if (!value) return lines;
  if (value->starts_with(kKubernetesEncryptedMagic))
    return ShownLines{"(The Kubernetes API server has encrypted this object.)"};
  const std::optional<std::vector<ValueField>> fields = DecodeValueFields(*value);
  if (!fields) return std::nullopt;
  for (const ValueField& field : *fields) {
    if (field.is_string && field.text.contains('\n') && !IsBinaryValue(field.text)) {
      for (const auto line : std::views::split(field.text, '\n'))
        AppendFoldedLine(std::format("{}| {}", field.path, std::string_view(line)), &lines);
    } else {
      AppendFoldedLine(std::format("{}{}{}", field.path, field.path.empty() ? "" : ": ",
                                   field.is_string ? Quoted(field.text) : field.text),
                       &lines);
    }
  }
  return lines;
}

ShownLines FormatDiffLines(const ShownLines& before, const ShownLines& after, size_t context_lines) {
  const std::vector<DiffLine> lines = DiffLines(before, after);
  ShownLines shown;
  size_t removed = 0;
  size_t added = 0;
  size_t common = 0;
  size_t hidden = 0;
  size_t next = 0;  // This is the index after that of the last shown line.
  for (size_t i = 0; i < lines.size(); ++i) {
    const char mark = lines[i].mark;
    const auto near =
        lines | std::views::take(i + context_lines + 1) | std::views::drop(i - std::min(i, context_lines));
    if (std::ranges::all_of(near, [](const DiffLine& line) { return line.mark == ' '; })) continue;
    if (++(mark == '-' ? removed : mark == '+' ? added : common) > kShownLinesMax) {
      hidden += mark == ' ' ? 0 : 1;
      continue;
    }
    if (context_lines != 0 && i != next) shown.emplace_back("...");
    shown.push_back(std::format("{} {}", mark, EscapeControls(lines[i].text, "\t")));
    next = i + 1;
  }
  if (hidden != 0)
    shown.push_back(std::format("... {} more lines differ. -w json has the whole values.", hidden));
  return shown;
}

}  // namespace

void ValueFlags::AddTo(Command* command) {
  command->Add("values", &shows_values, "Show how the values differ. Secret values are masked.")
      ->Add("reveal", &reveals_secrets, "Show how the values differ, including secret ones.")
      ->Add(
          "secret-prefix", &secret_prefixes,
          "Mask the values under this prefix, in addition to those that the console masks. May be repeated.");
}

void ValueFlags::AddClusterPrefixes(Client* client) {
  if (shows_values && !reveals_secrets) secret_prefixes.append_range(ReadSecretPrefixes(client));
}

bool ValueFlags::IsMasked(const mvccpb::KeyValue& version) const {
  return !reveals_secrets && !version.key().empty() &&
         IsSecretVersion(version.key(), version.value(), secret_prefixes);
}

std::vector<std::string> FormatValueDifference(std::optional<std::string_view> before,
                                               std::optional<std::string_view> after, bool is_hex) {
  if (before == after) return {};
  if (!is_hex) {
    const std::optional<ShownLines> fields_before = ListFieldLines(before);
    const std::optional<ShownLines> fields_after = ListFieldLines(after);
    if (fields_before && fields_after) {
      if (fields_before != fields_after) return FormatDiffLines(*fields_before, *fields_after, 0);
      if (after && after->starts_with(kKubernetesEncryptedMagic)) return *fields_after;
    }
    // Values with equal fields differ in their encoding, for example in white space.
  }
  if (is_hex || IsBinaryValue(before.value_or("")) || IsBinaryValue(after.value_or("")))
    return FormatDiffLines(DumpHexLines(before), DumpHexLines(after), kContextLines);
  const bool both_end_line = before.value_or("\n").ends_with('\n') && after.value_or("\n").ends_with('\n');
  return FormatDiffLines(SplitTextLines(before, both_end_line), SplitTextLines(after, both_end_line),
                         kContextLines);
}

void PrintValueDifference(const ValueFlags& flags, bool is_hex, const mvccpb::KeyValue& before,
                          const mvccpb::KeyValue& after) {
  const auto value_of = [](const mvccpb::KeyValue& version) {
    return version.key().empty() ? MaybeValue() : MaybeValue(version.value());
  };
  if (!flags.needs_values() || value_of(before) == value_of(after)) return;
  if (flags.IsMasked(before) || flags.IsMasked(after)) {
    PrintLine("    (The value is secret. --reveal shows it.)");
    return;
  }
  for (const std::string& line : FormatValueDifference(value_of(before), value_of(after), is_hex))
    PrintRawLine("    " + line);
}

Json FormatKeyJson(const std::string& key) {
  return {{"key", EncodeBase64(key)}, {"key_text", QuoteForTerminal(key)}};
}

Json FormatVersionJson(const ValueFlags& flags, const mvccpb::KeyValue& version, uint64_t value_bytes) {
  if (version.key().empty()) return nullptr;
  Json json = {{"create_revision", version.create_revision()},
               {"mod_revision", version.mod_revision()},
               {"version", version.version()},
               {"lease", version.lease()},
               {"value_bytes", value_bytes}};
  if (!flags.needs_values()) return json;
  const bool is_masked = flags.IsMasked(version);
  json["masked"] = is_masked;
  if (!is_masked) json["value"] = EncodeBase64(version.value());
  return json;
}

JsonListPrinter::JsonListPrinter(Json fields, const std::string& list_name) {
  fields[list_name] = Json::array();
  const std::string text = fields.dump(-1, ' ', false, Json::error_handler_t::replace);
  Print(std::string_view(text).substr(0, text.rfind(']')));
}

void JsonListPrinter::Add(const Json& item) {
  if (!std::exchange(is_empty_, false)) Print(",");
  Print(item.dump(-1, ' ', false, Json::error_handler_t::replace));
}

void JsonListPrinter::Finish() const { Print("]}\n"); }

}  // namespace keyway::ctl
