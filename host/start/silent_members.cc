// SPDX-License-Identifier: Apache-2.0
#include "host/start/silent_members.h"

#include <algorithm>

#include "kernel/base/log.h"

namespace keyway {
namespace {

void Add(const kw_member& member, std::string* names) {
  const size_t begin = names->size();
  names->append(names->empty() ? "" : ", ");
  names->append(member.name.len == 0 ? HexId(member.id) : ToView(member.name));
  if (member.peer_url_count != 0) names->append(" (").append(ToView(member.peer_urls[0])).append(")");
  // The names go to the service manager, which takes each line as an assignment of its own.
  std::replace_if(
      names->begin() + static_cast<ptrdiff_t>(begin), names->end(),
      [](unsigned char c) { return c < 0x20 || c == 0x7f; }, '?');
}

}  // namespace

bool SilentMembers::Look(core::MemberHandle* node, uint64_t now_ns) {
  const kw_node_state& state = *node->state();
  if (__atomic_load_n(&state.leader_lost_ns, __ATOMIC_RELAXED) == 0) {
    next_look_ns_ = now_ns + look_every_ns_;
    has_looked_ = false;
    return !std::exchange(names_, {}).empty();
  }
  if (kw_reply* const reply = TakeReply(); reply != nullptr) {
    const Names names = NamesIn(*reply);
    reply->release(reply);
    return std::exchange(has_looked_, true) && std::exchange(names_, names) != names;
  }
  if (now_ns < next_look_ns_ || is_asking_.load()) return false;
  next_look_ns_ = now_ns + look_every_ns_;
  request_ = {};
  request_.size = sizeof request_;
  request_.kind = KW_REQ_MEMBER_LIST;
  request_.flags = KW_REQ_SERIALIZABLE;
  request_.caller.kind = KW_CALLER_INTERNAL;
  request_.done = &SilentMembers::OnDone;
  request_.ctx = this;
  is_asking_.store(true);
  kw_request* const request = &request_;
  node->Submit(&request, 1);
  return false;
}

void SilentMembers::OnDone(kw_request* self, int32_t, const kw_error*, kw_reply* reply) {
  auto* const silent = static_cast<SilentMembers*>(self->ctx);
  silent->reply_.store(reply);
  silent->is_asking_.store(false);
}

SilentMembers::Names SilentMembers::NamesIn(const kw_reply& reply) {
  Names names;
  bool is_spoken_to = false;
  for (size_t i = 0; i < reply.member_count; ++i) {
    const kw_member& member = reply.members[i];
    if (member.id == reply.member_id) {
      is_spoken_to |= member.is_learner != 0;  // Nobody asks it for a vote.
      continue;
    }
    kw_transport_stats stats{};
    transport_.table.stats(transport_.plugin, member.id, &stats);  // Zeros, of one that it does not know.
    const Heard heard(stats.received_bytes, stats.round_trip_ns);
    const Heard before = std::exchange(heard_[member.id], heard);
    is_spoken_to |= heard.first != before.first;
    if (heard == before) {
      Add(member, &names.silent);
    } else if (member.is_learner == 0) {
      Add(member, &names.one_way);
    }
  }
  if (is_spoken_to) names.one_way.clear();
  return names;
}

}  // namespace keyway
