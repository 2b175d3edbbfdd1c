// SPDX-License-Identifier: Apache-2.0
#include "rpcs/rpc_top.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <nlohmann/json.hpp>
#include <string>
#include <utility>
#include <vector>

#include "codec/messages.h"
#include "keyway/member_queries.h"
#include "keyway/slice.hpp"
#include "limits/usage_order.h"
#include "rpcs/rpc_records.h"
#include "sockets/io_thread.h"

namespace keyway::api_etcd {
namespace {

constexpr uint32_t kTopRowsDefault = 10, kTopRowsMax = 50;
constexpr uint32_t kTopDepthDefault = 2, kTopDepthMax = 4;
constexpr size_t kTopPrefixBytesMax = 1000;  // A member's query has at most 1024 bytes.

struct TopOptions {
  keywaypb::TopRequest::Order order;
  uint32_t row_count;
  int64_t since_ms, until_ms;  // Both are 0 for the current ranking.
};

// The figures are in the order of KW_USAGE_. Those before KW_USAGE_CONNECTIONS are per second.
struct Rates : std::array<double, KW_USAGE_END> {
  double peak_requests = 0;
  int64_t peak_ms = 0;
};
using RatesByName = std::map<std::string, Rates>;

// The figures of one member, or their sum.
struct TopFigures {
  Rates total = {};
  RatesByName users, addresses, prefixes;
  std::map<uint64_t, uint64_t> waiting_by_queue;
};

void AddRates(const Rates& rates, Rates* sum) {
  for (size_t i = 0; i < rates.size(); ++i) (*sum)[i] += rates[i];
  if (rates.peak_requests <= sum->peak_requests) return;
  sum->peak_requests = rates.peak_requests;
  sum->peak_ms = rates.peak_ms;
}

void AddFigures(const TopFigures& figures, TopFigures* sum) {
  AddRates(figures.total, &sum->total);
  for (const auto list : {&TopFigures::users, &TopFigures::addresses, &TopFigures::prefixes}) {
    for (const auto& [name, rates] : figures.*list) AddRates(rates, &(sum->*list)[name]);
  }
  for (const auto& [id, count] : figures.waiting_by_queue) sum->waiting_by_queue[id] += count;
}

void FillLoad(const Rates& rates, keywaypb::Load* out) {
  out->set_requests(rates[0]);
  out->set_request_bytes(rates[1]);
  out->set_response_bytes(rates[2]);
  out->set_visited_keys(rates[3]);
  out->set_watch_events(rates[4]);
  out->set_watch_bytes(rates[5]);
  out->set_refused_requests(rates[6]);
  out->set_logins(rates[KW_USAGE_LOGINS]);
}

void FillHoldings(const Rates& rates, keywaypb::Holdings* out) {
  const auto get_count = [&rates](size_t i) {
    return static_cast<uint64_t>(std::clamp(rates[i], 0.0, 1e18));
  };
  out->set_connections(get_count(KW_USAGE_CONNECTIONS));
  out->set_watches(get_count(KW_USAGE_WATCHES));
  out->set_leases(get_count(KW_USAGE_LEASES));
}

// A stored record may have fewer counts.
template <typename Counts>
Rates ComputeRates(const Counts& counts, double seconds) {
  Rates rates = {};
  size_t i = 0;
  for (auto count = counts.begin(); count != counts.end() && i < rates.size(); ++count, ++i) {
    rates[i] = static_cast<double>(*count) / (i < KW_USAGE_CONNECTIONS ? seconds : 1);
  }
  return rates;
}

// Throws nlohmann::json::exception if the field is malformed.
TopFigures ReadTopField(const nlohmann::json& top, keywaypb::MemberLoad* member) {
  const double seconds = std::max(top.at("duration_ns").get<double>() / 1e9, 1.0);
  const auto read_rates = [seconds](const nlohmann::json& counts) {
    return ComputeRates(counts.get<std::vector<double>>(), seconds);
  };
  const auto read_rows = [&](const char* name, RatesByName* out) {
    for (const nlohmann::json& row : top.at(name)) {
      (*out)[DecodeHex(row.at(0).get<std::string>())] = read_rates(row.at(1));
    }
  };
  TopFigures figures;
  figures.total = read_rates(top.at("total"));
  read_rows("users", &figures.users);
  read_rows("addresses", &figures.addresses);
  read_rows("prefixes", &figures.prefixes);
  for (const nlohmann::json& queue : top.at("queues")) {
    figures.waiting_by_queue[queue.at(0).get<uint64_t>()] = queue.at(1).get<uint64_t>();
  }
  member->set_enforces_limits(top.at("enforces_limits").get<bool>());
  member->set_waiting_requests(top.at("waiting_requests").get<uint64_t>());
  FillLoad(figures.total, member->mutable_load());
  return figures;
}

// Returns why the report has no ranking, or nothing. Sets `is_for_admin` if the report says so, and never clears it.
std::string AddTopReport(const kw_member_report& report, keywaypb::MemberLoad* member, TopFigures* sum,
                         bool* is_for_admin) {
  if (report.state != KW_REPORT_OK) return ExplainMissingReport(report);
  try {
    const nlohmann::json parsed = nlohmann::json::parse(View(report.json));
    if (!parsed.at("is_for_admin").get<bool>()) return kDeniedByMember;
    *is_for_admin = true;
    if (!parsed.contains("top")) return "its ranking is too large for a report";
    AddFigures(ReadTopField(parsed.at("top"), member), sum);
  } catch (const nlohmann::json::exception&) {
    return "its report is malformed";
  }
  return {};
}

TopFigures ReadRecordedUsage(const keywayrecord::Answer& answer, double seconds) {
  TopFigures figures;
  for (const keywayrecord::Usage& usage : answer.usage()) {
    Rates rates = ComputeRates(usage.figures(), seconds);
    rates.peak_requests = usage.peak_requests();
    rates.peak_ms = usage.peak_ms();
    if (usage.subject() == KW_USAGE_OF_ALL) figures.total = rates;
    if (usage.subject() == KW_USAGE_OF_USER) figures.users[usage.name()] = rates;
    if (usage.subject() == KW_USAGE_OF_ADDRESS) figures.addresses[usage.name()] = rates;
    if (usage.subject() == KW_USAGE_OF_PREFIX) figures.prefixes[usage.name()] = rates;
  }
  return figures;
}

// The rates of all members are averaged over one period, which starts no earlier than the oldest record.
Status SumRecordedUsage(const kw_reply& reply, const TopOptions& options, keywaypb::TopResponse* out,
                        TopFigures* sum) {
  std::vector<keywayrecord::Answer> answers(static_cast<size_t>(out->members_size()));
  int64_t oldest_ms = options.until_ms;
  std::string error;
  bool has_record = false, is_denied = false;
  for (int i = 0; i < out->members_size(); ++i) {
    keywayrecord::Answer& answer = answers[static_cast<size_t>(i)];
    out->mutable_members(i)->set_error(ReadRecorderAnswer(reply.reports[i], &answer));
    if (out->members(i).id() == reply.member_id) error = out->members(i).error();
    if (!out->members(i).error().empty()) continue;
    if (!answer.is_for_admin()) {
      is_denied = true;
      out->mutable_members(i)->set_error(kDeniedByMember);
      continue;
    }
    has_record = true;
    oldest_ms =
        std::min({oldest_ms, answer.started_ms(), answer.oldest_ms() == 0 ? oldest_ms : answer.oldest_ms()});
  }
  if (!has_record && is_denied) return FromDetail(KW_DETAIL_PERMISSION_DENIED);
  if (!has_record) return {KW_FAILED_PRECONDITION, "no member has sent its record. This member: " + error};
  out->set_since_ms(std::max(options.since_ms, oldest_ms));
  out->set_until_ms(options.until_ms);
  const double seconds = std::max(static_cast<double>(out->until_ms() - out->since_ms()) / 1000, 1.0);
  for (int i = 0; i < out->members_size(); ++i) {
    if (!out->members(i).error().empty()) continue;
    const TopFigures figures = ReadRecordedUsage(answers[static_cast<size_t>(i)], seconds);
    FillLoad(figures.total, out->mutable_members(i)->mutable_load());
    AddFigures(figures, sum);
  }
  return {};
}

Status SumCurrentUsage(const kw_reply& reply, keywaypb::TopResponse* out, TopFigures* sum) {
  bool is_for_admin = false, has_report = false;
  for (int i = 0; i < out->members_size(); ++i) {
    keywaypb::MemberLoad* const member = out->mutable_members(i);
    member->set_error(AddTopReport(reply.reports[i], member, sum, &is_for_admin));
    has_report = has_report || reply.reports[i].state == KW_REPORT_OK;
  }
  if (!has_report) return {KW_UNAVAILABLE, "no member sent its ranking in time. Try again"};
  return is_for_admin ? Status() : FromDetail(KW_DETAIL_PERMISSION_DENIED);
}

// Rows that are equal in the requested order are ranked by their requests.
void FillConsumers(const RatesByName& rows, const TopOptions& options, bool has_holdings,
                   google::protobuf::RepeatedPtrField<keywaypb::Consumer>* out) {
  std::vector<const RatesByName::value_type*> ranked;
  for (const auto& row : rows) ranked.push_back(&row);
  std::ranges::stable_sort(ranked, std::greater<>(), [&options](const RatesByName::value_type* row) {
    return std::pair(limits::MeasureUsage(row->second, static_cast<size_t>(options.order)),
                     row->second[KW_USAGE_REQUESTS]);
  });
  ranked.resize(std::min<size_t>(ranked.size(), options.row_count));
  for (const RatesByName::value_type* row : ranked) {
    keywaypb::Consumer* const consumer = out->Add();
    consumer->set_name(row->first);
    FillLoad(row->second, consumer->mutable_load());
    if (has_holdings) FillHoldings(row->second, consumer->mutable_holdings());
    consumer->set_peak_requests(row->second.peak_requests);
    consumer->set_peak_ms(row->second.peak_ms);
  }
}

}  // namespace

Status AskTop(const keywaypb::TopRequest& from, Call* call) {
  kw_inspect_request* const request = call->Init(&call->inspect, KW_REQ_INSPECT_CLUSTER);
  if (from.prefix_depth() > kTopDepthMax) {
    return {KW_INVALID_ARGUMENT,
            "the prefix depth must be between 1 and 4, got " + std::to_string(from.prefix_depth())};
  }
  if (!keywaypb::TopRequest::Order_IsValid(from.order()))
    return {KW_INVALID_ARGUMENT, "the order is unknown"};
  const uint32_t depth = from.prefix_depth() == 0 ? kTopDepthDefault : from.prefix_depth();
  keywayrecord::Query query;
  if (from.since_ms() == 0 && from.until_ms() == 0) {
    request->req.flags = KW_REQ_SERIALIZABLE;
    request->metric_prefixes = call->Keep(std::string(kTopQuery) + std::to_string(depth) +
                                          from.key_prefix().substr(0, kTopPrefixBytesMax));
  } else {
    if (depth != kTopDepthDefault) {
      return {KW_INVALID_ARGUMENT, "the record of the past has only prefixes of depth 2"};
    }
    Status status = ReadRecordPeriod(*call, from.since_ms(), from.until_ms(), &query);
    if (status.code != KW_OK) return status;
    query.set_wants_usage(true);
    AskRecorders(query, call);
  }
  auto* const options = call->arena.Array<TopOptions>(1);
  *options = {from.order(), from.limit() == 0 ? kTopRowsDefault : std::min(from.limit(), kTopRowsMax),
              query.since_ms(), query.until_ms()};
  call->response_options = options;
  return {};
}

Status TellTop(const Call& call, keywaypb::TopResponse* out) {
  const kw_reply& reply = *call.reply;
  for (size_t i = 0; reply.reports != nullptr && i < reply.member_count; ++i) {
    keywaypb::MemberLoad* const member = out->add_members();
    member->set_id(reply.members[i].id);
    member->set_name(std::string(View(reply.members[i].name)));
  }
  TopOptions options = *static_cast<const TopOptions*>(call.response_options);
  // Time that has not passed yet would lower the averages.
  const auto now_ms = static_cast<int64_t>(call.io->server().clock.WallNs() / 1'000'000);
  options.until_ms = std::min(options.until_ms, now_ms);
  options.since_ms = std::min(options.since_ms, options.until_ms);
  TopFigures sum;
  Status status =
      options.until_ms == 0 ? SumCurrentUsage(reply, out, &sum) : SumRecordedUsage(reply, options, out, &sum);
  if (status.code != KW_OK) return status;
  FillLoad(sum.total, out->mutable_total());
  FillHoldings(sum.total, out->mutable_total_holdings());
  FillConsumers(sum.users, options, /*has_holdings=*/true, out->mutable_users());
  FillConsumers(sum.addresses, options, /*has_holdings=*/true, out->mutable_addresses());
  FillConsumers(sum.prefixes, options, /*has_holdings=*/false, out->mutable_prefixes());
  for (const auto& [id, count] : sum.waiting_by_queue) {
    keywaypb::LimitQueue* const queue = out->add_queues();
    queue->set_id(id);
    queue->set_waiting_requests(count);
  }
  return {};
}

}  // namespace keyway::api_etcd
