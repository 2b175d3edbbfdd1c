// SPDX-License-Identifier: Apache-2.0
//
// The fingerprint of an ExploredMember. If it lacks a field, the exhaustive search merges different states and skips runs
// without any sign. This file therefore unpacks Raft and its structs with structured bindings, which must name every field.
//
// If a binding no longer compiles, a field was added or removed. Name a new field at its position, and pass it to Encode(),
// or to Omit() with the reason. RaftLog has private fields, so its state is read through its accessors.
#include <algorithm>
#include <optional>
#include <ranges>
#include <string>
#include <type_traits>

#include "kernel/base/coding.h"
#include "kernel/raft/testing/explored_member.h"
#include "kernel/raft/wire.h"

namespace keyway::raft {
namespace {

void Omit(const auto&... /*fields*/) {}

// Appends values to a string, so that different values give different bytes.
class FieldEncoder {
 public:
  explicit FieldEncoder(std::string* out) : out_(out) {}

  void Encode(const auto&... fields) { (EncodeField(fields), ...); }

 private:
  template <typename Number>
    requires std::is_integral_v<Number> || std::is_enum_v<Number>
  void EncodeField(Number number) {
    PutVarint(out_, static_cast<uint64_t>(number));
  }

  template <std::ranges::sized_range Range>
  void EncodeField(const Range& items) {
    Encode(std::ranges::size(items));
    for (const auto& item : items) Encode(item);
  }

  template <typename Value>
  void EncodeField(const std::optional<Value>& value) {
    Encode(value.has_value());
    if (value.has_value()) Encode(*value);
  }

  void EncodeField(const Message& message) { EncodeMessage(message, out_); }

  void EncodeField(const Entry& entry) {
    const auto& [index, term, kind, crc32c, data] = entry;
    Encode(index, term, kind, data.view());
    Omit(crc32c);  // It follows from the data.
  }

  void EncodeField(const HardState& state) {
    const auto& [term, vote, commit] = state;
    Encode(term, vote, commit);
  }

  void EncodeField(const Configuration& configuration) {
    const auto& [voters, learners] = configuration;
    Encode(voters, learners);
  }

  void EncodeField(const ReadState& read) {
    const auto& [context, index, failed, term] = read;
    Encode(context, index, failed, term);
  }

  void EncodeField(const Append& append) {
    const auto& [seq, entries, hard_state] = append;
    Encode(entries, hard_state);
    Omit(seq);  // Only the order of the writes matters.
  }

  void EncodeField(const InitialState& disk) {
    const auto& [hard_state, base_index, base_term, entries, configuration, applied, promised_index,
                 promised_term, stored_terms] = disk;
    Encode(hard_state, entries, configuration, applied, promised_index, promised_term);
    Omit(base_index, base_term, stored_terms);  // The model never truncates the log's prefix.
  }

  void EncodeField(const RaftLog& log) {
    Encode(log.commit_index(), log.applied_index(), log.durable_index(), log.announced_index(),
           log.HasUnstable(), log.Copy(1, SIZE_MAX));
  }

  void EncodeField(const Progress& peer) {
    const auto& [id, state, match, next, sent_commit, read_round, awaited, announced, shown, lag_index,
                 lag_match, lag_ticks, is_lagging, is_learner, recently_active, was_active, is_lost, paused,
                 probe_now, is_full, log_read_pending, log_read_begin, inherited_need, transfer_ticks_max,
                 inflights] = peer;
    Encode(id, state, match, next, sent_commit, read_round, awaited, announced, shown, is_lagging, is_learner,
           is_lost, paused, probe_now, is_full);
    Omit(lag_index, lag_match, lag_ticks, recently_active, was_active, transfer_ticks_max);  // Timers.
    // The whole log stays in memory, and no window fills up.
    Omit(log_read_pending, log_read_begin, inherited_need, inflights);
  }

  std::string* const out_;
};

}  // namespace

std::string ExploredMember::Fingerprint() const {
  const auto& [id, cluster, disk, writes, start_count, is_holding_output, raft] = *this;
  std::string out;
  FieldEncoder(&out).Encode(id, disk, writes, start_count, is_holding_output);
  AppendRaftFingerprint(&out);
  return out;
}

void ExploredMember::AppendRaftFingerprint(std::string* out) const {
  const auto& [options, random_state, term, vote, role, leader, log, configuration, needs_snapshot,
               promised_index, promised_term, lost, conflict_index, tick, election_elapsed, election_timeout,
               heartbeat_elapsed, leader_is_silent, promise_ticks, terms_without_leader, takeover, votes,
               yielded, forced, own_vote_pending, own_vote_seq, peers, term_start_index,
               pending_configuration_index, removed_since_index, settled_index, transferee, transfer_elapsed,
               send_pending, acknowledge_pending, acknowledge_index, has_told_full, leader_reads,
               confirmed_reads, reads_not_started, read_round, confirmed_round, forwarded_reads,
               reads_not_forwarded, forward_round, issued, issued_seq, saved_commit, hard_state_seq,
               durable_seq, held, messages, reads, log_reads, snapshots] = *raft_;
  Omit(options, random_state, log_reads, snapshots);  // These are the same after every step.
  Omit(tick, election_elapsed, election_timeout, heartbeat_elapsed, promise_ticks, terms_without_leader,
       transfer_elapsed);  // Timers.
  Omit(settled_index);     // A follower only reports it.

  FieldEncoder encoder(out);
  encoder.Encode(term, vote, role, leader, log, configuration, needs_snapshot, promised_index, promised_term,
                 lost.index, lost.term, conflict_index, leader_is_silent, yielded, peers, transferee);
  encoder.Encode(takeover.has_value());
  if (takeover.has_value()) {
    const auto& [epoch, data, applied] = *takeover;
    encoder.Encode(epoch, data.view(), applied);
  }
  // These fields keep outdated values in other roles.
  if (role == Role::kCandidate) encoder.Encode(forced);
  if (role == Role::kCandidate || role == Role::kPreCandidate) {
    for (NodeId id = 1; id <= kExploredMembersMax; ++id) encoder.Encode(votes.Result({id}));
  }
  if (role == Role::kLeader)
    encoder.Encode(term_start_index, pending_configuration_index, removed_since_index);

  encoder.Encode(reads_not_started, read_round, confirmed_round, reads_not_forwarded, forward_round);
  for (const auto* queue : {&leader_reads, &confirmed_reads}) {
    encoder.Encode(queue->size());
    for (const auto& [round, index, context, from, scope] : *queue) {
      encoder.Encode(round, index, context, from, scope);
    }
  }
  encoder.Encode(forwarded_reads.size());
  for (const auto& [round, context, since_tick] : forwarded_reads) encoder.Encode(round, context);

  encoder.Encode(send_pending, acknowledge_pending, acknowledge_pending ? acknowledge_index : 0,
                 has_told_full, messages, reads, issued, saved_commit.index, saved_commit.wanted,
                 own_vote_pending);
  // A sequence number matters only as the number of writes that must finish before it is durable.
  for (const uint64_t seq : {issued_seq, saved_commit.seq, hard_state_seq, own_vote_seq}) {
    encoder.Encode(seq - std::min(seq, durable_seq));
  }
  encoder.Encode(held.size());
  for (const auto& [seq, message] : held) encoder.Encode(seq - std::min(seq, durable_seq), message);
}

}  // namespace keyway::raft
