// SPDX-License-Identifier: Apache-2.0
#include "rpcs/rpc_restore.h"

#include <span>
#include <string>

#include "keyway/slice.hpp"
#include "sockets/io_thread.h"

namespace keyway::api_etcd {

void AskRestoreStep(const keywaypb::RestoreStepRequest& from, Call* call) {
  kw_restore_request* const request = call->Init(&call->restore, KW_REQ_RESTORE);
  request->action = from.action();
  request->body = call->Keep(from.body());
}

void TellRestoreStep(const Call& call, keywaypb::RestoreStepResponse* out) {
  for (const kw_rule& rule : std::span(call.reply->rules, call.reply->rule_count)) {
    keywaypb::RestoreStepResponse::Entry* const entry = out->add_entries();
    entry->set_kind(rule.kind);
    entry->set_name(std::string(View(rule.name)));
    entry->set_value(std::string(View(rule.value)));
  }
  if (call.reply->status == nullptr) return;
  out->set_history(std::string(View(call.reply->status->history)));
  out->set_applied_index(call.reply->status->raft_applied_index);
  out->set_request_bytes_max(__atomic_load_n(&call.io->server().state->request_bytes_max, __ATOMIC_RELAXED));
}

}  // namespace keyway::api_etcd
