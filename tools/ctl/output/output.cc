// SPDX-License-Identifier: Apache-2.0
#include "output/output.h"

#include <algorithm>
#include <atomic>
#include <cmath>
#include <cstdint>
#include <cstdio>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "keyway/utf8.hpp"
#include "output/result.h"

namespace keyway::ctl {
namespace {

std::atomic<bool> is_stdout_reserved = false;

bool IsNumber(std::string_view text) {
  return !text.empty() && text.find_first_not_of("0123456789.-%") == std::string_view::npos;
}

// Columns on a terminal: bytes less the continuation bytes of UTF-8.
size_t Width(std::string_view text) {
  return static_cast<size_t>(
      std::count_if(text.begin(), text.end(), [](char c) { return (c & 0xC0) != 0x80; }));
}

void AppendRule(const std::vector<size_t>& widths, const char* left, const char* middle, const char* right,
                std::string* out) {
  for (size_t column = 0; column < widths.size(); ++column) {
    out->append(column == 0 ? left : middle);
    for (size_t i = 0; i < widths[column] + 2; ++i) out->append("─");
  }
  out->append(right).append("\n");
}

// Controls, spaces other than U+0020, format and bidirectional characters, fillers, variation selectors, surrogates,
// private use and everything beyond Unicode.
constexpr std::pair<uint32_t, uint32_t> kHiddenCodePoints[] = {
    {0x0, 0x1f},        {0x7f, 0xa0},         {0xad, 0xad},     {0x34f, 0x34f},   {0x61c, 0x61c},
    {0x115f, 0x1160},   {0x1680, 0x1680},     {0x17b4, 0x17b5}, {0x180b, 0x180f}, {0x2000, 0x200f},
    {0x2028, 0x202f},   {0x205f, 0x206f},     {0x3000, 0x3000}, {0x3164, 0x3164}, {0xd800, 0xf8ff},
    {0xfe00, 0xfe0f},   {0xfeff, 0xfeff},     {0xffa0, 0xffa0}, {0xfff0, 0xffff}, {0x1bca0, 0x1bca3},
    {0x1d173, 0x1d17a}, {0xe0000, UINT32_MAX}};

// Returns the length of the visible UTF-8 character at the start of `bytes`, or 0 if there is none.
size_t MeasureVisibleCharacter(std::string_view bytes) {
  const size_t length = MeasureUtf8Character(bytes);
  if (length == 0) return 0;
  const auto first = static_cast<uint8_t>(bytes[0]);
  uint32_t point = length == 1 ? first : first & (0x7fu >> length);
  for (const char next : bytes.substr(1, length - 1)) point = point << 6 | (next & 0x3f);
  const auto holds_point = [point](const auto& range) {
    return range.first <= point && point <= range.second;
  };
  return std::ranges::any_of(kHiddenCodePoints, holds_point) ? 0 : length;
}

// `unit` is a power of ten. The result has no trailing zeros.
std::string FormatDecimalQuotient(int64_t number, int64_t unit) {
  std::string fraction = std::to_string(unit + number % unit).substr(1);
  fraction.erase(fraction.find_last_not_of('0') + 1);
  return std::to_string(number / unit) + (fraction.empty() ? "" : ".") + fraction;
}

}  // namespace

std::string FormatGoDuration(std::chrono::nanoseconds duration) {
  constexpr int64_t kSecond = 1'000'000'000, kMinute = 60 * kSecond, kHour = 60 * kMinute;
  const int64_t ns = duration.count();
  if (ns == 0) return "0s";
  if (ns < 1000) return std::to_string(ns) + "ns";
  if (ns < 1'000'000) return FormatDecimalQuotient(ns, 1000) + "µs";
  if (ns < kSecond) return FormatDecimalQuotient(ns, 1'000'000) + "ms";
  std::string text = ns < kHour ? "" : std::to_string(ns / kHour) + "h";
  if (ns >= kMinute) text += std::to_string(ns % kHour / kMinute) + "m";
  return text + FormatDecimalQuotient(ns % kMinute, kSecond) + "s";
}

void Table::Add(std::vector<std::string> cells) {
  if (cells_ == Cells::kTextLeft) {
    for (std::string& cell : cells) cell = EscapeControls(cell, "");
  }
  rows_.push_back(std::move(cells));
}

std::string Table::ToString() const {
  std::vector<size_t> widths;
  std::vector<bool> is_right;
  for (size_t column = 0; column < heads_.size(); ++column) {
    size_t width = Width(heads_[column]);
    bool right = !rows_.empty();
    for (const auto& row : rows_) {
      width = std::max(width, Width(row[column]));
      right = right && IsNumber(row[column]);
    }
    widths.push_back(width);
    is_right.push_back(right || cells_ == Cells::kRight);
  }
  std::string out;
  const auto append_row = [&](const std::vector<std::string>& cells, bool is_head) {
    for (size_t column = 0; column < cells.size(); ++column) {
      const size_t space = widths[column] - Width(cells[column]);
      const size_t before = is_head ? space / 2 : is_right[column] ? space : 0;
      out.append("│ ").append(before, ' ').append(cells[column]).append(space - before + 1, ' ');
    }
    out.append("│\n");
  };
  AppendRule(widths, "┌", "┬", "┐", &out);
  append_row(heads_, true);
  AppendRule(widths, "├", "┼", "┤", &out);
  for (const auto& row : rows_) append_row(row, false);
  AppendRule(widths, "└", "┴", "┘", &out);
  return out;
}

std::string Table::ToLines() const {
  std::string out;
  for (const auto& row : rows_) out += absl::StrJoin(row, ", ") + "\n";
  return out;
}

void ReserveStdoutForJson() { is_stdout_reserved = true; }

bool IsStdoutReservedForJson() { return is_stdout_reserved; }

void Print(std::string_view bytes) {
  std::fwrite(bytes.data(), 1, bytes.size(), IsJsonResultPending() ? stderr : stdout);
}

void PrintRawLine(std::string_view bytes) {
  std::FILE* const stream = is_stdout_reserved ? stderr : stdout;
  std::fwrite(bytes.data(), 1, bytes.size(), stream);
  std::fputc('\n', stream);
}

void PrintLine(std::string_view text) { PrintRawLine(EscapeControls(text)); }

std::string EscapeControls(std::string_view text, std::string_view kept) {
  std::string escaped;
  while (!text.empty()) {
    const size_t length = kept.find(text[0]) != std::string_view::npos ? 1 : MeasureVisibleCharacter(text);
    length == 0 ? escaped.append(HexBytes(text.substr(0, 1))) : escaped.append(text.substr(0, length));
    text.remove_prefix(std::max<size_t>(length, 1));
  }
  return escaped;
}

std::string HexBytes(std::string_view bytes) {
  std::string out;
  for (const uint8_t byte : bytes) absl::StrAppend(&out, "\\x", absl::Hex(byte, absl::kZeroPad2));
  return out;
}

std::string Shown(std::string_view bytes, bool hex) { return hex ? HexBytes(bytes) : std::string(bytes); }

std::string Quoted(std::string_view bytes) {
  std::string out = "\"";
  for (size_t i = 0; i < bytes.size(); ++i) {
    static constexpr std::string_view kEscaped = "\a\b\f\n\r\t\v\\\"", kLetters = "abfnrtv\\\"";
    const uint8_t byte = static_cast<uint8_t>(bytes[i]);
    const size_t escape = kEscaped.find(bytes[i]);
    const size_t length = MeasureUtf8Character(bytes.substr(i));
    if (escape != std::string_view::npos) {
      out += {'\\', kLetters[escape]};
    } else if (length == 0 || byte < 0x20 || byte == 0x7f) {
      out += HexBytes(bytes.substr(i, 1));
    } else {
      out.append(bytes.substr(i, length));
      i += length - 1;
    }
  }
  return out + "\"";
}

}  // namespace keyway::ctl
