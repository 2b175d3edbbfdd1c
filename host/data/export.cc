// SPDX-License-Identifier: Apache-2.0
#include "host/data/export.h"

#include <algorithm>
#include <cstdio>
#include <string>

#include "kernel/base/coding.h"
#include "host/offline/offline.h"

namespace keyway {
namespace {

class Item {
 public:
  explicit Item(char kind) : bytes_(1, kind) {}
  Item& Number(uint64_t number) {
    PutVarint(&bytes_, number);
    return *this;
  }
  Item& Bytes(kw_slice bytes) {
    PutBytes(&bytes_, ToView(bytes));
    return *this;
  }
  Item& List(const kw_slice* texts, size_t count) {
    Number(count);
    std::for_each(texts, texts + count, [this](kw_slice text) { Bytes(text); });
    return *this;
  }
  // Whoever reads them may have left: stdout says so in the end.
  void Send() const {
    std::string head;
    PutFixed32(&head, static_cast<uint32_t>(bytes_.size()));
    std::fwrite(head.data(), 1, head.size(), stdout);
    std::fwrite(bytes_.data(), 1, bytes_.size(), stdout);
  }

 private:
  std::string bytes_;
};

void Send(const kw_snapshot_lease& lease) {
  Item('l').Number(static_cast<uint64_t>(lease.id)).Number(static_cast<uint64_t>(lease.granted_ttl_s)).Send();
}

void Send(const kw_member& member) {
  Item('m')
      .Number(member.id)
      .Bytes(member.name)
      .Number(member.is_learner)
      .List(member.peer_urls, member.peer_url_count)
      .List(member.client_urls, member.client_url_count)
      .Send();
}

void Send(const kw_snapshot_user& user) {
  Item('u').Bytes(user.name).Bytes(user.secret).List(user.roles, user.role_count).Send();
}

void Send(const kw_snapshot_role& role) {
  Item item('r');
  item.Bytes(role.name).Number(role.permission_count);
  std::for_each(role.permissions, role.permissions + role.permission_count,
                [&](const kw_permission& one) { item.Number(one.kind).Bytes(one.key).Bytes(one.end); });
  item.Send();
}

void Send(const kw_alarm& alarm) { Item('a').Number(alarm.member_id).Number(alarm.kind).Send(); }

void Send(const kw_rule& rule) { Item('c').Number(rule.kind).Bytes(rule.name).Bytes(rule.value).Send(); }

void Send(const kw_snapshot_record& record) {
  Item('k')
      .Number(static_cast<uint64_t>(record.revision))
      .Number(record.sub)
      .Number(record.is_delete)
      .Bytes(record.record)
      .Send();
}

template <typename T>
void SendAll(const T* items, size_t count) {
  std::for_each(items, items + count, [](const T& item) { Send(item); });
}

void Send(const kw_reply& reply) {
  const kw_snapshot& chunk = *reply.snapshot;
  SendAll(chunk.leases, chunk.lease_count);
  SendAll(reply.members, reply.member_count);
  SendAll(chunk.users, chunk.user_count);
  SendAll(chunk.roles, chunk.role_count);
  SendAll(reply.alarms, reply.alarm_count);
  SendAll(chunk.rules, chunk.rule_count);
  SendAll(chunk.records, chunk.record_count);
  if (chunk.auth_revision != 0) Item('s').Number(chunk.is_auth_enabled).Number(chunk.auth_revision).Send();
  if (chunk.is_last == 0) return;
  Item('e')
      .Number(chunk.raft_index)
      .Number(chunk.raft_term)
      .Number(static_cast<uint64_t>(chunk.revision))
      .Number(static_cast<uint64_t>(chunk.compact_revision))
      .Number(chunk.is_compacted)
      .Number(chunk.cluster_version)
      .Send();
}

}  // namespace

bool SendExport(const core::CoreConfig& config, const core::CoreDeps& deps) {
  std::string error;
  const bool is_sent = core::ReadStore(config, deps, [](const kw_reply& chunk) { Send(chunk); }, &error);
  if (!is_sent) Item('x').Bytes(ToSlice(error)).Send();
  return std::fflush(stdout) == 0 && is_sent;
}

}  // namespace keyway
