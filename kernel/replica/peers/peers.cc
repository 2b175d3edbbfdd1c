// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/peers/peers.h"

#include <algorithm>
#include <format>
#include <utility>
#include <vector>

#include "kernel/replica/membership/replace_hint.h"

namespace keyway::core {
namespace {

constexpr uint32_t kHellosMax = 20;            // To one member in an election timeout.
constexpr uint64_t kRefusalMs = 1000;          // Between two refusals of one member.
constexpr uint64_t kRefusalLogMs = 10'000;     // Not told for so long: worth a line again.
constexpr uint64_t kIgnoredLogMs = 10'000;     // Between two lines about frames that are not heard.
constexpr uint64_t kTermLeapMax = 1ull << 32;  // An election each 10 ms for more than a year.
constexpr uint64_t kSteadyMs = 5000;           // Source: etcd, server/etcdserver/server.go, HealthInterval.
constexpr uint64_t kFirstHellosElections = 3;  // A member that starts has heard the running voters by then.

// Within one history, a member publishes only one data directory.
bool IsOfOtherHistory(const Hello& hello, const Membership& applied) {
  return std::ranges::any_of(hello.members, [&](const auto& item) {
    const Member* const own = applied.Find(item.first);
    const uint64_t theirs = item.second.incarnation;
    return own != nullptr && own->incarnation != 0 && theirs != 0 && own->incarnation != theirs;
  });
}

}  // namespace

void Peers::Update() {
  parts_.roster->ForgetOutdated();
  const Membership& applied = parts_.roster->applied();
  const bool is_joining = parts_.raft == nullptr;  // And is told of ever new ones.
  for (uint64_t id : parts_.roster->PeerIds()) acquaintances_.try_emplace(id);
  TellMetrics();
  std::erase_if(acquaintances_, [&](const auto& item) {
    return applied.IsRemoved(item.first) || (is_joining && parts_.roster->Find(item.first) == nullptr);
  });
  std::map<uint64_t, std::vector<std::string>> urls = parts_.roster->PeerUrls();
  parts_.farewells->AddUrls(&urls);
  urls.erase(parts_.self->name().member_id);
  // One that joins knows nobody yet: whoever names it has to be one of those that it was configured with.
  std::vector<std::string> configured;
  for (const InitialMember& member : parts_.self->config.initial_members) {
    if (parts_.raft != nullptr || member.name == parts_.self->config.name) continue;
    configured.insert(configured.end(), member.peer_urls.begin(), member.peer_urls.end());
  }
  for (const auto& [alias, alias_urls] : aliases_) {
    urls[alias] = alias_urls;
    if (parts_.raft == nullptr) configured.insert(configured.end(), alias_urls.begin(), alias_urls.end());
  }
  std::ranges::sort(configured);
  configured.erase(std::unique(configured.begin(), configured.end()), configured.end());
  parts_.port->SetPeers(urls, configured);
}

// ---- who is heard ----------------------------------------------------------------------------------------

bool Peers::CheckSender(const FrameHeader& header) {
  if (parts_.roster->applied().IsRemoved(header.from)) {
    if (!parts_.farewells->MayLeave(header.from)) return false;
    Refuse(header, RefusalCode::kRemoved,
           "member " + HexId(header.from) + " was removed from the cluster"
               ". To rejoin, add it with `keywayctl member add`, then start it with an empty data directory "
               "and [cluster] state = \"existing\". With state = \"auto\", a restart is enough");
    return false;
  }
  if (parts_.roster->Find(header.from) == nullptr) {
    Ignore(header, "the sender is not a known member of this cluster");
    AskAround();
    return false;
  }
  const uint64_t known = parts_.incarnations->Of(header.from);
  if (known == 0 || known == header.incarnation) return true;
  // A member without data must not stop a restore that was repeated. It starts over itself: see cluster_probe.h.
  if (parts_.self->config.policy.start.is_auto && parts_.raft != nullptr && parts_.raft->last_index() == 0)
    return false;
  Refuse(header, RefusalCode::kDataDirectoryReplaced,
         "member " + HexId(header.from) + " comes with another data directory than before"
             ": the previous directory was emptied or replaced. The member may have lost votes and "
             "acknowledged writes, so it cannot rejoin under this ID. Check that [node] data_dir is correct "
             "and that its disk is mounted. If the member was restored or bootstrapped again, keep its data, and see "
             "\"Two clusters\" in /usr/share/doc/keyway/operate/disaster-recovery.md. If the data is lost," +
             kReplaceLostHint);
  return false;
}

bool Peers::IsGreeted(const FrameHeader& header) const {
  const auto at = acquaintances_.find(header.from);
  return at != acquaintances_.end() && at->second.IsGreeted(header.start);
}

bool Peers::IsProven(const FrameHeader& header) const {
  return IsGreeted(header) || parts_.incarnations->Of(header.from) != 0;
}

bool Peers::IsHeard(const FrameHeader& header) {
  const bool is_greeted = IsGreeted(header);
  if (is_greeted && header.start != 0) return true;  // Nobody else knows this number.
  if (!CheckSender(header)) return false;
  if (is_greeted) return true;
  // A proposal is checked like a client's request, whatever its sender remembers; see Forwarded::Sift().
  const bool is_proposal = header.kind == FrameKind::kPropose;
  if (!is_proposal || !IsProven(header)) SendHello(header.from);
  return is_proposal;
}

bool Peers::IsTermPossible(const FrameHeader& header, uint64_t term) {
  const uint64_t own = parts_.raft->term();
  if (term <= own + kTermLeapMax) return true;
  Ignore(header, "the sender is in term " + std::to_string(term) + ", but this member is in term " +
                     std::to_string(own) + ". The disk or memory of one of the two members is corrupt");
  return false;
}

void Peers::Ignore(const FrameHeader& header, std::string_view reason) {
  const uint64_t now_ms = parts_.self->now_ms();
  ++ignored_frames_;
  if (ignored_logged_ms_ != 0 && now_ms < ignored_logged_ms_ + kIgnoredLogMs) return;
  ignored_logged_ms_ = std::max<uint64_t>(now_ms, 1);
  Log(parts_.self->logger, KW_LOG_WARN, "frames_ignored",
      {{"from", HexId(header.from)},
       {"cluster", HexId(header.cluster_id)},
       {"reason", reason},
       {"frames", ignored_frames_}});
}

// ---- refusals --------------------------------------------------------------------------------------------

// It names whom it is meant for, so that only that process obeys.
void Peers::Refuse(const FrameHeader& sender, RefusalCode code, std::string_view reason, bool lost_data) {
  const uint64_t now_ms = parts_.self->now_ms();
  uint64_t& told_ms = refused_ms_[sender.from];
  if (told_ms != 0 && now_ms < told_ms + kRefusalMs) return;
  const bool is_first = told_ms == 0 || now_ms >= told_ms + kRefusalLogMs;
  if (is_first) {
    Log(parts_.self->logger, KW_LOG_WARN, "peer_refused", {{"peer", HexId(sender.from)}, {"reason", reason}});
  }
  told_ms = std::max<uint64_t>(now_ms, 1);
  // The notice of a failover must arrive first, and it is dropped while the connection is still being opened.
  if (is_first && code == RefusalCode::kRemoved && parts_.raft->applied_epoch() != 0) return;
  std::string frame = parts_.port->Frame(FrameKind::kRefused, sender.from);
  EncodeRefusal({std::string(reason), sender.incarnation, sender.start, lost_data, code}, &frame);
  parts_.port->Send(sender.from, KW_LANE_CONTROL, frame);
}

std::optional<Peers::Refused> Peers::OnRefusal(const FrameHeader& header, Reader* reader) const {
  const std::optional<Refusal> refusal = DecodeRefusal(reader);
  if (!refusal.has_value() || !IsMeant(*refusal, *parts_.self)) return std::nullopt;
  // For good only by a voter that is known here: a learner that was just added knows our numbers, too. Of
  // others a member with an older copy may know nothing, so it ends, and asks again when it is started.
  const Member* sender = parts_.roster->Find(header.from);
  const bool is_voter =
      sender != nullptr && !sender->is_learner && parts_.incarnations->Of(header.from) == header.incarnation;
  return Refused{refusal->reason, refusal->lost_data && is_voter, refusal->code};
}

bool IsMeant(const Refusal& refusal, const Self& self) {
  return refusal.incarnation == self.identity.incarnation && refusal.start == self.start;
}

// ---- hellos ------------------------------------------------------------------------------------------

void Peers::SendHello(uint64_t peer, bool asks, uint64_t heard) {
  Acquaintance& acquaintance = acquaintances_[peer];
  // One that joins answers each that it is sent: else who sends many would keep it from those that are true.
  if (++acquaintance.hellos_sent > kHellosMax && parts_.raft != nullptr) return;
  Hello hello = MakeHello(peer);
  hello.your_start = heard != 0 ? heard : acquaintance.start();
  hello.asks = asks;
  Send(peer, hello);
}

Hello Peers::MakeHello(uint64_t peer) const {
  Hello hello;
  hello.your_incarnation = parts_.incarnations->Of(peer);
  hello.members = parts_.roster->applied().members();
  hello.applied = parts_.raft == nullptr ? 0 : parts_.roster->AppliedPosition();
  hello.found = found_;
  hello.joins = parts_.raft == nullptr;
  hello.is_damaged = is_damaged_;
  hello.is_partial = parts_.raft != nullptr && parts_.raft->needs_snapshot();
  hello.is_volatile = parts_.self->has_volatile_store;
  hello.stores_clear_text = parts_.self->config.policy.start.stores_clear_text;
  hello.refuses_clear_members = parts_.self->config.policy.start.refuses_clear_members;
  hello.versions = OwnReport();
  if (is_confirming_) hello.versions.confirms = VersionsOf(peer).report.challenge;
  return hello;
}

void Peers::Send(uint64_t peer, const Hello& hello) const {
  std::string frame = parts_.port->Frame(FrameKind::kHello, peer);
  EncodeHello(hello, &frame);
  parts_.port->Send(peer, KW_LANE_CONTROL, frame);
}

void Peers::GreetAll() {
  for (uint64_t id : parts_.roster->PeerIds()) SendHello(id);
}

void Peers::OnConnection(uint64_t peer, bool is_up) {
  Acquaintance& acquaintance = acquaintances_[peer];
  const uint64_t self = parts_.self->identity.member_id;
  if (!is_up && acquaintance.connected_ms != 0 && self != 0) parts_.self->rare_metrics.OnPeerLost(self, peer);
  acquaintance.knows_us = false;  // It may be another process.
  if (!is_up) acquaintance.are_versions_current = false;
  acquaintance.connected_ms = is_up ? std::max<uint64_t>(parts_.self->now_ms(), 1) : 0;
  TellMetrics();
  if (!is_up) sound_.erase(peer);  // Until it says hello, which may come before the next connection.
  if (is_up) SendHello(peer);
}

// With those that were removed, until they are forgotten.
void Peers::TellMetrics() const {
  const uint64_t self = parts_.self->identity.member_id;
  if (self == 0) return;  // It has no name yet, and that is a label.
  for (const auto& [id, peer] : acquaintances_) {
    const bool is_known = parts_.roster->Find(id) != nullptr;
    parts_.self->rare_metrics.SetPeer(self, id, is_known, is_known && peer.connected_ms != 0);
  }
}

bool Peers::IsConnected(uint64_t peer) const {
  const auto at = acquaintances_.find(peer);
  return at != acquaintances_.end() && at->second.connected_ms != 0;
}

bool Peers::IsInContact(uint64_t peer) const { return IsConnected(peer) && acquaintances_.at(peer).knows_us; }

bool Peers::IsSteady(uint64_t peer) const {
  return IsConnected(peer) && acquaintances_.at(peer).connected_ms + kSteadyMs <= parts_.self->now_ms();
}

// A hello may be lost like any frame: it is repeated until the peer has named this process. One that was
// removed waits for the answer to its own.
void Peers::Tick() {
  const bool is_due = parts_.self->ticks % parts_.self->config.election_ticks == 0;
  if (!is_due && !is_leaving_) return;
  for (uint64_t id : parts_.roster->PeerIds()) {
    Acquaintance& peer = acquaintances_[id];
    if (is_due) peer.hellos_sent = 0;
    if (is_leaving_ || !peer.knows_us) SendHello(id);
  }
}

// Somebody speaks who is not known here. It may be a member that was added while this one lagged: those who
// are known will say so.
void Peers::AskAround() {
  const uint64_t now_ms = parts_.self->now_ms();
  const CoreConfig& config = parts_.self->config;
  if (asked_around_ms_ != 0 && now_ms < asked_around_ms_ + config.election_ticks * config.tick_ms) return;
  asked_around_ms_ = std::max<uint64_t>(now_ms, 1);
  GreetAll();
}

void Peers::OnHello(const FrameHeader& header, Reader* reader) {
  std::optional<Hello> hello = DecodeHello(reader);
  if (!hello.has_value()) return;
  if (IsOfOtherHistory(*hello, parts_.roster->applied())) {
    if (CheckSender(header)) Ignore(header, "the sender belongs to a second cluster with the same IDs");
    return;
  }
  const bool names_us = hello->your_start == parts_.self->start;
  const bool lists_us = hello->members.contains(parts_.self->identity.member_id);
  const bool is_proven = names_us || hello->your_incarnation == parts_.self->identity.incarnation;
  if (is_proven && parts_.roster->Learn(header.from, {hello->applied, std::move(hello->members)})) Update();
  if (parts_.roster->Find(header.from) == nullptr && hello->your_incarnation != 0 && !is_proven) {
    // True if the directory was emptied and all others were replaced since it was new. Anybody could say so.
    return Ignore(
        header,
        "the sender is not a known member, and it knows this member with another data directory. If [node] "
        "data_dir is wrong, correct it. Otherwise there are two clusters, and each may have writes that the other "
        "lacks. See \"Two clusters\" in /usr/share/doc/keyway/operate/disaster-recovery.md");
  }
  if (!CheckSender(header) || !CheckVersions(header, *hello, is_proven)) return;
  if (!CheckEncryption(header, *hello)) return;
  if (is_proven) NoteHealth(header.from, *hello);
  Acquaintance& peer = acquaintances_[header.from];
  if (names_us && !peer.knows_us && lists_us && !is_leaving_) {
    // Start scripts take this line of etcd as proof that the node is still a member.
    Log(parts_.self->logger, KW_LOG_INFO, "established TCP streaming connection with remote peer",
        {{"remote-peer-id", HexId(header.from)}});
  }
  peer.knows_us = peer.knows_us || names_us;
  if (hello->asks) SendHello(header.from, !peer.knows_us, header.start);
  if (is_proven && !hello->joins && !peer.IsGreeted(header.start)) Greet(header, *hello);
}

// ---- cluster versions ----------------------------------------------------------------------------------------

// Records the sender's report, and returns whether its release may take part in this cluster.
bool Peers::CheckVersions(const FrameHeader& header, const Hello& hello, bool is_proven) {
  const VersionReport& report = hello.versions;
  const uint32_t needed = parts_.roster->applied().version();
  const bool is_too_old = report.supported < needed;
  if (is_proven) {
    Acquaintance& peer = acquaintances_[header.from];
    peer.versions = report;
    peer.are_versions_current = !hello.joins && !is_too_old;
    // A request for an earlier process may have been meant for the previous release, and so for a lower version.
    has_finalization_request_ |= report.requests_finalization && hello.your_start == parts_.self->start;
  }
  if (!is_too_old) {
    if (report.supported >= parts_.self->config.policy.release.floor_version) return true;
    // A refusal would stop the sender, whose cluster may be healthy. ClusterUpgrade stops this member instead.
    Ignore(header, std::format("the sender runs a release that supports only cluster version {}", report.supported));
    return false;
  }
  Refuse(header, RefusalCode::kVersionTooOld,
         "member " + HexId(header.from) + " runs a release that supports cluster version " +
             std::to_string(report.supported) + ", but the cluster has finalized version " +
             std::to_string(needed) +
             ". Upgrade Keyway on that member and start it again. Keep its data directory");
  return false;
}

Peers::Versions Peers::VersionsOf(uint64_t peer) const {
  const auto at = acquaintances_.find(peer);
  if (at == acquaintances_.end()) return {};
  return {at->second.versions, at->second.are_versions_current && at->second.connected_ms != 0};
}

uint64_t Peers::FindMemberBelowFloor() const {
  for (const uint64_t id : parts_.roster->PeerIds()) {
    const auto [report, is_current] = VersionsOf(id);
    if (is_current && report.supported < parts_.self->config.policy.release.floor_version) return id;
  }
  return 0;
}

VersionReport Peers::OwnReport() const {
  const Self& self = *parts_.self;
  return {.supported = self.supported_version,
          .bootstrapped_with = self.bootstrapped_with,
          .finalize_after_ms = self.config.policy.finalize_after_ms,
          .challenge = challenge_,
          .request_capacity_bytes = static_cast<uint32_t>(self.config.request_capacity_bytes)};
}

void Peers::SendChallenge(uint64_t challenge) {
  challenge_ = challenge;
  GreetAll();
}

void Peers::RequestFinalization() {
  const uint64_t leader = parts_.raft->leader();
  if (leader == 0 || leader == parts_.self->identity.member_id) return;
  Hello hello = MakeHello(leader);
  hello.your_start = acquaintances_[leader].start();
  hello.versions.requests_finalization = true;
  Send(leader, hello);
}

// ---- whose state is to be trusted ----------------------------------------------------------------------------

void Peers::OnSilent(uint64_t peer) {
  sound_.erase(peer);
  if (const auto at = acquaintances_.find(peer); at != acquaintances_.end())
    at->second.are_versions_current = false;
}

void Peers::SetDamaged(bool is_damaged) {
  is_damaged_ = is_damaged;
  if (is_damaged) sound_.clear();
}

bool Peers::RefusesClearText(uint64_t except) const {
  const Self& self = *parts_.self;
  bool is_required = false;
  for (const uint64_t id : parts_.roster->LatestVoters()) {
    std::optional<bool> refuses;
    if (id == self.identity.member_id) {
      refuses = self.config.policy.start.refuses_clear_members;
    } else if (const auto peer = acquaintances_.find(id); peer != acquaintances_.end()) {
      refuses = peer->second.refuses_clear_members;
    }
    if (id == except || !refuses.has_value()) continue;
    if (!*refuses) return false;
    is_required = true;
  }
  return is_required;
}

// Returns whether the sender may go on. A joining node takes its member ID, and then data, only after an answer to its
// hello. A node whose data directory is known already is an initial member, or has passed JoinRequests.
bool Peers::CheckEncryption(const FrameHeader& header, const Hello& hello) {
  const Self& self = *parts_.self;
  const bool is_new = hello.joins && parts_.raft != nullptr && parts_.incarnations->Of(header.from) == 0;
  if (!is_new || !hello.stores_clear_text || !RefusesClearText(header.from)) return true;
  // A refusal is final for the sender's process, and a voter that allows clear text may not have been heard yet.
  if (self.ticks > kFirstHellosElections * self.config.election_ticks)
    Refuse(header, RefusalCode::kOther, kClearTextRefusal);
  return false;
}

void Peers::NoteHealth(uint64_t peer, const Hello& hello) {
  acquaintances_[peer].refuses_clear_members = hello.refuses_clear_members;
  hello.is_volatile ? void(volatile_.insert(peer)) : void(volatile_.erase(peer));
  sound_.erase(peer);
  if (!hello.is_damaged) {
    if (!hello.is_partial) sound_.insert(peer);
    damaged_.erase(peer);
  } else if (parts_.roster->applied().Find(peer) != nullptr) {
    damaged_.insert(peer);
  }
}

size_t Peers::CountKeepers(const std::vector<uint64_t>& voters) const {
  return static_cast<size_t>(std::count_if(voters.begin(), voters.end(), [this](uint64_t id) {
    return id == parts_.self->identity.member_id ? !parts_.self->has_volatile_store : !volatile_.contains(id);
  }));
}

bool Peers::MayVote(const std::vector<uint64_t>& before, const std::vector<uint64_t>& after) const {
  const size_t kept = CountKeepers(before), keep = CountKeepers(after);
  if (2 * keep > after.size()) return true;
  // Where there were never enough, nobody has got a snapshot, unless some have gone since.
  const bool may = keep >= kept && 2 * kept <= before.size();
  if (!may) {
    Log(parts_.self->logger, KW_LOG_WARN, "member_change_refused",
        {{"reason",
          "a majority of the voters must have a durable storage plugin, and this change would leave too few; "
          "add such a member first"}});
  }
  return may;
}

bool Peers::MayTakeSnapshot(uint64_t peer) {
  if (!volatile_.contains(peer)) return true;
  const std::vector<raft::NodeId> voters = parts_.roster->LatestVoters();
  if (2 * CountKeepers(voters) >= voters.size()) return true;
  const uint64_t now_ms = parts_.self->now_ms();
  if (withheld_ms_ == 0 || now_ms >= withheld_ms_ + kIgnoredLogMs) {
    withheld_ms_ = now_ms;
    Log(parts_.self->logger, KW_LOG_WARN, "snapshot_withheld",
        {{"to", HexId(peer)},
         {"reason",
          "the member's storage plugin is volatile, and it receives a snapshot only if at least half of the "
          "voters have a durable one"}});
  }
  return false;
}

namespace {

std::string TextOf(const LogPosition& position) {
  return "entry " + std::to_string(position.index) + " in term " + std::to_string(position.term);
}

}  // namespace

// Hears the process from now on, if this node will know its data directory again, and that has all that it
// had.
void Peers::Greet(const FrameHeader& header, const Hello& hello) {
  const uint64_t id = header.from;
  if (!parts_.incarnations->IsKept(id)) {
    return parts_.incarnations->Keep(id, header.incarnation, [this, id] {
      if (!parts_.self->failed()) SendHello(id);  // It is asked again.
    });
  }
  Acquaintance& peer = acquaintances_[id];
  // Term 1 has no election and no leader, so a member that has discarded its bootstrap has lost no promise.
  const bool has_promised = peer.told().term > 1 || peer.told().index > 0;
  if (has_promised && peer.HasLost(hello.found)) {
    return Refuse(header, RefusalCode::kOther, LostText(hello.found, peer.told()), true);
  }
  peer.Greet(header.start, hello.found);
}

std::string LostText(const LogPosition& has, const LogPosition& had, const std::string& whom) {
  return "its log ends at " + TextOf(has) + ", but it had acknowledged " + TextOf(had) + whom +
         ": its data directory is an older copy, or its disk has lost writes. The member may have lost votes "
         "and acknowledged writes";
}

}  // namespace keyway::core
