// SPDX-License-Identifier: Apache-2.0
#include "host/reports/member_reports.h"

#include <algorithm>
#include <memory>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "host/admission/stand_in_requests.h"
#include "host/reports/closed_prefixes_json.h"
#include "kernel/base/caller.h"
#include "kernel/state/key_prefix.h"
#include "keyway/admission.hpp"
#include "keyway/member_queries.h"
#include "limits/rule.h"

namespace keyway::core {
namespace {

// A request waits one election timeout for the reports, within these bounds.
inline constexpr uint64_t kReportWaitMsMin = 1000;
inline constexpr uint64_t kReportWaitMsMax = 3000;
inline constexpr size_t kReportQueriesMax = 32;
inline constexpr size_t kReportPrefixBytesMax = 1024;
inline constexpr uint64_t kPartialQueryId = 0;  // No request has this ID.
inline constexpr size_t kClosedUserBytesMax = 512;

std::string DescribeClosedPrefixes(const KernelView& kernel, const Vitals& vitals) {
  if (kernel.is_partial()) return "";
  return FormatClosedPrefixFields(
      kernel.rules().OfKind(KW_RULE_CLOSED_PREFIX), vitals.closed_prefix_clients(),
      [&kernel](std::string_view prefix) { return SumPrefix(kernel.keys().index(), prefix).keys; },
      kernel.now_ns());
}

// `query` is the depth of the prefixes as a digit. A key prefix may follow, which selects the clients that use it.
admission::Ranking::Report RankClients(const KernelView& kernel, admission::Ranking* ranking,
                                       std::string_view query) {
  if (query.size() <= 1) {
    const int depth =
        std::clamp<int>(query.empty() ? 0 : query.front() - '0', 1, admission::Ranking::kDepthMax);
    return ranking->BuildReport(static_cast<size_t>(depth), kernel.now_ns());
  }
  const std::string_view prefix = query.substr(1);
  admission::Holders::Clients holders;
  kernel.VisitWatchers(prefix, [&holders](const kw_caller& caller) {
    if (caller.kind != KW_CALLER_INTERNAL)
      ++holders[{std::string(ExtractUserName(caller)), std::string(ExtractHost(caller))}].watches;
  });
  const auto holds_key = [&](int64_t lease) {
    std::vector<std::string> keys;
    kernel.leases().attached_keys().KeysFrom(lease, prefix, 1, &keys);
    return !keys.empty() && keys.front().starts_with(prefix);
  };
  if (!kernel.is_partial()) ranking->holders().CountLeases(holds_key, &holders);
  return ranking->BuildPrefixReport(prefix, holders, kernel.now_ns());
}

}  // namespace

void MemberReports::Start(Answer answer) {
  const std::string_view prefixes = ToView(answer.As<kw_inspect_request>().metric_prefixes);
  if (prefixes.size() > kReportPrefixBytesMax) return answer.Fail(Failure(KW_DETAIL_REQUEST_TOO_LARGE));
  // An inspection changes nothing, and is authorized and audited as a read.
  if (prefixes.starts_with(kCloseQuery)) return answer.Fail(Failure(KW_DETAIL_PERMISSION_DENIED));
  // The ranking consists of users and key prefixes, so it has no plain view.
  if (prefixes.starts_with(kTopQuery) && parts_.kernel->MayHaveOldUsers())
    return answer.Fail(Failure(KW_DETAIL_NO_LEADER));
  StartQuery(std::move(answer), prefixes, false);
}

void MemberReports::StartClose(Answer answer) {
  const auto& request = answer.As<kw_close_request>();
  const std::string_view user = ToView(request.user), address = ToView(request.address);
  const std::optional<limits::Network> network = limits::ParseNetwork(address);
  if ((!network.has_value() && (!address.empty() || user.empty())) || user.size() > kClosedUserBytesMax) {
    return answer.Fail({KW_INVALID_ARGUMENT, KW_DETAIL_NONE},
                       "select the connections with a user of at most 512 bytes, a valid address, or both");
  }
  const std::string query = std::string(kCloseQuery)
                                .append(network.has_value() ? limits::FormatNetwork(*network) : "")
                                .append(" ")
                                .append(user);
  StartQuery(std::move(answer), query, false, request.spared);
}

void MemberReports::StartTimes(Answer answer) {
  const auto& request = answer.As<kw_times_request>();
  if (request.revision_count > KW_TIMES_REVISIONS_MAX) {
    return answer.Fail({KW_INVALID_ARGUMENT, KW_DETAIL_NONE},
                       "a request for times may name at most 100 revisions");
  }
  StartQuery(std::move(answer), parts_.times->EncodeQuery(request),
             (request.req.flags & KW_REQ_SERIALIZABLE) != 0);
}

// A member that cannot know the caller's rights yet still reports its condition, which the sender has authorized.
MemberReports::Rights MemberReports::FindRights(const kw_caller& caller) const {
  const KernelView& kernel = *parts_.kernel;
  if (caller.kind == KW_CALLER_INTERNAL) return Rights::kAdminView;
  if (kernel.MayHaveOldUsers() || auth::IsTokenAhead(kernel.users(), caller)) return Rights::kPlainView;
  if (!kernel.users().is_enabled()) return Rights::kAdminView;
  const auth::Access access = kernel.GetAccess(caller);
  if (access({.right = auth::Right::kRoot}).ok()) return Rights::kAdminView;
  return access({.right = auth::Right::kSomebody}).ok() ? Rights::kPlainView : Rights::kNone;
}

void MemberReports::SendQuery(uint64_t member, uint64_t id, const kw_caller& caller, bool is_for_admin,
                              std::string_view query) const {
  std::string body;
  PutFixed64(&body, id);
  body.push_back(is_for_admin ? 1 : 0);
  PutBytes(&body, query);
  PutCaller(caller, &body);
  parts_.kernel->SendPeerQuery(member, body);
}

void MemberReports::AskWhetherPartial(uint64_t member) const {
  SendQuery(member, kPartialQueryId, {.kind = KW_CALLER_INTERNAL}, false, kPartialQuery);
}

void MemberReports::StartQuery(Answer answer, std::string_view prefixes, bool is_local, uint64_t spared) {
  if (!is_local && queries_.size() >= kReportQueriesMax)
    return answer.Fail(Failure(KW_DETAIL_TOO_MANY_REQUESTS));
  const KernelView& kernel = *parts_.kernel;
  const kw_caller caller = answer.request().caller;
  const bool is_admin =
      (answer.request().flags & admission::kPlainViewFlag) == 0 && FindRights(caller) == Rights::kAdminView;
  // An answer to an earlier process of this member must not match.
  const uint64_t id = (kernel.start_id() << 16) + ++query_count_;
  const uint64_t own_id = kernel.identity().member_id;
  Query& query = queries_[id];
  query.answer = std::move(answer);
  const CoreConfig& config = kernel.config();
  query.deadline_ms = kernel.now_ms() + std::clamp<uint64_t>(uint64_t{config.election_ticks} * config.tick_ms,
                                                             kReportWaitMsMin, kReportWaitMsMax);
  query.reports[own_id];
  for (const auto& [member_id, member] : kernel.members().members()) {
    if (member_id == own_id || is_local) continue;
    query.reports[member_id];
    SendQuery(member_id, id, caller, is_admin, prefixes);
  }
  AnswerQuery(is_admin, prefixes, spared,
              [this, id, own_id](std::string report) { AddReport(id, own_id, std::move(report)); });
}

void MemberReports::OnQuery(uint64_t from, Reader* reader) {
  const uint64_t id = reader->Fixed64();
  const bool asks_admin_view = reader->Byte() != 0;
  const std::string_view prefixes = reader->Bytes();
  if (!reader->ok() || prefixes.size() > kReportPrefixBytesMax) return;
  uint8_t version = 0;
  kw_caller caller = {};
  const Rights rights = ReadCaller(reader, &version, &caller) ? FindRights(caller) : Rights::kNone;
  if (rights == Rights::kNone) return;
  const bool is_for_admin = asks_admin_view && rights == Rights::kAdminView;
  AnswerQuery(is_for_admin, prefixes, 0, [this, from, id](const std::string& report) {
    std::string body;
    PutFixed64(&body, id);
    PutBytes(&body, report);
    parts_.kernel->SendPeerAnswer(from, body);
  });
}

void MemberReports::OnAnswer(uint64_t from, Reader* reader) {
  const uint64_t id = reader->Fixed64();
  const std::string_view report = reader->Bytes();
  if (id == kPartialQueryId) partial_members_.erase(from);
  if (id == kPartialQueryId && report == "1") partial_members_.insert(from);
  if (reader->ok() && report.size() <= kReportBytesMax) AddReport(id, from, std::string(report));
}

std::function<std::string()> MemberReports::BeginAnswer(bool is_for_admin, std::string_view query,
                                                        uint64_t spared) const {
  if (query.starts_with(kRecordQuery)) {
    return [recorder = parts_.recorder, asked = std::string(query.substr(kRecordQuery.size())),
            is_for_admin] { return std::string(kRecordAnswer) + recorder->Query(asked, is_for_admin); };
  }
  if (const size_t space = query.find(' '); query.starts_with(kCloseQuery) && space != query.npos) {
    if (!is_for_admin) return [] { return std::string(R"({"is_denied":true})"); };
    return [connections = parts_.connections, user = std::string(query.substr(space + 1)),
            address = std::string(query.substr(0, space).substr(kCloseQuery.size())), spared] {
      const std::optional<int64_t> count = connections->Close(user, address, spared);
      return count.has_value() ? absl::StrCat(R"({"closed":)", *count, "}") : R"({"is_unfinished":true})";
    };
  }
  const bool has_top = is_for_admin && query.starts_with(kTopQuery);
  const std::string top = has_top
                              ? parts_.gate->FormatTopJson(RankClients(
                                    *parts_.kernel, &parts_.gate->ranking(), query.substr(kTopQuery.size())))
                              : "";
  const std::string closed = is_for_admin ? DescribeClosedPrefixes(*parts_.kernel, *parts_.vitals) : "";
  Arena arena;
  ReportWriter writer = parts_.presenter->BeginReport(
      {is_for_admin, query, parts_.clock->WallNs() / 1'000'000, parts_.kernel->published().revision,
       parts_.kernel->MakeStatus(&arena), &parts_.slow_requests->newest_first(), top, closed});
  // Collecting takes a lock and asks the file system for free space.
  return [metrics = parts_.kernel->metrics(), writer = std::move(writer)] {
    std::string report;
    metrics->Collect([&](std::span<const kw_sample> samples) { report = writer(samples); });
    return report;
  };
}

void MemberReports::AnswerQuery(bool is_for_admin, std::string_view query, uint64_t spared,
                                std::function<void(std::string)> then) {
  if (query.starts_with(kTimesQuery)) return then(parts_.times->AnswerQuery(query));
  if (query == kPartialQuery) return then(parts_.kernel->is_partial() ? "1" : "0");
  if (building_count_ >= 2 * kReportQueriesMax) return;
  ++building_count_;
  auto report = std::make_shared<std::string>();
  parts_.kernel->RunBlocking(
      [report, finish = BeginAnswer(is_for_admin, query, spared)] { *report = finish(); },
      [this, report, then = std::move(then)] {
        --building_count_;
        then(std::move(*report));
      });
}

void MemberReports::AddReport(uint64_t query_id, uint64_t member, std::string report) {
  const auto found = queries_.find(query_id);
  if (found == queries_.end() || !found->second.reports.contains(member)) return;
  Query& query = found->second;
  query.reports[member] = std::move(report);
  if (!IsComplete(query)) return;
  Finish(&query);
  queries_.erase(found);
}

void MemberReports::Tick() {
  for (auto at = queries_.begin(); at != queries_.end();) {
    const bool is_due = at->second.deadline_ms <= parts_.kernel->now_ms();
    if (is_due) Finish(&at->second);
    at = is_due ? queries_.erase(at) : std::next(at);
  }
}

std::vector<std::string_view> MemberReports::ListAnswers(const Query& query) const {
  std::vector<std::string_view> answers;
  for (const auto& [member, report] : query.reports)
    answers.insert(member == parts_.kernel->identity().member_id ? answers.begin() : answers.end(), report);
  return answers;
}

bool MemberReports::IsComplete(const Query& query) const {
  if (std::ranges::none_of(query.reports, [](const auto& entry) { return entry.second.empty(); }))
    return true;
  if (!query.answer || query.answer.request().kind != KW_REQ_REVISION_TIMES) return false;
  size_t voter_count = 0;
  for (const auto& [id, member] : parts_.kernel->members().members())
    voter_count += member.is_learner ? 0 : 1;
  return times::TimeKeeper::AreAnswersEnough(query.answer.As<kw_times_request>(), ListAnswers(query),
                                             (voter_count / 2) + 1);
}

void MemberReports::FinishTimes(Query* query) const {
  ReplyPtr reply = query->answer.NewReply();
  reply->times =
      parts_.times->MergeAnswers(query->answer.As<kw_times_request>(), ListAnswers(*query), &reply->arena);
  query->answer.Ok(std::move(reply));
}

void MemberReports::Finish(Query* query) const {
  if (!query->answer) return;
  if (query->answer.request().kind == KW_REQ_REVISION_TIMES) return FinishTimes(query);
  ReplyPtr reply = query->answer.NewReply();
  parts_.kernel->DescribeCluster(reply.get());
  auto* const reports = reply->arena.NewArray<kw_member_report>(reply->member_count);
  for (size_t i = 0; i < reply->member_count; ++i) {
    const auto found = query->reports.find(reply->members[i].id);
    if (found == query->reports.end() || found->second.empty()) {
      reports[i].state = KW_REPORT_TIMED_OUT;
    } else {
      reports[i].json = reply->arena.CopyOf(found->second);
    }
  }
  reply->reports = reports;
  query->answer.Ok(std::move(reply));
}

}  // namespace keyway::core
