// SPDX-License-Identifier: Apache-2.0
//
// Peers: who of the others is heard, and hellos between members. docs/adr/0011.
//
// Ids are no secret: every client's reply names cluster, member and term. Two random numbers are: the
// incarnation of a data directory and the start of a process. They go to members only, at the addresses that
// the membership has. So a hello that names one of ours comes from a member, even if we lag and have never
// heard of it, and then those that it names count as well. Nothing else that an unknown id says is heard.
//
// A process of a member is heard beyond its hello once that has shown who it is, and that its data directory
// is the one of before (Incarnations) and no older copy of it (Acquaintance).
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "kernel/raft/raft.h"
#include "kernel/replica/peers/acquaintance.h"
#include "kernel/replica/membership/farewells.h"
#include "kernel/replica/membership/incarnations.h"
#include "kernel/replica/peers/peer_port.h"
#include "kernel/replica/membership/roster.h"
#include "kernel/replica/self.h"

namespace keyway::core {

inline constexpr char kClearTextRefusal[] =
    "all voters are encrypted, but the new node would store the data in clear text. Give the node the section "
    "[encryption] and the master key, and restart it. To admit it in clear text, set [encryption] "
    "allow_clear_members = true on a voter, and restart that voter and the node";

class Peers {
 public:
  // What it stands on. All outlive it.
  struct Parts {
    const Self* self;
    const std::unique_ptr<raft::Raft>& raft;  // Null while this node waits to be named.
    Roster* roster;
    Farewells* farewells;
    Incarnations* incarnations;
    const PeerPort* port;
  };
  explicit Peers(const Parts& parts) : parts_(parts) {}

  // This node has a log, which held this when it was started.
  void Begin(const LogPosition& found) { found_ = found; }
  // Tells the transport whom to connect to: the members, and those that were removed and are still to be
  // told.
  void Update();
  // From the next Update() on, the transport also connects to whichever node is at `urls`. See keyway/transport.h.
  void AddAlias(uint64_t alias, std::vector<std::string> urls) { aliases_[alias] = std::move(urls); }
  void RemoveAlias(uint64_t alias) { aliases_.erase(alias); }

  // ---- frames ----
  // Whether a frame is heard, which is no hello. If not, the sender or the log may be told why.
  bool IsHeard(const FrameHeader& header);
  // Of one that is heard: whether it is the member for sure. Anybody could make up the incarnation of one that has not
  // come yet.
  bool IsProven(const FrameHeader& header) const;
  // Whether the id may speak here, and comes with the data directory that it should have.
  bool CheckSender(const FrameHeader& header);
  // No true history gets far beyond our term. Believed, that would be the last term but a few, and there
  // would be no election any more.
  bool IsTermPossible(const FrameHeader& header, uint64_t term);
  // A Raft message that was heard.
  void Note(const raft::Message& message) { acquaintances_[message.from].Note(message); }
  // One line for all: anybody can cause this at any rate, under ever new ids.
  void Ignore(const FrameHeader& header, std::string_view reason);
  // A refusal that is for this process. `is_for_good`: by somebody who can know that this member has lost
  // data.
  struct Refused {
    std::string reason;
    bool is_for_good = false;
    RefusalCode code = RefusalCode::kOther;
  };
  std::optional<Refused> OnRefusal(const FrameHeader& header, Reader* reader) const;

  // ---- hellos ----
  void OnHello(const FrameHeader& header, Reader* reader);
  // `heard`: the start of the peer's process, if it is not one that has been greeted.
  void SendHello(uint64_t peer, bool asks = true, uint64_t heard = 0);
  void GreetAll();
  // A connection to the peer is there, or is lost.
  void OnConnection(uint64_t peer, bool is_up);
  bool IsConnected(uint64_t peer) const;
  // Returns whether the peer is connected, and has answered this process's hello on that connection.
  bool IsInContact(uint64_t peer) const;
  // Connected without a break for kSteadyMs.
  bool IsSteady(uint64_t peer) const;
  void Tick();
  // This node was removed. It asks until it is refused.
  void Leave() { is_leaving_ = true; }
  bool is_leaving() const { return is_leaving_; }

  // ---- cluster versions: see service/cluster_upgrade.h ----
  struct Versions {
    VersionReport report;     // From the member's last hello. It is all zero if there was none.
    bool is_current = false;  // The connection has been up since that hello.
  };
  Versions VersionsOf(uint64_t peer) const;
  // Returns a connected member that has proven its identity and runs a release below the floor, or 0.
  uint64_t FindMemberBelowFloor() const;
  VersionReport OwnReport() const;
  // Asks every member to return `challenge` in a hello.
  void SendChallenge(uint64_t challenge);
  // Returns no challenge from now on.
  void StopConfirming() { is_confirming_ = false; }
  // Asks the leader, if that is another member, to finalize the upgrade. The request may be lost.
  void RequestFinalization();
  // Returns whether a member has sent such a request since the last call.
  bool TakeFinalizationRequest() { return std::exchange(has_finalization_request_, false); }

  // ---- whose state is to be trusted ----
  // What our hellos say. The others are to say anew whether they are sound: what they said may be long ago.
  void SetDamaged(bool is_damaged);
  // The peer is connected, and nothing comes from it.
  void OnSilent(uint64_t peer);
  // Returns whether the peer is connected, and has reported an intact and complete state. Its hello is not enough: the
  // transport reports no loss of a peer that it has not connected to.
  bool IsSound(uint64_t peer) const { return IsConnected(peer) && sound_.contains(peer); }
  // Returns the members whose last hello reported damage.
  const std::set<uint64_t>& damaged() const { return damaged_; }
  // [leader] A snapshot takes the place of the log. A member whose store keeps nothing has neither after a restart: it
  // gets one only if in each quorum is a voter whose store keeps what it holds.
  bool MayTakeSnapshot(uint64_t peer);
  // [leader] Whether the voters may be `after` instead of `before`: most of them are to keep what they hold, if it was so.
  bool MayVote(const std::vector<uint64_t>& before, const std::vector<uint64_t>& after) const;
  // Returns whether a new member must be encrypted: every voter whose setting is known requires that. A voter that has
  // been down since this process started cannot lift the rule. The voter `except` is the new member, or the one that it
  // replaces.
  bool RefusesClearText(uint64_t except) const;

 private:
  void TellMetrics() const;
  bool IsGreeted(const FrameHeader& header) const;
  void Refuse(const FrameHeader& sender, RefusalCode code, std::string_view reason, bool lost_data = false);
  void AskAround();
  Hello MakeHello(uint64_t peer) const;
  void Send(uint64_t peer, const Hello& hello) const;
  bool CheckVersions(const FrameHeader& header, const Hello& hello, bool is_proven);
  bool CheckEncryption(const FrameHeader& header, const Hello& hello);
  void NoteHealth(uint64_t peer, const Hello& hello);
  void Greet(const FrameHeader& header, const Hello& hello);
  // Of the voters, those whose stores keep what they hold. One that was not heard yet counts.
  size_t CountKeepers(const std::vector<uint64_t>& voters) const;

  const Parts parts_;
  LogPosition found_;
  // About members only: ids that are not are counted, no more.
  std::map<uint64_t, Acquaintance> acquaintances_;
  std::map<uint64_t, std::vector<std::string>> aliases_;
  std::set<uint64_t> sound_, damaged_, volatile_;
  std::map<uint64_t, uint64_t> refused_ms_;  // When each was told last.
  uint64_t ignored_frames_ = 0, ignored_logged_ms_ = 0, asked_around_ms_ = 0, withheld_ms_ = 0;
  bool is_damaged_ = false, is_leaving_ = false;
  uint64_t challenge_ = 0;
  bool is_confirming_ = true, has_finalization_request_ = false;
};

// Whether a refusal is for this process: whoever comes under a member's id need not be that member, and a
// frame may be late.
bool IsMeant(const Refusal& refusal, const Self& self);
// Why a member may not take part whose log `has` less than it `had`, as it once told `whom`.
std::string LostText(const LogPosition& has, const LogPosition& had, const std::string& whom = "");

}  // namespace keyway::core
