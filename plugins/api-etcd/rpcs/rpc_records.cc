// SPDX-License-Identifier: Apache-2.0
#include "rpcs/rpc_records.h"

#include <algorithm>
#include <cctype>
#include <map>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "doctor/format.h"
#include "keyway/member_queries.h"
#include "keyway/slice.hpp"
#include "sockets/io_thread.h"

namespace keyway::api_etcd {
namespace {

constexpr int64_t kRecordedPeriodMs = 24 * 3'600'000;
constexpr int64_t kRecordedStepMs = 2000;
constexpr int64_t kRecordTimeMsMax = int64_t{1} << 48;
constexpr uint32_t kRecordPointsMax = 1000;
// Members record a change of the cluster within this time of each other.
constexpr int64_t kSameEventMs = 5000;

struct RecordGrid {
  int64_t since_ms, until_ms, step_ms;
};

std::string NameMember(const kw_member& member) {
  return member.name.len == 0 ? doctor::HexId(member.id) : std::string(View(member.name));
}

// Replaces "member ID" with "member NAME". A member that has been removed keeps its ID.
void ReplaceMemberIds(std::span<const kw_member> members, std::string* text) {
  for (const kw_member& member : members) {
    const std::string words = "member " + doctor::HexId(member.id);
    const size_t at = text->find(words);
    if (at == std::string::npos || std::isxdigit(static_cast<uint8_t>((*text)[at + words.size()])) != 0)
      continue;
    text->replace(at, words.size(), "member " + NameMember(member));
  }
}

// `events` have one member each.
void MergeRecordedEvents(std::vector<keywaypb::RecordedEvent> events, keywaypb::ReadRecordsResponse* out) {
  std::ranges::stable_sort(events, {}, &keywaypb::RecordedEvent::time_ms);
  std::map<std::string, keywaypb::RecordedEvent*> latest_by_text;
  for (keywaypb::RecordedEvent& event : events) {
    // The details after a colon, such as a finding's figures, may differ between members.
    keywaypb::RecordedEvent*& latest = latest_by_text[event.text().substr(0, event.text().find(": "))];
    if (event.is_cluster_wide() && latest != nullptr && event.time_ms() - latest->time_ms() <= kSameEventMs &&
        std::count(latest->members().begin(), latest->members().end(), event.members(0)) == 0) {
      latest->add_members(event.members(0));
      std::sort(latest->mutable_members()->begin(), latest->mutable_members()->end());
    } else {
      latest = out->add_events();
      *latest = std::move(event);
    }
  }
}

}  // namespace

std::string ExplainMissingReport(const kw_member_report& report) {
  return report.state == KW_REPORT_OK ? "" : "its peer connection did not respond in time";
}

Status ReadRecordPeriod(const Call& call, int64_t since_ms, int64_t until_ms, keywayrecord::Query* query) {
  const auto now_ms = static_cast<int64_t>(call.io->server().clock.WallNs() / 1'000'000);
  const auto resolve = [now_ms](int64_t time_ms) {
    return std::clamp<int64_t>(time_ms < 0 ? now_ms + time_ms : time_ms, 0, kRecordTimeMsMax);
  };
  query->set_since_ms(resolve(since_ms));
  query->set_until_ms(until_ms == 0 ? now_ms + 1 : resolve(until_ms));
  if (query->since_ms() < query->until_ms()) return {};
  return {KW_INVALID_ARGUMENT, until_ms == 0 ? "the period starts in the future, by the member's clock"
                                             : "the period must start before it ends"};
}

void AskRecorders(const keywayrecord::Query& query, Call* call) {
  kw_inspect_request* const request = call->Init(&call->inspect, KW_REQ_INSPECT_CLUSTER);
  request->req.flags = KW_REQ_SERIALIZABLE;
  request->metric_prefixes = call->Keep(std::string(kRecordQuery) + query.SerializeAsString());
}

std::string ReadRecorderAnswer(const kw_member_report& report, keywayrecord::Answer* out) {
  if (report.state != KW_REPORT_OK) return ExplainMissingReport(report);
  std::string_view answer = View(report.json);
  if (!answer.starts_with(kRecordAnswer)) return "its record is malformed";
  answer.remove_prefix(kRecordAnswer.size());
  if (answer.empty()) return "its plugin flight-recorder is missing or disabled";
  return out->ParseFromArray(answer.data(), static_cast<int>(answer.size())) ? "" : "its record is malformed";
}

Status AskReadRecords(const keywaypb::ReadRecordsRequest& from, Call* call) {
  keywayrecord::Query query;
  if (Status status = ReadRecordPeriod(*call, from.since_ms(), from.until_ms(), &query);
      status.code != KW_OK) {
    return status;
  }
  if (from.points() > kRecordPointsMax) {
    return {KW_INVALID_ARGUMENT, "a series has at most 1000 points, got " + std::to_string(from.points())};
  }
  if (from.points() != 0) {
    if (from.since_ms() == 0) query.set_since_ms(std::max<int64_t>(query.until_ms() - kRecordedPeriodMs, 0));
    // Steps start at multiples of their length, so that the values of a chart do not change while it scrolls.
    const int64_t unit_ms = kRecordedStepMs * from.points();
    const int64_t length_ms = query.until_ms() - 1 - query.since_ms();
    const int64_t step_ms = std::max<int64_t>((length_ms + unit_ms - 1) / unit_ms, 1) * kRecordedStepMs;
    query.set_step_ms(step_ms);
    query.set_until_ms((query.until_ms() + step_ms - 1) / step_ms * step_ms);
    query.set_since_ms(
        std::max(query.since_ms() / step_ms * step_ms, query.until_ms() - (step_ms * from.points())));
    *query.mutable_series() = from.series();
  }
  auto* const grid = call->arena.Array<RecordGrid>(1);
  *grid = {query.since_ms(), query.until_ms(), query.step_ms()};
  call->response_options = grid;
  // The newest events of a member whose clock is ahead belong to a period that ends now.
  if (from.points() == 0 && from.until_ms() == 0) query.set_until_ms(kRecordTimeMsMax);
  AskRecorders(query, call);
  return {};
}

void TellReadRecords(const Call& call, keywaypb::ReadRecordsResponse* out) {
  const kw_reply& reply = *call.reply;
  const auto& grid = *static_cast<const RecordGrid*>(call.response_options);
  out->set_since_ms(grid.since_ms);
  out->set_until_ms(grid.until_ms);
  out->set_step_ms(grid.step_ms);
  std::vector<keywaypb::RecordedEvent> events;
  for (size_t i = 0; reply.reports != nullptr && i < reply.member_count; ++i) {
    keywaypb::MemberRecord* const member = out->add_members();
    member->set_id(reply.members[i].id);
    member->set_name(std::string(View(reply.members[i].name)));
    keywayrecord::Answer answer;
    member->set_error(ReadRecorderAnswer(reply.reports[i], &answer));
    if (!member->error().empty()) continue;
    member->set_started_ms(answer.started_ms());
    member->set_oldest_ms(answer.oldest_ms());
    for (keywayrecord::Answer::Series& from : *answer.mutable_series()) {
      keywaypb::RecordedSeries* const series = member->add_series();
      series->set_name(from.name());
      series->mutable_values()->Swap(from.mutable_values());
    }
    for (const keywayrecord::Answer::DescribedEvent& from : answer.events()) {
      keywaypb::RecordedEvent& event = events.emplace_back();
      event.set_time_ms(std::clamp<int64_t>(from.time_ms(), 0, kRecordTimeMsMax));
      event.set_kind(from.kind());
      event.set_name(from.name());
      event.set_level(from.level());
      event.set_text(from.text());
      ReplaceMemberIds({reply.members, reply.member_count}, event.mutable_text());
      *event.mutable_fields() = from.fields();
      event.add_members(NameMember(reply.members[i]));
      event.set_is_cluster_wide(from.is_cluster_wide());
    }
  }
  MergeRecordedEvents(std::move(events), out);
}

}  // namespace keyway::api_etcd
