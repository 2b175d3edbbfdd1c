// SPDX-License-Identifier: Apache-2.0
//
// Gathers the facts for `migrate check`. It only reads.
#include "migrate/check.h"

#include <filesystem>
#include <map>

#include "cluster/quota.h"
#include "cluster/rate_limits.h"
#include "cluster/settings.h"
#include "host/common/member_summary.h"
#include "keyway/abi.h"
#include "keyway/migration.h"
#include "migrate/subcommands.h"
#include "output/json.h"
#include "output/output.h"
#include "output/quoting.h"
#include "prefix/closed_prefixes.h"
#include "rewind/key_pages.h"

namespace keyway::ctl::migrate {
namespace {

struct RequestLimits {
  int64_t bytes_max = 0;  // 0 if it is unknown.
  int64_t operations_max = 0;
};

// A member that is not configured yet has these.
constexpr RequestLimits kDefaultLimits = {3 << 19, 128};
constexpr int64_t kDefaultQuotaBytes = int64_t{2} << 30;
// etcd's gRPC server accepts this much more than --max-request-bytes.
constexpr int64_t kEtcdMessageOverheadBytes = 512 << 10;

// Also adds the names of the cluster settings to `maybe_rules`.
RequestLimits ReadKeywayLimits(Cluster* cluster, std::vector<std::string>* maybe_rules) {
  keywaypb::ListSettingsResponse response;
  RequestLimits limits;
  if (!cluster->Call(kListSettings, {}, &response).ok()) return limits;
  for (const keywaypb::Setting& setting : response.settings()) {
    if (setting.is_set() && maybe_rules != nullptr)
      maybe_rules->push_back("the cluster setting " + setting.name());
    if (setting.members().empty()) continue;
    const std::string& value = setting.members(0).value();
    if (setting.name() == "limits.request_bytes_max") ParseByteSize(value, &limits.bytes_max);
    if (setting.name() == "limits.txn_ops_max") ParseIntegerLiteral(value, &limits.operations_max);
  }
  return limits;
}

// etcd does not report its limits, but applies them to reads too.
absl::StatusOr<bool> AcceptsRead(Cluster* etcd, int64_t operation_count, int64_t key_bytes) {
  etcdserverpb::TxnRequest request;
  etcdserverpb::TxnResponse ignored;
  for (int64_t i = 0; i < operation_count; ++i) {
    request.add_success()->mutable_request_range()->set_key(
        std::string(static_cast<size_t>(key_bytes), '\0'));
  }
  const absl::Status status = etcd->Call(kTxn, request, &ignored);
  const RpcStatus& refusal = etcd->client().status();
  if (status.ok() || refusal.code == KW_RESOURCE_EXHAUSTED || refusal.detail() == KW_DETAIL_TOO_MANY_OPS) {
    return status.ok();
  }
  return status;
}

absl::Status CompareLimits(Cluster* source, Cluster* target, RequestLimits known, CheckFacts* facts) {
  constexpr int64_t kSlackBytes = 1024;
  facts->target_request_bytes_max = known.bytes_max;
  const RequestLimits own =
      facts->source.is_keyway ? ReadKeywayLimits(source, &facts->keyway_rules) : RequestLimits();
  if (own.bytes_max != 0 && known.bytes_max != 0) {
    facts->source_allows_larger_requests = own.bytes_max > known.bytes_max;
    facts->source_allows_more_operations = own.operations_max > known.operations_max;
  } else if (known.bytes_max != 0 && !facts->source.is_keyway) {
    KW_ASSIGN_OR_RETURN(const auto larger,
                        AcceptsRead(source, 1, known.bytes_max + kEtcdMessageOverheadBytes + kSlackBytes));
    KW_ASSIGN_OR_RETURN(const auto more, AcceptsRead(source, known.operations_max + 1, 1));
    facts->source_allows_larger_requests = larger;
    facts->source_allows_more_operations = more;
  } else if (own.bytes_max != 0 && !facts->target.is_keyway) {
    KW_ASSIGN_OR_RETURN(const auto as_large,
                        AcceptsRead(target, 1, own.bytes_max + kEtcdMessageOverheadBytes - kSlackBytes));
    KW_ASSIGN_OR_RETURN(const auto as_many, AcceptsRead(target, own.operations_max, 1));
    facts->source_allows_larger_requests = !as_large;
    facts->source_allows_more_operations = !as_many;
  }
  return absl::OkStatus();
}

absl::Status DescribeSource(Cluster* source, CheckFacts* facts) {
  KW_ASSIGN_OR_RETURN(const auto server, source->Describe());
  KW_ASSIGN_OR_RETURN(const auto leases, source->ListLeases());
  facts->source = server;
  facts->lease_count = std::ssize(leases);
  etcdserverpb::AlarmResponse alarms;
  KW_RETURN_IF_ERROR(source->Call(kAlarm, {}, &alarms));
  for (const etcdserverpb::AlarmMember& alarm : alarms.alarms()) {
    if (alarm.memberid() == migration::kFenceMemberId) continue;
    facts->source_alarms.push_back(
        absl::StrCat(alarm.alarm() == etcdserverpb::NOSPACE ? "NOSPACE" : "CORRUPT", " of member ",
                     HexId(alarm.memberid())));
  }
  etcdserverpb::AuthUserListResponse users;
  KW_RETURN_IF_ERROR(source->Call(kUserList, {}, &users));
  facts->user_count = users.users_size();
  etcdserverpb::AuthStatusResponse auth;
  facts->has_authentication =
      source->Call(kAuthStatus, {}, &auth).ok() ? auth.enabled() : facts->user_count != 0;
  if (!server.is_keyway) return absl::OkStatus();
  if (const auto quotas = ReadQuotaRules(source->client().context()); quotas && !quotas->quotas().empty()) {
    facts->keyway_rules.emplace_back("a quota by prefix (`keywayctl quota list`)");
  }
  if (const auto limits = ReadLimitRules(source->client().context()); limits && !limits->limits().empty()) {
    facts->keyway_rules.emplace_back("a rate limit (`keywayctl limit list`)");
  }
  if (!ReadPrefixRules(&source->client()).prefixes().empty()) {
    facts->keyway_rules.emplace_back("a closed prefix (`keywayctl prefix list`)");
  }
  return absl::OkStatus();
}

absl::Status MeasureKeys(Cluster* source, CheckFacts* facts) {
  KeyPages pages(&source->client(), "", 0, /*keys_only=*/false, /*page_keys_max=*/8192);
  for (mvccpb::KeyValue pair;; ++facts->key_count) {
    KW_RETURN_IF_ERROR(source->Explain(pages.ReadNext(&pair).code));
    if (pair.key().empty()) return absl::OkStatus();
    const auto bytes = static_cast<int64_t>(pair.key().size() + pair.value().size());
    if (bytes <= facts->largest_record_bytes) continue;
    facts->largest_record_bytes = bytes;
    facts->largest_key = pair.key();
  }
}

absl::StatusOr<RequestLimits> DescribeRunningTarget(Cluster* target, CheckFacts* facts) {
  KW_ASSIGN_OR_RETURN(const auto server, target->Describe());
  facts->target = server;
  return server.is_keyway ? ReadKeywayLimits(target, nullptr) : RequestLimits();
}

absl::StatusOr<RequestLimits> DescribeConfiguredTarget(const RestoreFlags& place, CheckFacts* facts) {
  facts->target = {.is_keyway = true, .quota_bytes = kDefaultQuotaBytes};
  RequestLimits limits = kDefaultLimits;
  std::filesystem::path directory = place.data_directory;
  if (!place.config_file.empty()) {
    KW_ASSIGN_OR_RETURN(const auto member, ReadMemberSummary(place.config_file, place.data_directory));
    facts->target.quota_bytes = static_cast<int64_t>(member.quota_bytes);
    facts->target_lacks_password_plugin = !member.has_password_plugin;
    limits = {static_cast<int64_t>(member.request_bytes_max), static_cast<int64_t>(member.txn_ops_max)};
    directory = member.data_dir;
  }
  if (directory.empty()) return limits;
  std::error_code code;
  directory = std::filesystem::absolute(directory, code);
  while (!std::filesystem::exists(directory, code) && directory.has_relative_path())
    directory = directory.parent_path();
  const std::filesystem::space_info space = std::filesystem::space(directory, code);
  if (!code) facts->target_free_bytes = static_cast<int64_t>(space.available);
  return limits;
}

std::string NameLevel(CheckFinding::Level level) {
  return level == CheckFinding::Level::kProblem   ? "Problem"
         : level == CheckFinding::Level::kWarning ? "Warning"
                                                  : "Note";
}

void PrintCheck(const CheckFacts& facts, const std::vector<CheckFinding>& findings, const std::string& basis,
                bool is_json) {
  if (is_json) {
    Json list = Json::array();
    for (const CheckFinding& finding : findings)
      list.push_back({{"level", NameLevel(finding.level)}, {"text", finding.text}});
    return PrintJson({{"version", facts.source.version},
                      {"size_bytes", facts.source.size_bytes},
                      {"keys", facts.key_count},
                      {"largest_record_bytes", facts.largest_record_bytes},
                      {"leases", facts.lease_count},
                      {"users", facts.user_count},
                      {"findings", list}});
  }
  PrintLine(absl::StrCat("Source:       ", facts.source.is_keyway ? "Keyway" : "etcd " + facts.source.version,
                         ", ", ByteSize(static_cast<uint64_t>(facts.source.size_bytes)), ", ",
                         facts.key_count, " keys (largest ",
                         ByteSize(static_cast<uint64_t>(facts.largest_record_bytes)), "), ",
                         facts.lease_count, " leases, ", facts.user_count, " users"));
  PrintLine("Destination:  " + basis);
  for (const CheckFinding& finding : findings) PrintLine(NameLevel(finding.level) + ": " + finding.text);
}

}  // namespace

absl::Status RunCheck(Clusters* clusters, const MigrationFlags& flags) {
  Cluster* const source = &(*clusters)[flags.goes_back ? Side::kNew : Side::kOld];
  Cluster* const target = &(*clusters)[flags.goes_back ? Side::kOld : Side::kNew];
  CheckFacts facts;
  KW_RETURN_IF_ERROR(DescribeSource(source, &facts));
  KW_RETURN_IF_ERROR(MeasureKeys(source, &facts));
  const bool asks_target = flags.goes_back || !flags.has_place();
  absl::StatusOr<RequestLimits> limits = absl::UnavailableError("");
  if (asks_target) limits = DescribeRunningTarget(target, &facts);
  std::string basis = facts.target.is_keyway ? "the running Keyway cluster" : "etcd " + facts.target.version;
  // Without --endpoints, the default address may be that of the source.
  if (!flags.goes_back &&
      (absl::IsUnavailable(limits.status()) || facts.target.cluster_id == facts.source.cluster_id)) {
    limits = DescribeConfiguredTarget(flags.place, &facts);
    basis = flags.place.config_file.empty() ? "Keyway with its default limits. Add --config to check yours"
                                            : "Keyway with " + flags.place.config_file;
  }
  KW_RETURN_IF_ERROR(limits.status());
  KW_RETURN_IF_ERROR(CompareLimits(source, target, *limits, &facts));
  const std::vector<CheckFinding> findings = AssessMigration(facts);
  PrintCheck(facts, findings, basis, source->client().context().flags.is_json());
  if (findings.front().level != CheckFinding::Level::kProblem) return absl::OkStatus();
  return absl::FailedPreconditionError("the data would not carry over. Correct the problems above");
}

std::vector<std::string> ListCutoverWarnings(Cluster* source, Cluster* target) {
  CheckFacts facts;
  const auto gather = [&]() -> absl::Status {
    KW_RETURN_IF_ERROR(DescribeSource(source, &facts));
    KW_ASSIGN_OR_RETURN(const auto limits, DescribeRunningTarget(target, &facts));
    return CompareLimits(source, target, limits, &facts);
  };
  if (const absl::Status status = gather(); !status.ok()) {
    return {absl::StrCat("Warning: cannot compare the limits: ", status.message())};
  }
  std::vector<std::string> lines;
  for (const CheckFinding& finding : AssessMigration(facts)) {
    if (finding.level != CheckFinding::Level::kNote) lines.push_back("Warning: " + finding.text);
  }
  return lines;
}

std::vector<std::string> CompareSettings(Clusters* clusters) {
  std::map<std::string, BySide<std::optional<std::string>>> values;
  for (const Side side : kSides) {
    keywaypb::ListSettingsResponse list;
    const absl::Status status = (*clusters)[side].Call(kListSettings, {}, &list);
    if (absl::IsUnimplemented(status) && side == Side::kOld) return {};
    if (!status.ok() && !absl::IsUnimplemented(status))
      return {absl::StrCat("Cannot list the settings of ", status.message())};
    for (const keywaypb::Setting& setting : list.settings()) {
      if (setting.is_set()) values[setting.name()][side] = QuoteForTerminal(setting.cluster_value());
    }
  }
  std::vector<std::string> lines;
  for (const auto& [name, value] : values) {
    if (value.old_side == value.new_side) continue;
    lines.push_back("The setting " + QuoteForTerminal(name) + " is " + value.old_side.value_or("not set") +
                    " in the source and " + value.new_side.value_or("not set") + " in the new cluster.");
  }
  return lines;
}

}  // namespace keyway::ctl::migrate
