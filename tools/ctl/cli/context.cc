// SPDX-License-Identifier: Apache-2.0
#include "cli/context.h"

#include <charconv>
#include <cstdio>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"
#include "cli/etcd_names.h"
#include "output/output.h"
#include "output/result.h"

namespace keyway::ctl {

int Fail(int code, std::string_view text) {
  const std::string line = absl::StrReplaceAll(std::string(text), {{"\n  ", "\n  "}, {"\n", " "}, {"\r", " "}});
  RecordError(line);
  std::fflush(stdout);  // What was printed before comes before.
  std::fprintf(stderr, "Error: %s\n", EscapeControls(line).c_str());
  return code;
}

int RefuseJson(const Flags& flags, const std::string& subject) {
  if (!flags.is_json() || flags.is_format_inherited || RunsAsEtcdTool()) return kOk;
  return Fail(kBadFeature, subject + " has no JSON output. Run it without `-w json`");
}

std::string ParseInteger(const std::string& text, int base, int64_t* out) {
  const std::string_view digits = std::string_view(text).substr(text.rfind('+', 0) == 0 ? 1 : 0);
  const auto parsed = std::from_chars(digits.data(), digits.data() + digits.size(), *out, base);
  const std::string what = "strconv.ParseInt: parsing \"" + text + "\": ";
  if (digits.empty() || parsed.ec == std::errc::invalid_argument ||
      parsed.ptr != digits.data() + digits.size())
    return what + "invalid syntax";
  return parsed.ec == std::errc() ? "" : what + "value out of range";
}

std::string ParseHexId(const std::string& text, uint64_t* out) {
  std::string_view digits = text;
  if (digits.substr(0, 2) == "0x") digits.remove_prefix(2);
  const char* const end = digits.data() + digits.size();
  const auto parsed = std::from_chars(digits.data(), end, *out, 16);
  const std::string what = "strconv.ParseUint: parsing \"" + text + "\": ";
  if (digits.empty() || parsed.ec == std::errc::invalid_argument || parsed.ptr != end)
    return what + "invalid syntax";
  if (parsed.ec == std::errc()) return "";
  uint64_t decimal = 0;
  const auto again = std::from_chars(digits.data(), end, decimal);
  const bool is_decimal = again.ec == std::errc() && again.ptr == end;
  return what + "value out of range" +
         (is_decimal ? "; this is decimal, in hexadecimal it is " + HexId(decimal) : "");
}

std::string ParseLeaseId(const std::string& text, int64_t* out) {
  std::string error = ParseInteger(text, 16, out);
  uint64_t id = 0;
  if (error.empty() || RunsAsEtcdTool() || !ParseHexId(text, &id).empty()) return error;
  *out = static_cast<int64_t>(id);
  return "";
}

std::string PaddedHexId(uint64_t id) { return absl::StrCat(absl::Hex(id, absl::kZeroPad16)); }

std::vector<std::string> SplitCommas(std::string_view text) {
  return absl::StrSplit(std::string(text), ',', absl::SkipEmpty());
}

}  // namespace keyway::ctl
