// SPDX-License-Identifier: Apache-2.0
#include "offline/backup_sender.h"

#include <algorithm>
#include <set>

#include "keyway/etcd_file.hpp"
#include "keyway/migration.h"
#include "keyway/replay_gates.h"
#include "offline/backup_contents.h"

namespace keyway::ctl {
namespace {

constexpr uint64_t kProgressStepBytes = 1 << 20;

protocol::Head MakeHead(const BackupState& state, const RestoreFlags& flags, bool copies_prefixes) {
  const int64_t revision = state.revision() + flags.bump;
  protocol::Head head = {.name = "n",
                         .revision = revision,
                         .compact_revision = flags.marks_compacted ? revision : state.compact_revision(),
                         .cluster_version = state.cluster_version(),
                         .backup_revision = state.revision(),
                         .ends_sessions = flags.ends_sessions};
  state.Visit("auth", [&](std::string_view key, std::string_view value) {
    if (key == "authEnabled") head.is_auth_enabled = value == "\1";
    if (key != "authRevision") return;
    for (const char byte : value) head.auth_revision = head.auth_revision << 8 | static_cast<uint8_t>(byte);
  });
  // Clusters that are restored differently get different IDs. Every release must derive the same bytes here.
  AppendField(state.ComputeId(), &head.name);
  AppendField(std::pair(revision, flags.marks_compacted), &head.name);
  if (flags.ends_sessions) AppendField(std::string("ends sessions"), &head.name);
  if (!copies_prefixes) return head;
  for (const std::string& prefix : std::set(std::from_range, flags.prefix_copy.prefixes))
    AppendField(prefix, &head.name);
  // The copy needs a record of its history from the start, whatever the source had.
  head.cluster_version =
      std::max<uint64_t>(head.cluster_version, std::to_underlying(ReplayGate::kHistoryRecord));
  return head;
}

void SendUsers(const BackupState& state, protocol::Channel* channel) {
  const restore::Target target = ReadUsersAndRules(state);
  for (const restore::User& user : target.users)
    channel->Send(protocol::User{user.name, user.secret, user.has_no_password, user.roles});
  for (const restore::Role& role : target.roles) {
    protocol::Role item = {.name = role.name};
    for (const auto& [kind, key, end] : role.permissions) item.permissions.push_back({kind, key, end});
    channel->Send(item);
  }
}

}  // namespace

absl::Status SendBackup(BackupState* state, RestoreRecords* records, const RestoreFlags& flags,
                        const PrefixCopy* maybe_copy, const ProgressCallback& on_progress,
                        protocol::Channel* channel) {
  channel->Send(MakeHead(*state, flags, maybe_copy != nullptr));
  if (maybe_copy != nullptr) channel->Send(protocol::Origin{maybe_copy->ListOrigin()});
  for (const protocol::Lease& lease : ListRestoredLeases(*state, maybe_copy)) channel->Send(lease);
  SendUsers(*state, channel);
  if (flags.marks_as_copy) channel->Send(protocol::Role{.name = std::string(migration::kCopyRole)});
  VisitRestoredRules(*state, maybe_copy,
                     [channel](uint32_t kind, std::string_view name, std::string_view value) {
                       channel->Send(protocol::Rule{kind, name, value});
                     });
  uint64_t sent_bytes = 0, reported_bytes = 0;
  const uint64_t total_bytes = records->CountBytes();
  std::string error = records->Visit([&](const BackupRecord& record) {
    channel->Send(protocol::Record{record.revision, record.sub, record.is_tombstone,
                                   record.is_tombstone ? record.key : record.value});
    sent_bytes += record.value.size();
    if (sent_bytes - reported_bytes < kProgressStepBytes) return;
    reported_bytes = sent_bytes;
    on_progress("restoring", sent_bytes, total_bytes);
  });
  if (error.empty()) error = state->FinishChecksum();
  on_progress("restoring", sent_bytes, sent_bytes);
  if (!error.empty()) return absl::DataLossError(error);
  channel->Send(protocol::End{});
  return absl::OkStatus();
}

}  // namespace keyway::ctl
