// SPDX-License-Identifier: Apache-2.0
#include "rpcs/rpc_inspect.h"

#include <algorithm>
#include <charconv>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "codec/messages.h"
#include "doctor/closed_prefixes.h"
#include "doctor/doctor.h"
#include "doctor/report_parser.h"
#include "doctor/settings.h"
#include "doctor/sites.h"
#include "finding_monitor.h"
#include "keyway/slice.hpp"
#include "rpcs/rpc_settings.h"
#include "sockets/io_thread.h"

namespace keyway::api_etcd {
namespace {

using ReportJson = doctor::Json;

// These select the metrics that the figures and doctor's rules need. The first prefix is that of the requests' figures.
constexpr std::string_view kReportedMetrics =
    "grpc_server_handl etcd_disk_wal_fsync_duration_seconds etcd_debugging_mvcc_ keyway_backup_ keyway_disk_ "
    "keyway_admission_ keyway_site_ etcd_network_active_peers keyway_log_fsync_ "
    "keyway_restart_ keyway_start_info keyway_peer_probe_ keyway_peer_dial_ keyway_cluster_ "
    "keyway_impaired keyway_uptime_ keyway_read_probe_ keyway_recent_ "
    "keyway_client_ keyway_audit_failing keyway_auth_last_failure_ keyway_policy_failed_total "
    "keyway_memory_ keyway_tls_ keyway_is_read_replica keyway_auth_enabled keyway_prefix_quota_used_ratio "
    "keyway_snapshot_ etcd_server_snapshot_apply_in_progress_total keyway_scrub_stalled "
    "etcd_network_snapshot_send_inflights_total etcd_network_snapshot_receive_inflights_total "
    "etcd_disk_backend_snapshot_duration_seconds "
    "keyway_encryption_ keyway_thread_busy_ratio keyway_thread_cpu_wait_ratio keyway_cpu_ "
    "keyway_trouble_ keyway_plugin_ keyway_migration_ keyway_closed_prefix";

constexpr std::pair<std::string_view, const char*> kFiguresByMetric[] = {
    {"etcd_debugging_mvcc_keys_total", "keys"},
    {"etcd_debugging_mvcc_watcher_total", "watchers"},
    {"etcd_debugging_mvcc_compact_revision", "compact_revision"},
    {"keyway_backup_last_success_timestamp_seconds", "backup_success_s"},
    {"keyway_backup_last_failure_timestamp_seconds", "backup_failure_s"},
    {"keyway_backup_bytes", "backup_bytes"},
    {"keyway_backup_uploader", "backup_uploader"},
    {"keyway_backup_unsaved_seconds", "backup_unsaved_s"},
    {"keyway_backup_unsaved_revisions", "backup_unsaved_revisions"},
    {"keyway_backup_saved_revision", "backup_saved_revision"},
    {"keyway_backup_saved_index", "backup_saved_index"},
    {"keyway_backup_last_gap_timestamp_seconds", "backup_gap_s"},
};

void ReadReportedStatus(const ReportJson& from, etcdserverpb::StatusResponse* out) {
  out->set_leader(from.at("leader").get<uint64_t>());
  out->set_raftindex(from.at("raft_index").get<uint64_t>());
  out->set_raftterm(from.at("raft_term").get<uint64_t>());
  out->set_raftappliedindex(from.at("raft_applied_index").get<uint64_t>());
  out->set_dbsize(from.at("db_bytes").get<int64_t>());
  out->set_dbsizeinuse(from.at("db_bytes_in_use").get<int64_t>());
  out->set_dbsizequota(from.at("db_bytes_quota").get<int64_t>());
  for (const ReportJson& error : from.at("errors")) out->add_errors(error.get<std::string>());
}

void AddToHistogram(const ReportJson& sample, keywaypb::Histogram* out) {
  const ReportJson& counts = sample.at("counts");
  if (out->counts().empty()) {
    for (const ReportJson& bound : sample.at("bounds")) out->add_bounds(bound.get<double>());
    for (int i = 0; i <= out->bounds_size(); ++i) out->add_counts(0);
  }
  for (int i = 0; i < out->counts_size(); ++i) {
    out->set_counts(i, out->counts(i) + counts.at(static_cast<size_t>(i)).get<double>());
  }
  out->set_sum(out->sum() + sample.at("sum").get<double>());
}

// The console's own polling is left out, so that an idle cluster looks idle.
void AddToFigures(const ReportJson& sample, keywaypb::MemberReport* out) {
  const std::string name = sample.at("name").get<std::string>();
  const ReportJson& labels = sample.at("labels");
  auto& figures = *out->mutable_figures();
  const bool is_polling =
      labels.value("grpc_service", "") == "keywaypb.Inspect" || labels.value("grpc_method", "") == "Top" ||
      labels.value("grpc_method", "") == "ListOwnClosedPrefixes" ||
      labels.value("grpc_method", "") == "ListLimits" || labels.value("grpc_method", "") == "ListSettings" ||
      labels.value("grpc_service", "") == "keywaypb.Recorder";
  if (labels.value("grpc_type", "") == "unary" && !is_polling) {
    if (name == "grpc_server_handling_seconds") AddToHistogram(sample, out->mutable_request_seconds());
    if (name != "grpc_server_handled_total") return;
    figures["requests_total"] += sample.value("value", 0.0);
    if (labels.value("grpc_code", "") != "OK") figures["failed_requests_total"] += sample.value("value", 0.0);
  }
  if (name == "keyway_is_read_replica" && sample.value("value", 0.0) > 0 && out->role().empty())
    out->set_role("read replica");
  if (name == "keyway_site_fenced" && sample.value("value", 0.0) > 0) out->set_role("fenced");
  if (name == "etcd_server_snapshot_apply_in_progress_total")
    out->set_is_partial(sample.value("value", 0.0) > 0);
  if (name == "keyway_snapshot_awaits_space") out->set_awaits_space(sample.value("value", 0.0) > 0);
  if (name == "etcd_network_active_peers" && sample.value("value", 0.0) == 0) {
    const std::string remote = labels.value("Remote", "");
    uint64_t id = 0;
    std::from_chars(remote.data(), remote.data() + remote.size(), id, 16);
    out->add_disconnected_peers(id);
  }
  if (name == "etcd_disk_wal_fsync_duration_seconds") AddToHistogram(sample, out->mutable_fsync_seconds());
  for (const auto& [metric, figure] : kFiguresByMetric) {
    if (name == metric) figures[figure] = sample.value("value", 0.0);
  }
}

void ReadSlowRequest(const ReportJson& from, keywaypb::SlowRequest* out) {
  out->set_time_ms(from.at("time_ms").get<int64_t>());
  out->set_kind(from.value("kind", ""));
  out->set_code(from.value("code", 0));
  out->set_user(DecodeHex(from.value("user_hex", "")));
  out->set_key(DecodeHex(from.value("key_hex", "")));
  for (const ReportJson& given : from.at("phases")) {
    keywaypb::SlowRequest::Phase* const phase = out->add_phases();
    phase->set_name(given.value("name", ""));
    phase->set_ms(given.at("ns").get<double>() / 1e6);
    out->set_took_ms(out->took_ms() + phase->ms());
  }
}

// These combine the parts of the reports that describe the whole cluster.
struct ReportMergers {
  doctor::SettingsMerger settings;
  doctor::ClosedPrefixMerger closed_prefixes;
};

// Throws ReportJson::exception if the report is malformed.
void ParseReport(std::string_view text, doctor::ReportParser* parser, ReportMergers* mergers,
                 keywaypb::MemberReport* out, doctor::MemberView* view) {
  const ReportJson report = parser->Parse(out->member().id(), text);
  const doctor::ReportParser::Configuration& configuration = parser->GetConfiguration(out->member().id());
  const std::string product = report.value("product", "");
  out->set_version(product.substr(product.find(' ') + 1));
  out->set_time_ms(report.at("time_ms").get<int64_t>());
  ReadReportedStatus(report.at("status"), out->mutable_status());
  out->mutable_status()->mutable_header()->set_member_id(out->member().id());
  out->mutable_status()->mutable_header()->set_revision(report.at("revision").get<int64_t>());
  out->mutable_status()->set_islearner(out->member().islearner());
  for (const ReportJson& sample : report.at("metrics")) {
    AddToFigures(sample, out);
    view->metrics.AddReported(sample);
  }
  const bool is_for_admin = report.value("is_for_admin", false);
  // The total includes keys that the caller may not read.
  if (!is_for_admin) out->mutable_figures()->erase("keys");
  view->suspects = report.value("suspects", view->suspects);
  out->mutable_suspects()->insert(view->suspects.begin(), view->suspects.end());
  view->hides_options = !is_for_admin;
  view->plugins = configuration.plugins;
  if (is_for_admin) view->node_options = configuration.node_options;
  // A member of release 0.8 reports its options for every caller.
  for (keywaypb::PluginInfo& plugin : view->plugins) {
    if (!is_for_admin) plugin.clear_options();
  }
  *out->mutable_plugins() = view->plugins;
  *out->mutable_node_options() = view->node_options;
  for (const std::string& version : view->OptionValues("api-etcd", "etcd_version"))
    out->mutable_status()->set_version(version);
  // With http_listen, the client URLs serve only gRPC.
  const bool has_metrics_page =
      is_for_admin && !out->member().clienturls().empty() &&
      view->OptionValues("api-etcd", "http_listen").empty() &&
      std::ranges::count(view->plugins, "metrics-prometheus", &keywaypb::PluginInfo::id) != 0;
  for (const keywaypb::Sample& sample : view->metrics.samples) {
    // A hung plugin may block the metrics page.
    const bool is_needed = !has_metrics_page || sample.name() == "keyway_plugin_open_call_seconds";
    if (is_needed && sample.name() != "etcd_debugging_mvcc_keys_total") *out->add_samples() = sample;
  }
  for (const ReportJson& slow : report.at("slow_requests")) ReadSlowRequest(slow, out->add_slow_requests());
  mergers->closed_prefixes.AddReport(out->member().id(), report);
  mergers->settings.AddView(out->member().id(), out->member().name(), configuration.settings, is_for_admin,
                            out->status().raftappliedindex());
}

// Returns why there is no report, or nothing.
std::string ReadReport(const kw_member_report& report, doctor::ReportParser* parser, ReportMergers* mergers,
                       keywaypb::MemberReport* out, doctor::MemberView* view) {
  if (report.state != KW_REPORT_OK)
    mergers->settings.AddError(out->member().id(), out->member().name(), kMissingSettingsError);
  if (report.state != KW_REPORT_OK) return "it sent no report over its peer connection in time";
  keywaypb::MemberReport parsed = *out;
  try {
    ParseReport(View(report.json), parser, mergers, &parsed, view);
  } catch (const ReportJson::exception&) {
    *view = {};
    mergers->settings.AddError(out->member().id(), out->member().name(), "its report is malformed");
    return "its report is malformed";
  }
  *out = std::move(parsed);
  return {};
}

// Sets the fields that compare one member with the others.
void CompareMembers(keywaypb::InspectClusterResponse* out) {
  uint64_t newest = 0;
  for (const keywaypb::MemberReport& member : out->members()) {
    newest = std::max(newest, member.status().raftappliedindex());
  }
  for (keywaypb::MemberReport& member : *out->mutable_members()) {
    if (member.role() == "fenced") continue;
    if (member.is_standby()) member.set_role("standby");
    if (member.member().islearner() && member.role().empty()) member.set_role("learner");
    if (!member.error().empty()) continue;
    member.set_lag(newest - member.status().raftappliedindex());
    if (member.member().islearner()) continue;
    member.set_role(member.status().leader() == member.member().id() ? "leader" : "follower");
  }
}

}  // namespace

void AskWhoAmI(const keywaypb::WhoAmIRequest& /*from*/, Call* call) {
  call->Init(&call->request, KW_REQ_WHO_AM_I)->flags = KW_REQ_SERIALIZABLE;
}

void TellWhoAmI(const Call& call, keywaypb::WhoAmIResponse* out) {
  if (call.reply->auth == nullptr) return;
  const kw_auth_info& auth = *call.reply->auth;
  out->set_auth_enabled(auth.is_enabled != 0);
  out->set_user(std::string(View(auth.caller_name)));
  out->set_is_admin(auth.is_admin != 0);
  for (const kw_slice role : std::span(auth.names, auth.name_count)) out->add_roles(std::string(View(role)));
  for (const kw_permission& from : std::span(auth.permissions, auth.permission_count)) {
    authpb::Permission* const permission = out->add_permissions();
    permission->set_permtype(static_cast<authpb::Permission::Type>(from.kind));
    permission->set_key(std::string(View(from.key)));
    permission->set_range_end(std::string(View(from.end)));
  }
}

void PrepareInspection(kw_inspect_request* request, bool has_request_figures) {
  request->req.flags = KW_REQ_SERIALIZABLE;
  request->metric_prefixes =
      Slice(kReportedMetrics.substr(has_request_figures ? 0 : kReportedMetrics.find(' ') + 1));
}

void AskInspectCluster(const keywaypb::InspectClusterRequest& /*from*/, Call* call) {
  PrepareInspection(call->Init(&call->inspect, KW_REQ_INSPECT_CLUSTER), /*has_request_figures=*/true);
}

void TellInspectCluster(const Call& call, keywaypb::InspectClusterResponse* out) {
  doctor::ReportParser parser;
  ReadInspection(*call.reply, &parser, out);
  if (FindingMonitor* const monitor = call.io->server().maybe_findings) monitor->DateFindings(out);
}

void ReadInspection(const kw_reply& reply, doctor::ReportParser* parser,
                    keywaypb::InspectClusterResponse* out) {
  if (reply.reports == nullptr || reply.status == nullptr) return;
  out->set_leader(reply.status->leader);
  for (const kw_alarm& from : std::span(reply.alarms, reply.alarm_count)) {
    etcdserverpb::AlarmMember* const alarm = out->add_alarms();
    alarm->set_memberid(from.member_id);
    alarm->set_alarm(static_cast<etcdserverpb::AlarmType>(from.kind));
  }
  doctor::Survey survey;
  survey.cluster_id = reply.cluster_id;
  const std::span members(reply.members, reply.member_count);
  parser->ForgetMembers([&](uint64_t id) { return std::ranges::count(members, id, &kw_member::id) == 0; });
  ReportMergers mergers;
  for (size_t i = 0; i < reply.member_count; ++i) {
    keywaypb::MemberReport* const member = out->add_members();
    FillMember(reply.members[i], member->mutable_member());
    if (reply.member_sites != nullptr) {
      member->set_site(std::string(View(reply.member_sites[i].site)));
      member->set_leader_priority(reply.member_sites[i].leader_priority);
      member->set_is_standby(reply.member_sites[i].is_standby != 0);
    }
    doctor::MemberView view;
    member->set_error(ReadReport(reply.reports[i], parser, &mergers, member, &view));
    view.member = member->member();
    view.error = member->error();
    view.site = member->site();
    view.is_standby = member->is_standby();
    view.status = member->status();
    view.clock_ahead_s = member->time_ms() / 1000;
    survey.members.push_back(std::move(view));
  }
  mergers.settings.Finish(&survey.settings);
  survey.closed_prefixes = mergers.closed_prefixes.Merge();
  out->mutable_closed_prefixes()->Add(survey.closed_prefixes.begin(), survey.closed_prefixes.end());
  // All reports were made at about the same time, so clocks are compared with this member's own report.
  int64_t own_s = 0;
  for (const doctor::MemberView& view : survey.members) {
    if (view.member.id() == reply.member_id) own_s = view.clock_ahead_s;
  }
  for (doctor::MemberView& view : survey.members)
    view.clock_ahead_s = own_s == 0 || !view.answers() ? 0 : view.clock_ahead_s - own_s;
  CompareMembers(out);
  doctor::SummarizeSites(survey, std::string(View(reply.primary_site)), reply.member_id, out);
  survey.sites.assign(out->sites().begin(), out->sites().end());
  // A member that is too slow for its own report would take all others for down.
  if (own_s == 0) {
    survey = {};
    survey.inspection_error = "the member that serves this request made no report in time";
  }
  const doctor::Report report = doctor::Diagnose(survey);
  out->mutable_findings()->Add(report.findings.begin(), report.findings.end());
  out->mutable_checks()->Add(report.checks.begin(), report.checks.end());
}

}  // namespace keyway::api_etcd
