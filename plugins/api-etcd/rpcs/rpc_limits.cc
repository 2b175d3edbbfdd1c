// SPDX-License-Identifier: Apache-2.0
#include "rpcs/rpc_limits.h"

#include <algorithm>
#include <cstdint>
#include <nlohmann/json.hpp>
#include <optional>
#include <span>
#include <string>

#include "keyway/slice.hpp"
#include "limits/rule.h"
#include "rpcs/rpc_records.h"
#include "sockets/io_thread.h"
#include "text/quote_json.h"

namespace keyway::api_etcd {
namespace {

int64_t ReadWallMs(const Call& call) {
  return static_cast<int64_t>(call.io->server().clock.WallNs() / 1'000'000);
}

Status RefuseAddress(const std::string& address) {
  return {KW_INVALID_ARGUMENT,
          "invalid address " + QuoteJson(address.substr(0, 100)) +
              ": expected an IP address without a port, a network such as 10.0.0.0/8, or unix"};
}

Status ReadLimitSelector(const keywaypb::LimitSelector& from, limits::Selector* out) {
  if (from.user().empty() && from.address().empty() && from.prefix().empty()) {
    return {KW_INVALID_ARGUMENT, "a limit needs a user, an address or a prefix"};
  }
  out->user = from.user();
  out->prefix = from.prefix();
  if (from.address().empty()) return {};
  out->address = limits::ParseNetwork(from.address());
  return out->address.has_value() ? Status() : RefuseAddress(from.address());
}

// Returns why the rule is invalid, or nothing.
std::string FindLimitFault(const keywaypb::SetLimitRequest& from, int64_t now_ms) {
  const keywaypb::Limit& limit = from.limit();
  if (!keywaypb::Limit::Priority_IsValid(limit.priority())) return "the priority must be low, normal or high";
  const bool lets_pass = limit.requests_per_second() != 0 || limit.bytes_per_second() != 0 ||
                         limit.exempt() || limit.priority() != keywaypb::Limit::UNSET;
  if (lets_pass && limit.block()) return "a limit that blocks cannot have a rate, a priority or an exemption";
  if (!lets_pass && !limit.block()) {
    return "a limit needs a rate of requests or bytes above 0, a priority, an exemption or a block. To lift "
           "a "
           "limit, remove it";
  }
  if (limit.queue_requests() > limits::kQueueRequestsMax) {
    return "the queue may hold at most " + std::to_string(limits::kQueueRequestsMax) + " requests, got " +
           std::to_string(limit.queue_requests());
  }
  if (from.expires_in_ms() > INT64_MAX - now_ms) return "the expiry is too far in the future";
  const bool is_past = from.expires_in_ms() == 0 ? limit.expires_ms() != 0 && limit.expires_ms() <= now_ms
                                                 : from.expires_in_ms() < 0;
  return is_past ? "the expiry lies in the past" : "";
}

kw_rule_request* InitLimitRequest(Call* call, uint16_t kind) {
  kw_rule_request* const request = call->Init(&call->rule, kind);
  request->rule_kind = KW_RULE_LIMIT;
  return request;
}

}  // namespace

void AskListLimits(const keywaypb::ListLimitsRequest& from, Call* call) {
  kw_rule_request* const request = InitLimitRequest(call, KW_REQ_RULE_LIST);
  if (from.serializable()) request->req.flags = KW_REQ_SERIALIZABLE;
  bool* const includes_expired = call->arena.Array<bool>(1);
  *includes_expired = from.include_expired();
  call->response_options = includes_expired;
}

void TellListLimits(const Call& call, keywaypb::ListLimitsResponse* out) {
  const int64_t now_ms = ReadWallMs(call);
  for (const kw_rule& stored : std::span(call.reply->rules, call.reply->rule_count)) {
    const std::optional<limits::Rule> rule = limits::DecodeRule(View(stored.name), View(stored.value));
    if (!rule.has_value()) continue;
    const auto expires_ms = static_cast<int64_t>(std::min<uint64_t>(rule->expires_ms, INT64_MAX));
    const bool is_expired = expires_ms != 0 && expires_ms <= now_ms;
    if (is_expired && !*static_cast<const bool*>(call.response_options)) continue;
    keywaypb::Limit* const limit = out->add_limits();
    keywaypb::LimitSelector* const selector = limit->mutable_selector();
    selector->set_user(rule->selector.user);
    if (rule->selector.address.has_value())
      selector->set_address(limits::FormatNetwork(*rule->selector.address));
    selector->set_prefix(rule->selector.prefix);
    limit->set_requests_per_second(rule->requests_per_second);
    limit->set_bytes_per_second(rule->bytes_per_second);
    limit->set_priority(static_cast<keywaypb::Limit::Priority>(rule->priority));
    limit->set_exempt(rule->is_exempt);
    limit->set_block(rule->is_blocking);
    limit->set_queue_requests(rule->queue_requests);
    limit->set_expires_ms(expires_ms);
    limit->set_id(limits::HashName(View(stored.name)));
    limit->set_is_expired(is_expired);
    limit->set_remaining_ms(std::max<int64_t>(expires_ms - now_ms, 0));
  }
}

Status AskSetLimit(const keywaypb::SetLimitRequest& from, Call* call) {
  kw_rule_request* const request = InitLimitRequest(call, KW_REQ_RULE_SET);
  const keywaypb::Limit& limit = from.limit();
  const int64_t now_ms = ReadWallMs(*call);
  limits::Rule rule;
  if (Status status = ReadLimitSelector(limit.selector(), &rule.selector); status.code != KW_OK)
    return status;
  if (std::string fault = FindLimitFault(from, now_ms); !fault.empty()) return {KW_INVALID_ARGUMENT, fault};
  rule.requests_per_second = limit.requests_per_second();
  rule.bytes_per_second = limit.bytes_per_second();
  rule.priority = static_cast<limits::Priority>(limit.priority());
  rule.is_exempt = limit.exempt();
  rule.is_blocking = limit.block();
  rule.queue_requests = limit.queue_requests();
  rule.expires_ms =
      static_cast<uint64_t>(from.expires_in_ms() == 0 ? limit.expires_ms() : now_ms + from.expires_in_ms());
  request->name = call->Keep(limits::EncodeName(rule.selector));
  request->value = call->Keep(limits::EncodeValue(rule));
  if (from.check()) call->request.flags |= KW_REQ_CHECKED;
  return {};
}

Status AskRemoveLimit(const keywaypb::RemoveLimitRequest& from, Call* call) {
  kw_rule_request* const request = InitLimitRequest(call, KW_REQ_RULE_REMOVE);
  limits::Selector selector;
  if (Status status = ReadLimitSelector(from.selector(), &selector); status.code != KW_OK) return status;
  request->name = call->Keep(limits::EncodeName(selector));
  return {};
}

Status AskCloseConnections(const keywaypb::CloseConnectionsRequest& from, Call* call) {
  kw_close_request* const request = call->Init(&call->close, KW_REQ_CLOSE_CONNECTIONS);
  if (!from.address().empty() && !limits::ParseNetwork(from.address()).has_value()) {
    return RefuseAddress(from.address());
  }
  request->req.flags = KW_REQ_SERIALIZABLE;
  request->user = call->Keep(from.user());
  request->address = call->Keep(from.address());
  request->spared = reinterpret_cast<uintptr_t>(call->account);
  return {};
}

void TellCloseConnections(const Call& call, keywaypb::CloseConnectionsResponse* out) {
  const kw_reply& reply = *call.reply;
  for (size_t i = 0; reply.reports != nullptr && i < reply.member_count; ++i) {
    keywaypb::CloseConnectionsResponse::Member* const member = out->add_members();
    member->set_id(reply.members[i].id);
    member->set_name(std::string(View(reply.members[i].name)));
    member->set_error(ExplainMissingReport(reply.reports[i]));
    if (!member->error().empty()) continue;
    const auto report =
        nlohmann::json::parse(View(reply.reports[i].json), nullptr, /*allow_exceptions=*/false);
    if (report.contains("closed") && report.at("closed").is_number_unsigned()) {
      member->set_closed_connections(report.at("closed").get<uint64_t>());
    } else if (report.contains("is_denied")) {
      member->set_error(kDeniedByMember);
    } else {
      member->set_error(report.contains("is_unfinished")
                            ? "it was too busy to close them in time, and will do so later"
                            : "its report is malformed");
    }
  }
}

}  // namespace keyway::api_etcd
