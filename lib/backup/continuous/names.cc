// SPDX-License-Identifier: Apache-2.0
#include "backup/continuous/names.h"

#include <array>
#include <charconv>
#include <cinttypes>
#include <cstdio>
#include <ranges>
#include <vector>

#include "text/calendar_time.h"

namespace keyway::continuous {
namespace {

std::string FormatId(uint64_t id) {
  std::array<char, 17> text = {};
  std::snprintf(text.data(), text.size(), "%016" PRIx64, id);
  return text.data();
}

std::string FormatNameTime(int64_t time_ms) {
  return FormatCalendarTime("%Y%m%dT%H%M%S", time_ms / 1000) + FormatMillisecondPart(time_ms) + "Z";
}

// Invalid text gives some number. The callers detect that, because the name then does not format to the same text.
uint64_t ParseField(std::string_view text, int base = 10) {
  uint64_t number = 0;
  std::from_chars(text.data(), text.data() + text.size(), number, base);
  return number;
}

int64_t ParseRevisionField(std::string_view text) {
  return static_cast<int64_t>(ParseField(text) & INT64_MAX);
}

int64_t ParseNameTime(std::string_view text) {
  if (text.size() != std::string_view("20261230T014300.250Z").size()) return 0;
  int64_t seconds = 0;
  if (ParseCalendarTime("%Y%m%dT%H%M%S", std::string(text).c_str(), &seconds) == nullptr || seconds < 0)
    return 0;
  return (seconds * 1000) + static_cast<int64_t>(ParseField(text.substr(16, 3)));
}

std::vector<std::string_view> SplitName(std::string_view text) {
  std::vector<std::string_view> fields;
  for (const auto field : std::views::split(text, '-')) fields.emplace_back(field.begin(), field.end());
  return fields;
}

}  // namespace

std::string MakeClusterPrefix(uint64_t cluster) { return "keyway-" + FormatId(cluster) + "-"; }

std::string MakeChainPrefix(uint64_t cluster, uint64_t chain) {
  return MakeClusterPrefix(cluster) + FormatId(chain) + "-";
}

std::string ChainLabel::ToText() const {
  return MakeChainPrefix(cluster, chain) + "0-" + FormatNameTime(time_ms) + "-" + FormatId(member) + "-" +
         std::to_string(revision) + "-" + FormatId(history) + "-" + FormatId(parent) + "-" +
         std::to_string(fork_revision) + "-" + std::to_string(period_s) + ".label";
}

std::string BranchMark::ToText() const {
  return MakeChainPrefix(cluster, chain) + "0-" + FormatNameTime(time_ms) + "-" + FormatId(member) + "-" +
         std::to_string(revision) + "-" + FormatId(history) + "-" + FormatId(branch) + ".branch";
}

std::string BaseName::ToText() const {
  return MakeChainPrefix(cluster, chain) + FormatNameTime(time_ms) + "-" + FormatId(member) + "-" +
         std::to_string(revision) + "-" + std::to_string(bytes) + ".db";
}

std::string SegmentName::ToText() const {
  return MakeChainPrefix(cluster, chain) + std::to_string(first_step) + "-" + std::to_string(last_step) +
         "-" + FormatId(from_id) + "-" + FormatId(to_id) + "-" + FormatNameTime(time_ms) + "-" +
         std::to_string(revision) + "-" + std::to_string(raft_index) + "-" + std::to_string(bytes) + ".seg";
}

std::optional<ChainLabel> ParseChainLabel(std::string_view text) {
  if (!text.ends_with(".label")) return std::nullopt;
  const std::vector<std::string_view> fields = SplitName(text);
  if (fields.size() != 11) return std::nullopt;
  const ChainLabel name = {.cluster = ParseField(fields[1], 16),
                           .chain = ParseField(fields[2], 16),
                           .time_ms = ParseNameTime(fields[4]),
                           .member = ParseField(fields[5], 16),
                           .revision = ParseRevisionField(fields[6]),
                           .history = ParseField(fields[7], 16),
                           .parent = ParseField(fields[8], 16),
                           .fork_revision = ParseRevisionField(fields[9]),
                           .period_s = static_cast<uint32_t>(ParseField(fields[10]))};
  return name.ToText() == text ? std::optional(name) : std::nullopt;
}

std::optional<BranchMark> ParseBranchMark(std::string_view text) {
  if (!text.ends_with(".branch")) return std::nullopt;
  const std::vector<std::string_view> fields = SplitName(text);
  if (fields.size() != 9) return std::nullopt;
  const BranchMark name = {.cluster = ParseField(fields[1], 16),
                           .chain = ParseField(fields[2], 16),
                           .time_ms = ParseNameTime(fields[4]),
                           .member = ParseField(fields[5], 16),
                           .revision = ParseRevisionField(fields[6]),
                           .history = ParseField(fields[7], 16),
                           .branch = ParseField(fields[8], 16)};
  return name.ToText() == text ? std::optional(name) : std::nullopt;
}

std::optional<BaseName> ParseBaseName(std::string_view text) {
  if (!text.ends_with(".db")) return std::nullopt;
  const std::vector<std::string_view> fields = SplitName(text);
  if (fields.size() != 7) return std::nullopt;
  const BaseName name = {.cluster = ParseField(fields[1], 16),
                         .chain = ParseField(fields[2], 16),
                         .time_ms = ParseNameTime(fields[3]),
                         .member = ParseField(fields[4], 16),
                         .revision = ParseRevisionField(fields[5]),
                         .bytes = ParseField(fields[6])};
  return name.ToText() == text ? std::optional(name) : std::nullopt;
}

std::optional<SegmentName> ParseSegmentName(std::string_view text) {
  const std::vector<std::string_view> fields = SplitName(text);
  if (fields.size() != 11) return std::nullopt;
  const SegmentName name = {.cluster = ParseField(fields[1], 16),
                            .chain = ParseField(fields[2], 16),
                            .first_step = ParseField(fields[3]),
                            .last_step = ParseField(fields[4]),
                            .from_id = ParseField(fields[5], 16),
                            .to_id = ParseField(fields[6], 16),
                            .time_ms = ParseNameTime(fields[7]),
                            .revision = ParseRevisionField(fields[8]),
                            .raft_index = ParseField(fields[9]),
                            .bytes = ParseField(fields[10])};
  const bool has_steps = name.first_step >= 1 && name.first_step <= name.last_step;
  return has_steps && name.ToText() == text ? std::optional(name) : std::nullopt;
}

uint64_t ChainIdOf(std::string_view checksum) {
  uint64_t id = 0;
  for (const char byte : checksum.substr(0, sizeof id)) id = id << 8 | static_cast<uint8_t>(byte);
  return id;
}

}  // namespace keyway::continuous
