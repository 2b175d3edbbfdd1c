// SPDX-License-Identifier: Apache-2.0
//
// From etcd's settings to Keyway's configuration.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "host/common/base_config.h"
#include "flags.h"
#include "log_files.h"

namespace keyway::etcd_flags {

// A certificate that is generated before the node starts.
struct SelfSigned {
  std::string folder;
  std::vector<std::string> hosts;
  int64_t years = 0;  // 0: it never expires.
  bool is_for_members = false;
  std::string cluster_token = {};  // Members have one authority, made from it.
};

struct Member {
  std::string name;
  std::vector<std::string> urls;
};

// What SRV records say: the same to all members.
struct Discovered {
  std::vector<Member> members;
  std::string own_name;  // Empty: `error` says why.
  std::string error;
  std::vector<std::string> skipped = {};  // Targets of records that have no address.
};

// The values of the --initial-* flags that a start has used. An empty field is unknown.
struct InitialCluster {
  std::string members, state, token;
};

// What earlier starts have left in the data directory.
struct History {
  bool is_initialized = false;  // The directory holds data, so this is not the first start.
  InitialCluster last_start;
  std::optional<std::string> accepted_token;  // The token that another member has accepted.
  Discovered from_dns;
};

struct Plan {
  std::string toml;  // keyway.toml
  // "FILE:LINE" for each line number of `toml` that comes from the base.
  std::map<int64_t, std::string> base_lines;
  std::string data_dir;
  std::vector<SelfSigned> certificates;
  InitialCluster initial_cluster;
  std::vector<Member> aliases;           // Other URLs of the members, for a node that may be joining.
  bool saves_token = false;              // The start writes kTokenFile, without waiting for a peer.
  Discovered from_dns;                   // Set if the members come from --discovery-srv.
  bool needs_discovery_service = false;  // The plan lists only this member until that service was asked.
  std::string log_level;  // Empty unless the user gave one, so that [node] log_level can apply.
  std::string log_format = "json";
  std::vector<std::string> log_outputs;  // See LogOutputs::Open().
  std::optional<LogRotation> log_rotation;
};

// What the world outside of the flags says.
struct Outside {
  // By --discovery-srv.
  std::function<Discovered(const Settings& settings, const std::string& data_dir)> discover;
  std::string etcd_version;  // That clients are told; empty: the default.
  History history = {};
  std::string default_address = {};  // The IPv4 address on the default route, if there is one.
  // Returns other URLs that lead to the same place as a peer URL. It may be null.
  std::function<std::vector<std::string>(const std::string& url)> find_aliases = nullptr;
  base_config::BaseConfig base = {};  // From LoadBase().
  std::string member_dir = {};        // Unless it is empty, it replaces MemberDirOf().
};

// The file in the data directory in which the transport saves the cluster's token.
inline constexpr char kTokenFile[] = "cluster-token";

std::string DataDirOf(const Settings& settings);
// Returns the directory of the member's own files. It is DATA_DIR/member, unless those of release 0.8 still lie outside.
std::string MemberDirOf(const Settings& settings);

// Warnings go to `settings`.
Failure MakePlan(Settings* settings, const Outside& outside, Plan* out);

// "a=http://x,b=http://y,a=http://z", as --initial-cluster. Returns what is wrong with it, or an empty string.
std::string ParseMembers(const std::string& text, std::vector<Member>* out);
std::string FormatMembers(const std::vector<Member>& members);

}  // namespace keyway::etcd_flags
