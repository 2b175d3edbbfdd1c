// SPDX-License-Identifier: Apache-2.0
//
// The frames of [cluster] state = "auto". See discovery.h and cluster_probe.h for the protocol.
//
// Their header has only the kind, and zeros elsewhere: the sender may have no member ID, and the receiver may not be a
// member and must not learn the sender's secrets.
//
//   request: u64 nonce | u64 challenge | u64 member ID | u64 incarnation | u8 is read replica | bytes name | URLs |
//            sender | bytes site | bytes history, as far as the sender has them
//   reply:   u64 nonce | u64 challenge | u8 state | u64 cluster ID | u64 incarnation | u64 settings | bytes reason |
//            URLs of the leader | u32 count | (bytes name | u64 incarnation), each | responder
//   URLs:    u32 count | bytes, each
//   sender:  u64 cluster ID | u64 offered member | u8 flags: 1 has no data, 2 has served, 4 reports a conflict,
//            8 stores clear text
//   responder: u64 member ID | u32 fingerprint | u64 forced term | u64 forced index | u32 forced from | u32 lineage |
//            u64 unused member | u8 flags: 1 has no data, 2 knows its lineage | bytes history, if it has one
//
// An empty node sends no `responder`, and a member without state sends no history. A later release may append fields.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "kernel/base/coding.h"
#include "kernel/replica/peers/peer_wire.h"

namespace keyway::core {

struct DiscoveryRequest {
  struct Sender {
    uint64_t cluster_id = 0;         // 0 if the sender is empty.
    uint64_t offered_member = 0;     // The sender's member ID, or the one that a hello has offered to it.
    bool has_no_data = false;        // The sender has a member ID, but has received no entry or snapshot.
    bool has_served = false;         // The sender's cluster has had a leader.
    bool reports_conflict = false;   // The sender has found that the receiver belongs to a second cluster.
    bool stores_clear_text = false;  // Only an empty sender sets this.
  };

  uint64_t nonce = 0;        // Random. The sender tells it only to the node at one URL, which returns it.
  uint64_t challenge = 0;    // From the receiver's last reply. It proves that the sender owns `peer_urls`.
  uint64_t member_id = 0;    // 0 if the sender is empty. Otherwise it asks whether this member was removed.
  uint64_t incarnation = 0;  // Of an empty sender.
  bool is_read_replica = false;
  std::string name;
  std::vector<std::string> peer_urls;  // The reply goes there.
  Sender sender;
  std::string site;     // Only an empty sender sets this.
  std::string history;  // Encoded as in keyway/history.h.
};

struct DiscoveryReply {
  enum class State : uint8_t {
    kEmpty = 0,      // The responder belongs to no cluster.
    kInCluster = 1,  // It is a member of `cluster_id`.
    kRemoved = 2,    // It leads a cluster that has removed the requester's member ID.
  };
  // Only a member sends this.
  struct Responder {
    uint64_t member_id = 0;
    uint32_t fingerprint = 0;    // Of its incarnation.
    LogPosition forced_at;       // Its last entry when force_new_cluster acted on it, or zeros.
    uint32_t forced_from = 0;    // The lineage of that entry.
    uint32_t lineage = 0;        // See Membership::lineage().
    bool knows_lineage = false;  // It is false while the responder has no member list.
    uint64_t unused_member =
        0;  // The offered member ID, unless the responder knows another data directory for it.
    bool has_no_data = false;
    std::string history;  // Encoded as in keyway/history.h.
  };

  uint64_t nonce = 0;
  uint64_t challenge = 0;
  State state = State::kEmpty;
  uint64_t cluster_id = 0;   // From an empty node: the cluster that it agrees to bootstrap, or 0.
  uint64_t incarnation = 0;  // Of an empty node.
  uint64_t settings = 0;  // From an empty node: a hash of the settings that all initial members must share.
  std::string reason;     // For the requester's log: why it has not been admitted yet.
  std::vector<std::string> leader_urls;  // From a follower.
  // The incarnations of all members by name. Only a requester that is among them gets them.
  std::map<std::string, uint64_t> incarnations;
  std::optional<Responder> responder;
};

// These return a whole frame, with its header.
std::string EncodeDiscoveryRequest(const DiscoveryRequest& request);
std::string EncodeDiscoveryReply(const DiscoveryReply& reply);
// These read what follows the header. The URLs of the result are normalized.
std::optional<DiscoveryRequest> DecodeDiscoveryRequest(Reader* reader);
std::optional<DiscoveryReply> DecodeDiscoveryReply(Reader* reader);

}  // namespace keyway::core
