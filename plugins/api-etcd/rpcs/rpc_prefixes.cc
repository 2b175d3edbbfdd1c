// SPDX-License-Identifier: Apache-2.0
#include "rpcs/rpc_prefixes.h"

#include <cstdint>
#include <span>
#include <string>

#include "keyway/closed_prefix.h"
#include "keyway/slice.hpp"

namespace keyway::api_etcd {
namespace {

kw_rule_request* InitPrefixRequest(uint16_t kind, const std::string& prefix, Call* call) {
  kw_rule_request* const request = call->Init(&call->rule, kind);
  request->rule_kind = KW_RULE_CLOSED_PREFIX;
  request->name = call->Keep(prefix);
  return request;
}

}  // namespace

void AskListClosedPrefixes(const keywaypb::ListClosedPrefixesRequest& from, Call* call) {
  kw_rule_request* const request = InitPrefixRequest(KW_REQ_RULE_LIST, "", call);
  if (from.serializable()) request->req.flags = KW_REQ_SERIALIZABLE;
}

void TellListClosedPrefixes(const Call& call, keywaypb::ListClosedPrefixesResponse* out) {
  for (const kw_rule& stored : std::span(call.reply->rules, call.reply->rule_count)) {
    const auto rule = DecodeClosedPrefix(View(stored.value));
    keywaypb::PrefixRule* const to = out->add_prefixes();
    to->set_prefix(std::string(View(stored.name)));
    to->set_is_purged(rule.is_purged);
    to->set_revision(rule.revision);
  }
}

void AskClosePrefix(const keywaypb::ClosePrefixRequest& from, Call* call) {
  InitPrefixRequest(KW_REQ_RULE_SET, from.prefix(), call)->value = Slice(kClosePrefixValue);
}

void AskReopenPrefix(const keywaypb::ReopenPrefixRequest& from, Call* call) {
  InitPrefixRequest(KW_REQ_RULE_REMOVE, from.prefix(), call);
}

void AskPurgePrefix(const keywaypb::PurgePrefixRequest& from, Call* call) {
  InitPrefixRequest(KW_REQ_RULE_SET, from.prefix(), call)->value = Slice(kPurgePrefixValue);
}

}  // namespace keyway::api_etcd
