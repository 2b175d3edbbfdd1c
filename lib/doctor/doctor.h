// SPDX-License-Identifier: Apache-2.0
//
// Verifies a cluster's promises against a survey of its members. `keywayctl doctor` takes the survey over the client ports.
// A member takes it over the peer transport, for the console and for its metrics. All of them use Diagnose().
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "doctor/format.h"
#include "doctor/inputs.h"
#include "etcd/inspect.pb.h"
#include "etcd/rpc.pb.h"
#include "etcd/settings.pb.h"
#include "etcd/sites.pb.h"

namespace keyway::doctor {

// A linearizable read is in time if it beats the server's own request timeout.
inline constexpr std::chrono::seconds kReadTimeout{7};
// Fewer fsyncs say nothing about a disk.
inline constexpr double kFsyncCountMin = 20;

struct MemberView {
  etcdserverpb::Member member;
  std::string endpoint, error;   // `error`: why there is no more than the member's entry.
  bool has_tls_failure = false;  // A server listens at `endpoint`, but the TLS handshake with it failed.
  bool answers_peers = false;    // Another member is in contact with it, whatever `error` says.
  bool refuses_token = false;    // It did not accept the token of another member.
  etcdserverpb::StatusResponse status;
  // These are empty if they are unknown.
  Metrics metrics;
  Plugins plugins;
  Options node_options;
  bool hides_options = false;  // The caller lacks the role root, or the member cannot confirm that role.
  std::string metrics_page, plugins_page;  // Only a support bundle uses the original texts.
  int64_t clock_ahead_s = 0;               // Of this machine's, at the moment of its answer.
  // Why one of the pages could not be had. That an etcd has no plugins is no error.
  std::string metrics_error, plugins_error;
  // The metrics of a moment ago, for a server that does not count its recent requests itself.
  Metrics earlier_metrics;
  // The result of a linearizable read through the client port, if one was made. It is empty after a success.
  std::optional<std::string> read_error;
  std::string site;
  bool is_standby = false;
  std::map<std::string, std::string> suspects;  // The field of the same name in the member's report.

  std::string name() const { return member.name().empty() ? HexId(member.id()) : member.name(); }
  bool answers() const { return error.empty(); }
  // The values of an option in all sections that run this plugin, without empty ones.
  std::vector<std::string> OptionValues(const std::string& plugin_id, const std::string& key) const;
  // What it says of its own data, if they are damaged.
  std::string Damage() const;
  [[nodiscard]] bool IsFenced() const { return Count("keyway_site_fenced") > 0; }
  // `reason` is a label value of keyway_impaired.
  [[nodiscard]] bool IsImpaired(const std::string& reason) const;
  // Returns the member's own words, such as "is impaired: ...", or nothing.
  [[nodiscard]] std::string DescribeImpairment() const;
  [[nodiscard]] std::string FindSuspect(const std::string& key) const;
  [[nodiscard]] bool HasMetric(std::string_view name) const { return metrics.Sum(name).has_value(); }
  // Returns the sum of a metric whose absence means 0. Other metrics need Metrics::Sum().
  [[nodiscard]] double Count(std::string_view name, const Label& label = {}) const {
    return metrics.Sum(name, label).value_or(0);
  }
};

struct Survey {
  // Which of the endpoints given belong to which cluster; 0: to none yet.
  std::map<uint64_t, std::vector<std::string>> clusters;
  uint64_t cluster_id = 0;          // The one that most of them belong to,
  std::vector<MemberView> members;  // and all its members, by the newest list that any of them has.
  // Of that cluster, the endpoints where nodes with data of their own answer as one and the same member, by its id.
  std::map<uint64_t, std::vector<std::string>> shared_ids;
  // The status, with the history, at those endpoints and members of that cluster that have a leader.
  std::map<std::string, etcdserverpb::StatusResponse> led_endpoints;
  std::map<std::string, std::string> strangers;  // Endpoints without an answer that no member has, and why.
  std::vector<MemberView> outsiders;             // Such endpoints that do report a status with errors.
  std::map<std::string, std::string>
      adoptions;  // Endpoints that are adopting etcd's data, and what they are doing.
  std::vector<keywaypb::SiteStatus> sites;        // The primary site comes first.
  std::string inspection_error;                   // Why a part of the survey is missing.
  keywaypb::ListSettingsResponse settings;        // It is empty for etcd.
  std::vector<keywaypb::Finding> known_findings;  // Those of one member, which knows since when they exist.
  std::map<std::string, std::string> quota_prefixes;  // Printable, by rule ID. Only root can read them.
  std::vector<keywaypb::ClosedPrefixStatus> closed_prefixes;  // Only root can read these too.
};

// How to start a member whose setup is unknown, and where its log is.
inline constexpr char kHowToStart[] =
    "With the packages, start it with `systemctl start keyway`, and read `journalctl -u keyway` if it exits. "
    "Otherwise start etcd's service, the container or the pod, and read the log there";

// Says what the continuous backup of a member that uploads it lacks.
std::string DescribeUnsavedChanges(const MemberView& uploader);

// There is no finding if and only if every check is verified.
struct Report {
  std::vector<keywaypb::Finding> findings;  // The worst comes first.
  std::vector<keywaypb::Check> checks;
  std::vector<std::string>
      notes;  // Trouble that has ended, and harmless facts. Each starts with its subject.
};
Report Diagnose(const Survey& survey);

// Returns the array that `keywayctl doctor -w json` prints.
Json FormatFindings(const std::vector<keywaypb::Finding>& findings);

}  // namespace keyway::doctor
