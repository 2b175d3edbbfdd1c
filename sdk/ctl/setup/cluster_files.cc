// SPDX-License-Identifier: Apache-2.0
#include "setup/cluster_files.h"

#include <functional>
#include <string_view>
#include <utility>

#include "quoting.h"

namespace keyway::ctl {
namespace {

constexpr std::string_view kMemberConfig = R"(# Written by `keywayctl cluster init`. See keyway.toml(5).

[node]
name = {name}
data_dir = {data_dir}
advertise_client_urls = [{client_url}]

[cluster]
token = {token}
state = "auto"         # bootstrap, join, or replace this member after a lost disk
initial_auth = true    # create the user root, who logs in with a client certificate

[cluster.members]
{members}
[compaction]
history_kept = "1h"    # without compaction, the history grows until it reaches the quota

[check]
level = "cheap"

[transport]
plugin = "transport-tcp"
listen_urls = [{peer_listener}]

[[auth]]
plugin = "auth-password"

[[auth]]
plugin = "auth-mtls"
{tls_files}
[[api]]
plugin = "api-etcd"
listen = [{client_listener}]

[[metrics]]
plugin = "metrics-prometheus"

[[http]]
plugin = "console"
)";

// The script arrives on the shell's standard input. The shell reads the whole function before it runs any command, so a
// transfer that is cut short changes nothing.
constexpr std::string_view kInstallScript = R"sh(#!/bin/sh
# Installs one member of a Keyway cluster. Run it as root on a machine with the package keyway:
#
#     ssh root@HOST sh < install.sh
#
# A later run replaces the certificates and extends the member list. This file contains private keys.
set -eu
umask 027
name={name}
token={token}
config_dir={config_dir}
data_dir={data_dir}

fail() { printf 'Error: %s\n' "$*" >&2; exit 1; }

put() {
  cat > "$config_dir/$1.new"
  chgrp keyway "$config_dir/$1.new"
  mv "$config_dir/$1.new" "$config_dir/$1"
}

is_set() { grep -sF "\"$2\"" "$config_dir/keyway.toml" | grep -q "^[[:space:]]*$1[[:space:]]*="; }

# If every node in a short member list lost its disk, these nodes would bootstrap a second cluster.
list_member() {
  if grep -qF "$2" "$config_dir/keyway.toml"; then return; fi
  sed "/^\\[cluster\\.members\\]/a \"$1\" = \"$2\"" "$config_dir/keyway.toml" > "$config_dir/keyway.toml.try"
  if grep -qF "$2" "$config_dir/keyway.toml.try" &&
    keywayd --config "$config_dir/keyway.toml.try" --check-config > /dev/null 2>&1; then
    put keyway.toml < "$config_dir/keyway.toml.try"
  else
    printf 'Warning: add "%s" = "%s" to [cluster.members] by hand.\n' "$1" "$2" >&2
  fi
  rm "$config_dir/keyway.toml.try"
}

set_old_files_aside() {
  # Every data directory of Keyway has the file "proxy" or the directory "storage".
  if [ ! -e "$data_dir/proxy" ] && [ ! -d "$data_dir/storage" ]; then
    for file in "$data_dir"/*; do
      case ${file##*/} in lost+found | before-cluster-* | '*') continue ;; esac
      fail "the data directory contains $file, which is not Keyway's. Nothing was changed."
    done
  fi
  systemctl stop keyway
  stamp=before-cluster-$(date +%Y%m%d-%H%M%S)
  [ ! -e "$config_dir/keyway.toml" ] || cp -p "$config_dir/keyway.toml" "$config_dir/keyway.toml.$stamp"
  (umask 022 && mkdir -p "$data_dir")  # The user keyway must be able to enter new parent directories.
  chmod 700 "$data_dir"
  chown keyway:keyway "$data_dir"
  for file in "$data_dir"/*; do
    case ${file##*/} in lost+found | before-cluster-* | '*') continue ;; esac
    if [ ! -d "$data_dir/$stamp" ]; then
      mkdir "$data_dir/$stamp"
      printf 'Moved the previous data to %s.\n' "$data_dir/$stamp"
    fi
    mv "$file" "$data_dir/$stamp/"
  done
}

install_member() {
  command -v keywayd > /dev/null || fail "keywayd is missing. Install the package keyway on this machine first."
  case $config_dir in /*) ;; *) fail "--config-dir is the relative path $config_dir. Copy the files by hand." ;; esac
  case $data_dir in /*) ;; *) fail "--data-dir is the relative path $data_dir. Copy the files by hand." ;; esac
  # The checks below protect the service's data only if they read the service's configuration.
  if [ "${config_dir%/}" != /etc/keyway ] &&
    ! systemctl show --property=ExecStart keyway | grep -qF "${config_dir%/}/keyway.toml"; then
    fail "the service keyway does not read ${config_dir%/}/keyway.toml. Nothing was changed. Set that file in" \
      "ExecStart with: systemctl edit keyway"
  fi
  is_new=yes
  if is_set token "$token" && is_set name "$name"; then
    is_new=
  elif [ -e "$config_dir/keyway.toml" ] && ! is_set token keyway-default && [ "${1:-}" != --replace ]; then
    problem="$config_dir/keyway.toml belongs to another cluster"
    if is_set token "$token"; then problem="this script is for $name, but this machine is another member"; fi
    fail "$problem. Nothing was changed. Check that this is the right machine. To stop that member and set its" \
      "data aside, run the script as: ssh root@HOST sh -s -- --replace < install.sh"
  fi
  [ -z "$is_new" ] || set_old_files_aside
  (umask 022 && mkdir -p "$config_dir/tls")
{tls_files}
  if [ -z "$is_new" ]; then
{members}    printf 'Updated the certificates of %s.\n' "$name"
    systemctl is-active --quiet keyway || echo "The service is not running. Start it with: systemctl start keyway"
    return
  fi
{config_file}
  keywayd --config "$config_dir/keyway.toml" --check-config > /dev/null
  systemctl enable --quiet keyway
  systemctl start --no-block keyway
  printf 'Started the member %s.\n' "$name"
}

install_member "$@"
)sh";

// Replaces each {KEY} in one pass, so that a value is never taken for a placeholder.
std::string FillTemplate(std::string_view text,
                         const std::map<std::string, std::string, std::less<>>& values) {
  std::string result;
  for (size_t at = 0; at < text.size(); ++at) {
    const size_t end = text[at] == '{' ? text.find('}', at) : std::string_view::npos;
    const auto value =
        end == std::string_view::npos ? values.end() : values.find(text.substr(at + 1, end - at - 1));
    if (value == values.end()) {
      result.push_back(text[at]);
    } else {
      result.append(value->second);
      at = end;
    }
  }
  return result;
}

std::string FormatHttpsUrl(const std::string& host, int64_t port) {
  const bool is_ipv6 = host.find(':') != std::string::npos;
  return std::string(is_ipv6 ? "https://[" : "https://")
      .append(host)
      .append(is_ipv6 ? "]:" : ":")
      .append(std::to_string(port));
}

RenderedFiles RenderTlsFiles(const ClusterState& state, const CertificateHolder& member) {
  RenderedFiles files = {{"tls/server.pem", member.client_port.certificate},
                         {"tls/server-key.pem", member.client_port.key},
                         {"tls/peer.pem", member.peer_port.certificate},
                         {"tls/peer-key.pem", member.peer_port.key}};
  for (const CaPair& pair : state.cas) {
    files["tls/client-ca.pem"] += pair.client.certificate;
    files["tls/client-crl.pem"] += pair.client_crl;
    files["tls/peer-ca.pem"] += pair.peer.certificate;
    files["tls/peer-crl.pem"] += pair.peer_crl;
  }
  return files;
}

std::string RenderMemberConfig(const ClusterState& state, const std::string& name) {
  constexpr std::pair<std::string_view, std::string_view> kTlsOptions[] = {
      {"cert_file", "server"},     {"key_file", "server-key"},   {"ca_file", "client-ca"},
      {"crl_file", "client-crl"},  {"peer_cert_file", "peer"},   {"peer_key_file", "peer-key"},
      {"peer_ca_file", "peer-ca"}, {"peer_crl_file", "peer-crl"}};
  std::string members, tls_files;
  for (const auto& [other, holder] : state.holders) {
    if (!holder.is_member()) continue;
    members += QuoteForToml(other) + " = " +
               QuoteForToml(FormatHttpsUrl(holder.hosts.front(), state.peer_port)) + "\n";
  }
  for (const auto& [option, stem] : kTlsOptions) {
    tls_files.append(option)
        .append(" = ")
        .append(QuoteForToml(state.config_dir + "/tls/" + std::string(stem) + ".pem"))
        .append("\n");
  }
  // Members with loopback addresses share a machine, so each listens on its own address only.
  const std::string& host = state.holders.at(name).hosts.front();
  const std::string listener =
      IsIpAddress(host) && (host.starts_with("127.") || host == "::1") ? host : "0.0.0.0";
  return FillTemplate(kMemberConfig,
                      {{"name", QuoteForToml(name)},
                       {"data_dir", QuoteForToml(state.data_dir)},
                       {"client_url", QuoteForToml(FormatHttpsUrl(host, state.client_port))},
                       {"token", QuoteForToml(state.token)},
                       {"members", members},
                       {"tls_files", tls_files},
                       {"peer_listener", QuoteForToml(FormatHttpsUrl(listener, state.peer_port))},
                       {"client_listener", QuoteForToml(FormatHttpsUrl(listener, state.client_port))}});
}

// No line of a PEM file or of the configuration can equal the delimiter, since TOML strings are quoted on one line.
std::string RenderPutCommand(const std::string& path, const std::string& contents) {
  return std::string("  put ")
      .append(path)
      .append(" << 'END OF FILE'\n")
      .append(contents)
      .append("END OF FILE\n");
}

}  // namespace

RenderedFiles RenderMemberFiles(const ClusterState& state, const std::string& name) {
  RenderedFiles files = RenderTlsFiles(state, state.holders.at(name));
  std::string put_tls_files;
  for (const auto& [path, contents] : files) put_tls_files += RenderPutCommand(path, contents);
  std::string list_members;
  for (const auto& [other, holder] : state.holders) {
    if (!holder.is_member()) continue;
    const std::string url = FormatHttpsUrl(holder.hosts.front(), state.peer_port);
    list_members.append("    list_member ")
        .append(QuoteForShell(other))
        .append(" ")
        .append(QuoteForShell(url))
        .append("\n");
  }
  const std::string config = files["keyway.toml"] = RenderMemberConfig(state, name);
  files["install.sh"] =
      FillTemplate(kInstallScript, {{"name", QuoteForShell(name)},
                                    {"token", QuoteForShell(state.token)},
                                    {"config_dir", QuoteForShell(state.config_dir)},
                                    {"data_dir", QuoteForShell(state.data_dir)},
                                    {"tls_files", put_tls_files},
                                    {"members", list_members},
                                    {"config_file", RenderPutCommand("keyway.toml", config)}});
  return files;
}

RenderedFiles RenderClientFiles(const ClusterState& state, const std::string& name,
                                const std::filesystem::path& directory) {
  const KeyPair& own = state.holders.at(name).client_port;
  RenderedFiles files = {{"cert.pem", own.certificate}, {"key.pem", own.key}};
  for (const CaPair& pair : state.cas) files["ca.pem"] += pair.client.certificate;
  std::string endpoints;
  for (const auto& holder : state.holders) {
    if (!holder.second.is_member()) continue;
    endpoints.append(endpoints.empty() ? "" : ",")
        .append(FormatHttpsUrl(holder.second.hosts.front(), state.client_port));
  }
  const std::pair<std::string_view, std::string> variables[] = {{"ENDPOINTS", endpoints},
                                                                {"CACERT", (directory / "ca.pem").string()},
                                                                {"CERT", (directory / "cert.pem").string()},
                                                                {"KEY", (directory / "key.pem").string()}};
  std::string& env = files["env"] =
      "# Load this file into a shell to use keywayctl or etcdctl with this certificate.\n";
  for (const std::string_view prefix : {"export KEYWAYCTL_", "export ETCDCTL_"}) {
    for (const auto& [variable, value] : variables)
      env.append(prefix).append(variable).append("=").append(QuoteForShell(value)).append("\n");
  }
  return files;
}

}  // namespace keyway::ctl
