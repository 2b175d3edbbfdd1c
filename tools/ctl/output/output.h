// SPDX-License-Identifier: Apache-2.0
//
// What people read: tables, keys and values, sizes and durations.
#pragma once

#include <chrono>
#include <string>
#include <string_view>
#include <vector>

#include "doctor/format.h"

namespace keyway::ctl {

// Columns as wide as their widest cell, in the frame that etcdctl draws. It has all cells at the right; tables that
// only this tool has, with texts in them, only those of columns of numbers.
class Table {
 public:
  enum class Cells { kTextLeft, kRight };
  explicit Table(std::vector<std::string> heads, Cells cells = Cells::kTextLeft)
      : heads_(std::move(heads)), cells_(cells) {}
  // Escapes control characters, except in etcdctl's tables.
  void Add(std::vector<std::string> cells);
  std::string ToString() const;
  // The form of `-w simple`: one line a row, cells with ", " between.
  std::string ToLines() const;

 private:
  const std::vector<std::string> heads_;
  const Cells cells_;
  std::vector<std::vector<std::string>> rows_;
};

// From now on, only PrintJson() writes to stdout, and the functions below write to stderr. The entry point calls this for
// `-w json`, except for etcd's commands under etcd's names.
void ReserveStdoutForJson();
bool IsStdoutReservedForJson();

// To stdout, as they are.
void Print(std::string_view bytes);
void PrintRawLine(std::string_view bytes);
// Prints a line of a report through EscapeControls(), because any part of it may come from a client or a member.
void PrintLine(std::string_view text);

// Replaces control characters, invisible characters and invalid UTF-8 with \xNN, except for the characters in `kept`.
// A key or a name needs QuoteForTerminal() instead, which is unambiguous.
std::string EscapeControls(std::string_view text, std::string_view kept = "\n\t");

// `\x66\x6f` for each byte, as etcdctl --hex.
std::string HexBytes(std::string_view bytes);
// A key or a value: as it is, or in hex.
std::string Shown(std::string_view bytes, bool hex);
// `"text"` as Go's %q has it.
std::string Quoted(std::string_view bytes);

// Formats a duration as Go's time.Duration does, such as "915.2µs" or "1m2.5s". It must not be negative.
std::string FormatGoDuration(std::chrono::nanoseconds duration);

using doctor::ByteSize;
using doctor::Duration;
using doctor::Joined;

}  // namespace keyway::ctl
