// SPDX-License-Identifier: Apache-2.0
//
// The rules for certificates, unencrypted ports, encryption at rest and the audit log.
#include <algorithm>
#include <cmath>
#include <ctime>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "doctor/rules.h"
#include "keyway/url.hpp"

namespace keyway::doctor {
namespace {

constexpr char kEncryptionPage[] = "/usr/share/doc/keyway/operate/encryption.md";

bool IsLoopbackUrl(const std::string& text) {
  Url url;
  std::string ignored;
  return ParseUrl(text, &url, &ignored, UrlUse::kClients) &&
         (url.host.starts_with("127.") || url.host == "localhost" || url.host == "::1");
}

bool IsPlainNetworkUrl(const std::string& url) { return url.starts_with("http://") && !IsLoopbackUrl(url); }

// Returns the earliest of several times since 1970, or a distant one if there are none.
double Earliest(const MemberView& member, const std::string& name) {
  double earliest = 1e18;
  for (const double time_s : member.metrics.ListValues(name))
    earliest = time_s > 0 ? std::min(earliest, time_s) : earliest;
  return earliest;
}

std::string FormatTimeLeft(double seconds) {
  const int64_t minutes = static_cast<int64_t>(seconds / 60), hours = minutes / 60, days = hours / 24;
  if (days > 0) return std::to_string(days) + (days == 1 ? " day" : " days");
  return (hours > 0 ? std::to_string(hours) + " h " : "") + std::to_string(minutes % 60) + " min";
}

struct DueCertificate {
  double expiry_s = 0;
  std::string
      name;  // Such as " (CA CN=store-ca in peer_ca_file)". It is empty if the member names no certificate.

  auto operator<=>(const DueCertificate&) const = default;
};

// Returns the first to expire of the certificates whose renewal is due.
std::optional<DueCertificate> FindDueCertificate(const MemberView& member, double now_s) {
  constexpr char kDue[] = "keyway_tls_due_certificate_expiry_timestamp_seconds";
  constexpr char kExpiry[] = "keyway_tls_certificate_expiry_timestamp_seconds";
  std::vector<DueCertificate> due;
  for (const std::string& name : member.metrics.ListLabels(kDue, "certificate")) {
    const double expiry_s = member.Count(kDue, {"certificate", name});
    if (expiry_s > 0) due.push_back({expiry_s, " (" + name + ")"});
  }
  if (!due.empty()) return std::ranges::min(due);
  for (const std::string& port : member.metrics.ListLabels(kExpiry, "port")) {
    const double expiry_s = member.Count(kExpiry, {"port", port});
    const double due_s =
        member.metrics.Sum("keyway_tls_certificate_renewal_due_timestamp_seconds", {"port", port})
            .value_or(expiry_s);
    if (expiry_s > 0 && due_s <= now_s) due.push_back({expiry_s, ""});
  }
  return due.empty() ? std::nullopt : std::optional(std::ranges::min(due));
}

void CheckCertificates(const MemberView& member, Diagnosis* diagnosis) {
  const double now_s = static_cast<double>(std::time(nullptr));
  if (const std::optional<DueCertificate> due = FindDueCertificate(member, now_s)) {
    diagnosis->Add(
        Cause::kCertificateExpiring, member.name(),
        "has a certificate that " +
            (due->expiry_s < now_s ? "has expired" : "expires in " + FormatTimeLeft(due->expiry_s - now_s)) +
            due->name,
        "Replace the certificate files named in [auth], or check their automatic renewal. No "
        "restart is needed");
  }
  if (Earliest(member, "keyway_tls_crl_next_update_timestamp_seconds") < now_s) {
    diagnosis->Add(
        Cause::kCrlExpired, member.name(),
        "has a revocation list past its next update, so it accepts certificates that were revoked since",
        "Issue a new CRL and replace the file named in [auth]");
  }
  if (member.Count("keyway_tls_files_rejected") > 0) {
    diagnosis->Add(Cause::kCertificateRejected, member.name(),
                   "rejected its changed certificate files and still uses the previous ones",
                   "Look for tls_material_rejected in its log, which names the file and the reason. Correct "
                   "the file before the member restarts");
  }
}

void CheckPeerEncryption(const Survey& survey, Diagnosis* diagnosis) {
  bool has_tls = false, has_plain = false;
  for (const MemberView& each : survey.members) {
    for (const std::string& url : each.member.peerurls()) {
      has_tls = has_tls || url.starts_with("https://");
      has_plain = has_plain || url.starts_with("http://");
    }
  }
  for (const MemberView& each : survey.members) {
    // With both kinds of URL, the findings below name the members that are left.
    if (has_tls != has_plain && each.Count("keyway_tls_peer_exemptions") > 0) {
      diagnosis->Add(
          Cause::kPeerUnencrypted, each.name(),
          has_tls ? "has no peer certificate, so it talks in clear text although all peer URLs are https://"
                  : "has a TLS peer port that accepts clear text, because all peer URLs are http://",
          std::string(has_tls ? "Give it a peer certificate and an https:// listen URL, and restart it"
                              : "Give each member its https:// URL with `keywayctl member update`") +
              ". See " + kTlsPage);
      continue;
    }
    for (const std::string& url : each.member.peerurls()) {
      if (!has_tls && IsPlainNetworkUrl(url) && each.Count("keyway_auth_enabled") > 0) {
        diagnosis->Add(
            Cause::kPeerUnencrypted, each.name(),
            "has the unencrypted peer URL " + url + ", so anyone on that network can bypass authentication",
            std::string("Move the cluster to TLS. See ") + kTlsPage);
      }
      if (!has_tls || !url.starts_with("http://")) continue;
      diagnosis->Add(Cause::kPeerUnencrypted, each.name(),
                     "has the unencrypted peer URL " + url + ", while other peer URLs use TLS",
                     "Give it a peer certificate, and run `keywayctl member update " +
                         HexId(each.member.id()) + " --peer-urls=https" + url.substr(4) + "`. See " +
                         kTlsPage);
    }
  }
}

bool VerifiesClientCertificates(const MemberView& member) {
  return !member.OptionValues("auth-mtls", "ca_file").empty() ||
         member.Count("keyway_tls_client_certificate_required") > 0;
}

std::vector<std::string> ListOptionValues(const keywaypb::PluginInfo& plugin, const std::string& key) {
  const auto option = std::ranges::find(plugin.options(), key, &keywaypb::PluginOption::key);
  if (option == plugin.options().end()) return {};
  return {option->values().begin(), option->values().end()};
}

// `listen` is a URL, ADDRESS:PORT or a path.
bool IsLocalAddress(const std::string& listen) {
  const size_t scheme_end = listen.find("://");
  return listen.starts_with('/') || listen.starts_with("unix") ||
         IsLoopbackUrl("http://" + listen.substr(scheme_end == std::string::npos ? 0 : scheme_end + 3));
}

// The host cannot see a plugin's sockets. It knows the plugin's options, and whether the plugin took the TLS material.
void CheckOtherApis(const MemberView& member, Diagnosis* diagnosis) {
  if (member.hides_options) return;
  const bool has_ca = VerifiesClientCertificates(member);
  if (!has_ca && member.Count("keyway_auth_enabled") == 0) return;
  for (const keywaypb::PluginInfo& plugin : member.plugins) {
    if (!plugin.section().starts_with("api") || plugin.id() == "api-etcd") continue;
    const bool is_tls_off = ListOptionValues(plugin, "tls") == std::vector<std::string>{"off"};
    const bool has_tls =
        !is_tls_off && member.Count("keyway_tls_client_material_taken", {"plugin", plugin.id()}) > 0;
    const std::vector<std::string> listens = ListOptionValues(plugin, "listen");
    const auto exposed = std::ranges::find_if(listens, [&](const std::string& listen) {
      return !IsLocalAddress(listen) && (!has_tls || listen.starts_with("http://"));
    });
    if (exposed == listens.end() && (has_tls || !listens.empty())) continue;
    diagnosis->Add(Cause::kClientPortUnencrypted, member.name(),
                   "runs the API plugin " + plugin.id() + (listens.empty() ? "" : " at " + *exposed) +
                       " without the member's TLS, so " +
                       (has_ca ? "it bypasses the client certificates"
                               : "passwords and tokens may cross the network unencrypted"),
                   std::string(has_ca ? "Make" : "Give the member a certificate, and make") +
                       " the plugin serve TLS" + (is_tls_off ? " with tls = \"auto\"" : "") +
                       ", or let it listen on 127.0.0.1 only. Then restart the member. See "
                       "/usr/share/doc/keyway/extend/api.md");
  }
}

void CheckPlainListeners(const MemberView& member, Diagnosis* diagnosis) {
  const bool has_ca = !member.OptionValues("auth-mtls", "ca_file").empty();
  for (const std::string option : {"listen", "http_listen"}) {
    for (const std::string& url : member.OptionValues("api-etcd", option)) {
      if (!IsPlainNetworkUrl(url)) continue;
      if (has_ca) {
        diagnosis->Add(Cause::kClientPortUnencrypted, member.name(),
                       "accepts clients without a certificate at " + url + ", although ca_file is set",
                       "Change that URL to https:// in [[api]] " + option + ", and restart the member");
      } else if (member.Count("keyway_auth_enabled") > 0) {
        diagnosis->Add(Cause::kClientPortUnencrypted, member.name(),
                       "accepts passwords and tokens unencrypted at " + url,
                       "Give the member a certificate, and change that URL to https:// in [[api]] " + option +
                           ". See " + kTlsPage);
      }
    }
  }
}

// A revoked certificate works for as long as one member accepts it.
void CheckRevocations(const Survey& survey, const std::string& port, Diagnosis* diagnosis) {
  const Label label = {"port", port};
  std::map<std::string, std::string> groups;
  for (const MemberView& member : survey.members) {
    const std::optional<double> hash = member.metrics.Sum("keyway_tls_revoked_certificates_hash", label);
    if (!hash.has_value()) continue;
    const int64_t count = std::llround(member.Count("keyway_tls_revoked_certificates", label));
    const std::string id = count == 0 ? "" : ", hash " + HexId(static_cast<uint64_t>(*hash));
    groups[std::to_string(count) + " revoked" + id] += " " + member.name();
  }
  if (groups.size() < 2) return;
  diagnosis->Add(
      Cause::kCrlsDiffer, "cluster",
      "has members with different CRLs for the " + port + " port (" + ListGroups(groups) +
          "), so some accept a revoked certificate",
      std::string("Install the newest CRLs on every member, for example with its install.sh. See ") +
          kTlsPage);
}

void CheckMasterKeys(const Survey& survey, Diagnosis* diagnosis) {
  std::map<std::string, std::string> groups;
  for (const MemberView& member : survey.members) {
    for (const std::string& key : member.metrics.ListLabels("keyway_encryption_key_info", "key"))
      groups["key " + key] += " " + member.name();
  }
  if (groups.size() < 2) return;
  diagnosis->Add(
      Cause::kMasterKeysDiffer, "cluster",
      "has members with different master keys (" + ListGroups(groups) + "), as in an unfinished key rotation",
      std::string("Give all members the same key file, with the new key first and the old key below it. "
                  "Then restart the members that use the old key, one at a time. See ") +
          kEncryptionPage);
}

// One member in clear text exposes all data.
void CheckEncryption(const Survey& survey, Diagnosis* diagnosis) {
  std::string encrypted, clear;
  for (const MemberView& member : survey.members) {
    if (member.plugins.empty()) continue;
    const bool is_encrypted =
        std::ranges::count(member.plugins, "storage.encryption", &keywaypb::PluginInfo::section) != 0;
    (is_encrypted ? encrypted : clear).append(" ").append(member.name());
  }
  if (encrypted.empty() || clear.empty()) return;
  diagnosis->Add(Cause::kEncryptionDiffers, "cluster",
                 "has members that differ in encryption at rest (on:" + encrypted + "; off:" + clear + ")",
                 "Set [encryption] alike on all members, and restart them one at a time. See "
                 "/usr/share/doc/keyway/operate/encryption.md");
}

}  // namespace

void CheckSecurity(const Survey& survey, Diagnosis* diagnosis) {
  for (const MemberView& member : survey.members) {
    CheckCertificates(member, diagnosis);
    CheckPlainListeners(member, diagnosis);
    CheckOtherApis(member, diagnosis);
    if (member.Count("keyway_audit_failing") > 0) {
      diagnosis->Add(
          Cause::kAuditFailing, member.name(), "cannot write its audit log",
          "Check the free space and the permissions of the audit file. The member's log has the error");
    }
  }
  CheckPeerEncryption(survey, diagnosis);
  CheckRevocations(survey, "client", diagnosis);
  CheckRevocations(survey, "peer", diagnosis);
  CheckEncryption(survey, diagnosis);
  CheckMasterKeys(survey, diagnosis);
}

}  // namespace keyway::doctor
