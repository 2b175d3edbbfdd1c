// SPDX-License-Identifier: Apache-2.0
#include "setup/cluster_files.h"

#include <algorithm>
#include <format>
#include <functional>
#include <set>
#include <stdexcept>
#include <string_view>
#include <utility>
#include <vector>

#include "host/config/document.h"
#include "output/output.h"
#include "output/quoting.h"
#include "setup/templates.h"

namespace keyway::ctl {
namespace {

using TemplateValues = std::map<std::string, std::string, std::less<>>;

// Replaces each @KEY@ outside comment lines. It takes one pass, so that a value is never taken for a placeholder.
// `unused` keeps only the keys that the text lacks.
std::string FillTemplate(std::string_view text, const TemplateValues& values,
                         std::set<std::string>* unused = nullptr) {
  std::string result;
  bool is_comment = false;
  for (size_t at = 0; at < text.size(); ++at) {
    if (at == 0 || text[at - 1] == '\n') {
      const size_t first = text.find_first_not_of(" \t", at);
      is_comment = first != std::string_view::npos && text[first] == '#';
    }
    const size_t end = text[at] == '@' && !is_comment ? text.find('@', at + 1) : std::string_view::npos;
    const auto value =
        end == std::string_view::npos ? values.end() : values.find(text.substr(at + 1, end - at - 1));
    if (value == values.end()) {
      result.push_back(text[at]);
      continue;
    }
    result.append(value->second);
    if (unused != nullptr) unused->erase(value->first);
    at = end;
  }
  return result;
}

// Returns the line of the template that becomes `filled_line`. A placeholder can stand for several lines.
size_t FindTemplateLine(std::string_view text, const TemplateValues& values, size_t filled_line) {
  size_t line = 1;
  for (size_t filled = 0, end = 0; (end = text.find('\n')) != std::string_view::npos; ++line) {
    filled += static_cast<size_t>(std::ranges::count(FillTemplate(text.substr(0, end + 1), values), '\n'));
    text.remove_prefix(end + 1);
    if (filled >= filled_line || text.empty()) break;
  }
  return line;
}

constexpr std::pair<std::string_view, std::string_view> kTlsOptions[] = {
    {"cert_file", "server"},     {"key_file", "server-key"},   {"ca_file", "client-ca"},
    {"crl_file", "client-crl"},  {"peer_cert_file", "peer"},   {"peer_key_file", "peer-key"},
    {"peer_ca_file", "peer-ca"}, {"peer_crl_file", "peer-crl"}};

std::string LocateTlsFile(const ClusterState& state, std::string_view stem) {
  return std::format("{}/tls/{}.pem", state.config_dir, stem);
}

RenderedFiles RenderTlsFiles(const ClusterState& state, const CertificateHolder& member) {
  RenderedFiles files = {{"tls/server.pem", member.client_port.certificate},
                         {"tls/server-key.pem", member.client_port.key},
                         {"tls/peer.pem", member.peer_port.certificate},
                         {"tls/peer-key.pem", member.peer_port.key}};
  const TrustBundle clients = state.CollectClientTrust();
  files["tls/client-ca.pem"] = clients.cas;
  files["tls/client-crl.pem"] = clients.crls;
  for (const CaPair& pair : state.cas) {
    files["tls/peer-ca.pem"] += pair.peer.certificate;
    files["tls/peer-crl.pem"] += pair.peer_crl;
  }
  return files;
}

// A read replica never confirms a bootstrap, so only its own list names it. Standby members also list each other,
// so that a replacement finds the cluster after a failover.
bool IsListedBy(const ClusterState& state, const std::string& name, const std::string& lister) {
  return state.IsVoter(name) || name == lister || (state.IsStandby(name) && state.IsStandby(lister));
}

std::string RenderMemberList(const ClusterState& state, const std::string& name) {
  std::vector<std::string> lines;
  for (const auto& [other, holder] : state.holders) {
    if (!IsListedBy(state, other, name)) continue;
    lines.push_back(QuoteForToml(other) + " = " +
                    QuoteForToml(FormatHostUrl(holder.hosts.front(), state.peer_port)));
  }
  return Joined(lines, "\n");
}

// Returns the option that tells a voter about the members that its list leaves out, or an empty string if there are none.
std::string RenderStandbyOption(const ClusterState& state, const std::string& name) {
  std::vector<std::string> urls;
  for (const auto& [other, holder] : state.holders) {
    if (holder.is_member() && !state.IsVoter(other))
      urls.push_back(QuoteForToml(FormatHostUrl(holder.hosts.front(), state.peer_port)));
  }
  return urls.empty() || !state.IsVoter(name) ? "" : "standby_peer_urls = [" + Joined(urls, ", ") + "]";
}

// Returns the names that an earlier member list may contain wrongly. A revoked name may be in use again at another
// host, so the script keeps a line that equals one of the current list.
std::set<std::string> ListUnlistedNames(const ClusterState& state, const std::string& name) {
  std::set<std::string> names = state.read_replicas;
  for (const auto& member : state.sites) {
    if (state.IsStandby(member.first)) names.insert(member.first);
  }
  names.erase(name);
  for (const std::string& certificate : state.revoked) {
    const CertificateFacts facts = ReadCertificateFacts(certificate);
    if (facts.is_for_server) names.insert(facts.common_name);
  }
  return names;
}

// These lines replace @READ_REPLICA@, which every existing shared.toml has in its section [cluster].
std::string RenderRoleOptions(const ClusterState& state, const std::string& name) {
  std::vector<std::string> lines;
  if (state.read_replicas.contains(name)) lines.emplace_back("read_replica = true");
  if (state.sites.contains(name)) lines.push_back("site = " + QuoteForToml(state.sites.at(name)));
  if (state.IsStandby(name)) lines.emplace_back("join_only = true");
  if (std::string line = RenderStandbyOption(state, name); !line.empty()) lines.push_back(std::move(line));
  if (state.leader_priorities.contains(name)) {
    lines.push_back("leader_priority = " + std::to_string(state.leader_priorities.at(name)));
  }
  return Joined(lines, "\n");
}

std::string RenderMemberConfig(const ClusterState& state, const std::string& name) {
  std::vector<std::string> tls_files;
  for (const auto& [option, stem] : kTlsOptions) {
    tls_files.push_back(std::string(option) + " = " + QuoteForToml(LocateTlsFile(state, stem)));
  }
  // Members with loopback addresses share a machine, so each listens on its own address only.
  const std::string& host = state.holders.at(name).hosts.front();
  const bool is_loopback = IsIpAddress(host) && (host.starts_with("127.") || host == "::1");
  const std::string listener = is_loopback ? host : "0.0.0.0";
  // The probe port has no TLS and serves the metrics, so other machines cannot reach it by default.
  const std::string probe_url = FormatHostUrl(is_loopback ? host : "127.0.0.1", state.probe_port, "http");
  const TemplateValues values = {
      {"NAME", QuoteForToml(name)},
      {"DATA_DIR", QuoteForToml(state.data_dir)},
      {"CLIENT_URL", QuoteForToml(FormatHostUrl(host, state.client_port))},
      {"TOKEN", QuoteForToml(state.token)},
      {"READ_REPLICA", RenderRoleOptions(state, name)},
      {"MEMBERS", RenderMemberList(state, name)},
      {"TLS_FILES", Joined(tls_files, "\n")},
      {"PEER_LISTENER", QuoteForToml(FormatHostUrl(listener, state.peer_port))},
      {"CLIENT_LISTENER", QuoteForToml(FormatHostUrl(listener, state.client_port))},
      {"PROBE_LISTEN", state.probe_port == 0 ? "" : "probe_listen = [" + QuoteForToml(probe_url) + "]"}};
  std::set<std::string> missing = {"NAME", "DATA_DIR", "TOKEN", "READ_REPLICA", "MEMBERS"};
  std::string config = FillTemplate(state.shared_settings, values, &missing);
  // The options are checked on the member, which has the plugins and the files that they name.
  std::vector<ConfigError> errors;
  ParseDocument(config, &errors);
  if (!errors.empty()) {
    throw std::runtime_error(std::format(
        "shared.toml:{}: not valid TOML: {}. Nothing was changed",
        FindTemplateLine(state.shared_settings, values, errors[0].place.line), errors[0].message));
  }
  if (missing.empty()) return config;
  throw std::runtime_error("shared.toml must contain @" + Joined(missing, "@, @") +
                           "@. Undo that edit, or empty the file to start again from the default settings. "
                           "Nothing was changed");
}

// Returns the lines of `text` as one shell word. The script adds the last newline again.
std::string QuoteLinesForShell(std::string_view text) {
  if (text.ends_with('\n')) text.remove_suffix(1);
  std::string word = "'";
  for (const char c : text) word.append(c == '\'' ? "'\\''" : std::string(1, c));
  return word + "'";
}

}  // namespace

std::string FormatHostUrl(const std::string& host, int64_t port, const char* scheme) {
  return std::format("{}://{}:{}", scheme, host.contains(':') ? "[" + host + "]" : host, port);
}

std::optional<std::string> FindSharedSetting(const ClusterState& state, std::string_view section,
                                             std::string_view key) {
  const auto member =
      std::ranges::find_if(state.holders, [](const auto& holder) { return holder.second.is_member(); });
  if (member == state.holders.end()) return std::nullopt;
  std::vector<ConfigError> errors;
  const Document config = ParseDocument(RenderMemberConfig(state, member->first), &errors);
  for (const RawSection& each : config.sections) {
    const auto value = std::ranges::find(each.values, key, &RawValue::key);
    if (each.name == section && value != each.values.end()) return value->text;
  }
  return std::nullopt;
}

std::string ExplainOwnTlsOptions(const ClusterState& state, std::initializer_list<std::string_view> options) {
  const auto normalize = [](const std::filesystem::path& path) { return path.lexically_normal(); };
  std::vector<std::string> faults;
  for (const auto& [option, stem] : kTlsOptions) {
    if (!std::ranges::contains(options, option)) continue;
    const std::optional<std::string> file = FindSharedSetting(state, "auth", option);
    if (!file) {
      faults.push_back(std::format("{} is not set", option));
    } else if (normalize(*file) != normalize(LocateTlsFile(state, stem))) {
      faults.push_back(
          std::format("{} is {}, which the install scripts do not update", option, QuoteForToml(*file)));
    }
  }
  return Joined(faults, ", and ");
}

std::string RenderDefaultSharedSettings(const ClusterState& state) {
  std::string text(kDefaultSharedSettings);
  if (state.storage_engine == "lmdb") return text;
  return text + "\n[storage]\nplugin = " + QuoteForToml("storage-" + state.storage_engine) + "\n";
}

RenderedFiles RenderMemberFiles(const ClusterState& state, const std::string& name) {
  RenderedFiles files = RenderTlsFiles(state, state.holders.at(name));
  std::vector<std::string> puts;
  for (const auto& [path, contents] : files)
    puts.push_back("put \"$1/" + path + "\" " + QuoteLinesForShell(contents));
  const std::string config = files["keyway.toml"] = RenderMemberConfig(state, name);
  files["install.sh"] = FillTemplate(
      kInstallScriptTemplate, {{"NAME", QuoteForShell(name)},
                               {"TOKEN", QuoteForShell(state.token)},
                               {"CONFIG_DIR", QuoteForShell(state.config_dir)},
                               {"DATA_DIR", QuoteForShell(state.data_dir)},
                               {"MEMBERS", QuoteLinesForShell(RenderMemberList(state, name))},
                               {"STANDBYS", QuoteLinesForShell(RenderStandbyOption(state, name))},
                               {"UNLISTED_NAMES", QuoteForShell(Joined(ListUnlistedNames(state, name), " "))},
                               {"TRUST_VERSION", std::to_string(state.trust_version)},
                               {"AWAITS_RESTORE", state.restored_members.contains(name) ? "yes" : "''"},
                               {"CONFIG", QuoteLinesForShell(config)},
                               {"PUT_TLS_FILES", Joined(puts, "\n  ")}});
  return files;
}

RenderedFiles RenderClientFiles(const ClusterState& state, const std::string& name,
                                const std::filesystem::path& directory) {
  const KeyPair& own = state.holders.at(name).client_port;
  RenderedFiles files = {{"cert.pem", own.certificate}, {"key.pem", own.key}};
  // An API server has one CA file for all its stores.
  files["ca.pem"] = state.CollectServerCas() + state.source.trust.cas;
  std::string endpoints;
  for (const auto& holder : state.holders) {
    if (!holder.second.is_member()) continue;
    endpoints.append(endpoints.empty() ? "" : ",")
        .append(FormatHostUrl(holder.second.hosts.front(), state.client_port));
  }
  const std::pair<std::string_view, std::string> variables[] = {{"ENDPOINTS", endpoints},
                                                                {"CACERT", (directory / "ca.pem").string()},
                                                                {"CERT", (directory / "cert.pem").string()},
                                                                {"KEY", (directory / "key.pem").string()}};
  std::string& env = files["env"] =
      "# Load this file into a shell to use keywayctl or etcdctl with this certificate.\n"
      "# etcdctl refuses a flag whose variable is set. Instead of --endpoints, write: ETCDCTL_ENDPOINTS=URL "
      "etcdctl\n";
  for (const std::string_view prefix : {"export KEYWAYCTL_", "export ETCDCTL_"}) {
    for (const auto& [variable, value] : variables)
      env.append(prefix).append(variable).append("=").append(QuoteForShell(value)).append("\n");
  }
  return files;
}

}  // namespace keyway::ctl
