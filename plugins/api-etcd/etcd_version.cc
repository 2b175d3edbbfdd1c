// SPDX-License-Identifier: Apache-2.0
#include "etcd_version.h"

#include <charconv>
#include <cstddef>
#include <cstdint>
#include <optional>

#include "keyway/slice.hpp"

namespace keyway::api_etcd {
namespace {

struct Version {
  int64_t major = 0, minor = 0;
  std::string Text() const { return std::to_string(major) + "." + std::to_string(minor); }
};

// MAJOR.MINOR.PATCH, whatever stands behind a "-" or "+".
std::optional<Version> ParseVersion(std::string_view text) {
  text = text.substr(0, text.find_first_of("+-"));
  int64_t numbers[3] = {};
  const char* at = text.data();
  const char* const end = at + text.size();
  for (int i = 0; i < 3; ++i) {
    if (i != 0 && (at == end || *at++ != '.')) return std::nullopt;
    const auto [next, error] = std::from_chars(at, end, numbers[i]);
    if (error != std::errc()) return std::nullopt;
    at = next;
  }
  if (at != end) return std::nullopt;
  return Version{numbers[0], numbers[1]};
}

std::optional<Version> ParseMajorAndMinor(std::string_view text) {
  const std::optional<Version> whole = ParseVersion(text);
  return whole.has_value() ? whole : ParseVersion(std::string(text) + ".0");
}

}  // namespace

std::string MajorAndMinor(std::string_view version) {
  const std::optional<Version> parsed = ParseMajorAndMinor(version);
  return parsed.has_value() ? parsed->Text() : "";
}

std::string OneMinorBelow(std::string_view version) {
  const Version own = ParseMajorAndMinor(version).value_or(Version());
  return Version{own.major, own.minor - 1}.Text();
}

std::string DowngradeTarget(const kw_reply& reply) {
  const kw_status* const status = reply.status;
  return status == nullptr || status->downgrade.len == 0 ? "" : std::string(View(status->downgrade)) + ".0";
}

}  // namespace keyway::api_etcd
