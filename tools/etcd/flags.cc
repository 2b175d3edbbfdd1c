// SPDX-License-Identifier: Apache-2.0
//
// Reading what was given, by the rules of Go's flag package and of etcd.
#include "flags.h"

#include <algorithm>
#include <optional>
#include <set>

#include "config_file.h"
#include "text/path_warning.h"
#include "toml.h"

namespace keyway::etcd_flags {
namespace {

constexpr std::string_view kEnvironmentPrefix = "ETCD_";

// The flags that take one of a few words.
constexpr std::pair<std::string_view, std::string_view> kChoices[] = {
    {"initial-cluster-state", "new, existing, auto"},
    {"discovery-fallback", "exit, proxy"},
    {"v2-deprecation", "not-yet, write-only, write-only-skip-check, write-only-drop-data, gone"},
};

std::string EnvironmentName(std::string_view flag) {
  std::string name(kEnvironmentPrefix);
  for (const char c : flag) {
    name += c == '-' ? '_' : static_cast<char>(c >= 'a' && c <= 'z' ? c - 'a' + 'A' : c);
  }
  return name;
}

// Each Canonicalize function returns what is wrong with `value`, or an empty string.
std::string CanonicalizeUrls(std::string* value) {
  std::vector<std::string> urls;
  std::set<std::string> seen;
  for (std::string url : Split(*value, ',')) {
    if (std::string why = NormalizeUrl(&url); !why.empty()) return why;
    if (seen.insert(url).second) urls.push_back(url);
  }
  *value = Join(urls, ',');
  return urls.empty() ? "expected at least one URL" : "";
}

std::string CanonicalizeNumber(Kind kind, std::string* value) {
  int64_t number = 0;
  uint64_t magnitude = 0;
  if (kind == Kind::kSigned) {
    if (!ParseSignedLiteral(*value, &number)) return "expected a whole number that fits 64 bits";
  } else {
    const uint64_t most = kind == Kind::kUint32 ? UINT32_MAX : UINT64_MAX;
    if (!ParseUnsignedLiteral(*value, &magnitude) || magnitude > most) {
      return "expected a whole number from 0 to " + std::to_string(most);
    }
    number = static_cast<int64_t>(std::min<uint64_t>(magnitude, INT64_MAX));
  }
  *value = std::to_string(number);
  return "";
}

std::string Canonicalize(const Flag& flag, std::string* value) {
  if (value->find('\0') != std::string::npos) return "it contains a NUL character";
  for (const auto& [name, choices] : kChoices) {
    if (name != flag.name) continue;
    const std::vector<std::string> words = Split(choices, ',');
    if (std::count(words.begin(), words.end(), *value) == 0) return "expected one of " + std::string(choices);
  }
  if (flag.kind == Kind::kUrls) return CanonicalizeUrls(value);
  if (IsTextual(flag.kind)) return "";
  if (flag.kind == Kind::kBool) {
    bool is_on = false;
    if (!ParseBool(*value, &is_on)) return "expected true or false";
    *value = is_on ? "true" : "false";
    return "";
  }
  if (flag.kind != Kind::kDuration) return CanonicalizeNumber(flag.kind, value);
  int64_t ms = 0, default_ms = 0;
  if (!ParseDuration(*value, &ms)) return "expected a duration with a unit, such as 500ms, 10s or 1h30m";
  if (ParseDuration(flag.fallback, &default_ms) && ms == default_ms) *value = flag.fallback;
  return "";
}

Failure ReadArguments(const std::vector<std::string>& arguments, Settings* out) {
  const auto not_a_flag = [](const std::string& word) {
    return Failure{1, "\"" + word + "\" is not a valid flag. Write a boolean flag as --flag or --flag=false"};
  };
  for (size_t i = 0; i < arguments.size(); ++i) {
    std::string_view text = arguments[i];
    if (text.size() < 2 || text[0] != '-') return not_a_flag(arguments[i]);
    text.remove_prefix(text.starts_with("--") ? 2 : 1);
    if (text.empty()) {  // "--" ends the flags.
      return i + 1 == arguments.size() ? Failure{} : not_a_flag(arguments[i + 1]);
    }
    const size_t equals = text.find('=');
    const std::string_view name = text.substr(0, equals);
    if (name == "help" || name == "h") return out->wants_help = true, Failure{};
    if (name == "check-adoption" && equals != std::string_view::npos) return {2, "--check-adoption takes no value"};
    if (name == "print-config" || name == "check-adoption") {
      (name == "print-config" ? out->wants_config : out->wants_check) = true;
      continue;
    }
    const Flag* const flag = FindFlag(name);
    const std::string source = "--" + std::string(name);
    if (IsIgnored(name)) {
      out->warnings.push_back(source + ": ignored, as in etcd");
      continue;
    }
    if (flag == nullptr) return {2, "flag provided but not defined: " + source};
    std::string value = "true";
    if (equals != std::string_view::npos) {
      value = text.substr(equals + 1);
    } else if (flag->kind != Kind::kBool) {
      if (++i == arguments.size()) return {2, "flag needs an argument: " + source};
      value = arguments[i];
    }
    WarnIfRemoved(name, *flag, source, out);
    if (const std::string error = SetFlag(*flag, value, source, out); !error.empty()) return {2, error};
  }
  return {};
}

Failure ReadVariable(const std::string& name, const std::string& value, Settings* out) {
  std::string flag_name = Lowercase(name.substr(kEnvironmentPrefix.size()));
  std::replace(flag_name.begin(), flag_name.end(), '_', '-');
  const Flag* const flag = EnvironmentName(flag_name) == name ? FindFlag(flag_name) : nullptr;
  if (flag == nullptr || flag->name == "version") {
    out->warnings.push_back(name + ": ignored: etcd has no such flag");
    return {};
  }
  Settings alone;
  const std::string error = SetFlag(*flag, value, name, &alone);
  if (out->IsGiven(flag->name)) {
    const std::string other = out->given.find(flag->name)->second.source;
    if (IsSecurityFlag(flag->name) && !IsRemoved(flag_name) &&
        alone.Value(flag->name) != out->Value(flag->name)) {
      return {1, name + " and " + other + " give a security setting different values. Remove one of them"};
    }
    out->warnings.push_back(name + ": ignored: " + other + " takes precedence");
    return {};
  }
  WarnIfRemoved(flag_name, *flag, name, out);
  out->given.merge(alone.given);
  // etcd does not look at the variables of removed flags.
  return error.empty() || IsRemoved(flag_name) ? Failure{} : Failure{1, error};
}

Failure ReadEnvironment(const std::vector<std::string>& environment, Settings* out) {
  // ETCD_EXPERIMENTAL_X is read last, because ETCD_X replaces it.
  for (const bool wants_experimental : {false, true}) {
    for (const std::string& line : environment) {
      const size_t equals = line.find('=');
      if (!line.starts_with(kEnvironmentPrefix) || equals == std::string::npos) continue;
      if (line.starts_with("ETCD_EXPERIMENTAL_") != wants_experimental) continue;
      const std::string name = line.substr(0, equals), value = line.substr(equals + 1);
      if (value.empty() || name == "ETCD_UNSUPPORTED_ARCH") continue;
      if (Failure failure = ReadVariable(name, value, out); failure.exit_code != 0) return failure;
    }
  }
  return {};
}

// Returns the flag from the command line, or else from its variable.
std::optional<Given> FindPathSetting(const std::string& flag, const std::vector<std::string>& environment,
                                     const Settings& arguments) {
  if (arguments.IsGiven(flag)) return arguments.given.at(flag);
  const std::string name = EnvironmentName(flag);
  for (const std::string& line : environment) {
    if (line.starts_with(name + "=") && line.size() > name.size() + 1) return Given{line.substr(name.size() + 1), name};
  }
  return std::nullopt;
}

void WarnOfUnexpandedPaths(Settings* settings) {
  const auto review = [settings](const std::string& source, const std::string& path) {
    if (const auto warning = FindPathWarning(path)) settings->warnings.push_back(source + ": " + *warning);
  };
  review("--config-file", settings->config_file);
  for (const auto& [name, given] : settings->given) {
    if (!IsPathName(name) && name != "discovery-key") continue;
    for (const std::string& path : given.items.empty() ? std::vector{given.value} : given.items)
      review(given.source, path);
  }
}

}  // namespace

std::string SetFlag(const Flag& flag, const std::string& value, const std::string& source, Settings* out) {
  // Templates write "--wal-dir=" for none. An empty --auth-token is a setting of its own.
  if (IsTextual(flag.kind) && value.empty() && flag.name != "auth-token") {
    out->given.erase(std::string(flag.name));
    return "";
  }
  Given given = {value, source};
  if (const std::string why = Canonicalize(flag, &given.value); !why.empty()) {
    return "invalid value " + Quoted(value.substr(0, 200)) + " for " + source + ": " + why;
  }
  for (size_t at = 0; flag.kind == Kind::kList && at <= value.size(); at += given.items.back().size() + 1) {
    given.items.push_back(value.substr(at, value.find(',', at) - at));
  }
  out->given.insert_or_assign(std::string(flag.name), std::move(given));
  return "";
}

void WarnIfRemoved(std::string_view name, const Flag& flag, const std::string& source, Settings* out) {
  if (!IsRemoved(name)) return;
  out->warnings.push_back(source + ": etcd has removed this flag" +
                          (flag.name == name ? "" : "; use --" + std::string(flag.name)));
}

std::string Settings::Value(std::string_view name) const {
  const auto found = given.find(name);
  if (found != given.end()) return found->second.value;
  const Flag* const flag = FindFlag(name);
  return flag == nullptr ? "" : std::string(flag->fallback);
}

int64_t Settings::Number(std::string_view name) const {
  const std::string text = Value(name);
  int64_t number = 0;
  return ParseNumber(text, &number) || ParseDuration(text, &number) ? number : 0;
}

std::vector<std::string> Settings::List(std::string_view name) const { return Split(Value(name), ','); }

Failure ReadSettings(const std::vector<std::string>& arguments, const std::vector<std::string>& environment,
                     Settings* out) {
  Failure failure = ReadArguments(arguments, out);
  if (failure.exit_code != 0 || out->wants_help) return failure;
  out->wants_version = out->IsOn("version");
  if (out->wants_version) return {};
  const std::optional<Given> file = FindPathSetting("config-file", environment, *out);
  if (!file) {
    failure = ReadEnvironment(environment, out);
    WarnOfUnexpandedPaths(out);
    return failure;
  }
  out->config_file = file->value;
  // As with etcd, the file is then all that counts. Only the flags that etcd lacks can still be given outside it.
  const std::optional<Given> base = FindPathSetting("base-config", environment, *out);
  const std::optional<Given> adopts = FindPathSetting("adopt-etcd-data", environment, *out);
  Settings ignored = *out;
  (void)ReadEnvironment(environment, &ignored);
  for (const char* name : {"config-file", "base-config", "adopt-etcd-data"}) ignored.given.erase(name);
  for (const auto& [name, given] : ignored.given) {
    if (out->IsGiven(name) || IsSecurityFlag(name)) {
      out->warnings.push_back(given.source + ": ignored, since --config-file is set");
    }
  }
  out->given.clear();
  failure = ReadConfigFile(file->value, out);
  if (base) out->given["base-config"] = *base;
  const std::string error = adopts ? SetFlag(*FindFlag("adopt-etcd-data"), adopts->value, adopts->source, out) : "";
  if (!error.empty()) return {1, error};
  WarnOfUnexpandedPaths(out);
  return failure;
}

}  // namespace keyway::etcd_flags
