// SPDX-License-Identifier: Apache-2.0
//
// The settings, CAs and certificates of a cluster that `keywayctl cluster init` has set up. They are stored as JSON in
// one file, with a format number and the field names below, except for the shared settings, which the operator edits in a file of their own.
// Every function throws std::runtime_error on failure.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "setup/certificates.h"

namespace keyway::ctl {

// A member or a client.
struct CertificateHolder {
  std::vector<std::string> hosts;  // Empty for a client. The first one is in a member's URLs.
  KeyPair client_port;  // Issued by the client CA: a member's server certificate, or a client's own.
  KeyPair peer_port;    // Issued by the peer CA, to members only.
  std::vector<std::string>
      issued;  // All of the holder's certificates, since a renewal leaves the earlier ones valid.

  bool is_member() const { return !hosts.empty(); }
};

struct CaPair {
  KeyPair client, peer;
  std::string client_crl, peer_crl;
};

// The other side of a split. The certificates are a copy, so that either directory works without the other.
struct ClusterLink {
  std::string path;      // Relative to this cluster's directory. It is empty if there is no link.
  bool is_file = false;  // A PEM file stands for a source that `cluster init` has not set up.
  // Of a source: what its members accept from clients. Of a target: the CAs of its servers and of its targets' servers.
  TrustBundle trust;
};

// The argument [NAME=]HOST[,HOST...].
struct MemberArgument {
  static MemberArgument Parse(const std::string& text);
  // Returns the name that a member at this host gets by default.
  static std::string NameHost(std::string host);

  std::string name;
  bool has_own_name = false;  // Otherwise the name comes from the first host.
  std::vector<std::string> hosts;
};

struct ClusterState {
  // A file with sites or priorities has format 2, because an earlier keywayctl would make voters of its standby members.
  // A file of a split has format 3, because an earlier keywayctl would drop the other side's CAs.
  static constexpr int64_t kFormat = 1, kFormatWithSites = 2, kFormatWithSplit = 3;

  std::string token;
  std::string config_dir = "/etc/keyway", data_dir = "/var/lib/keyway";
  int64_t client_port = 2379, peer_port = 2380, days = 365;
  std::vector<CaPair> cas;  // All are trusted. There are two pairs during a rotation, the older one first.
  size_t signing_ca = 0;
  int64_t crl_number = 0;
  std::map<std::string, CertificateHolder> holders;
  std::vector<std::string> revoked;
  // Release 0.3.0 did not write the following fields.
  int64_t probe_port = 0;                    // 0 means none.
  std::set<std::string> read_replicas;       // These members do not vote.
  std::string primary_site;                  // The site whose members may bootstrap the cluster.
  std::map<std::string, std::string> sites;  // By member. It is empty unless there is a primary site.
  std::map<std::string, int64_t> leader_priorities;
  bool has_shared_file = false;         // The directory must contain shared.toml.
  std::string storage_engine = "lmdb";  // It applies to the default shared settings only.
  // Release 0.8.0 did not write these either.
  bool has_finished_rotation = false;
  ClusterLink source;
  std::vector<ClusterLink> targets;
  std::set<std::string> ended_links;  // Their paths tell a repeated --unlink from a mistyped one.
  // It grows with each change of the CAs and CRLs, so that an older install script cannot undo a revocation.
  int64_t trust_version = 0;
  // The first members of a split's target. Their scripts do not start them.
  std::set<std::string> restored_members;

  std::string shared_settings;  // The template of every member's keyway.toml.

  static ClusterState Parse(const std::string& json);
  std::string Serialize() const;

  bool IsStandby(const std::string& name) const;
  bool IsVoter(const std::string& name) const;
  size_t CountVoters() const;
  bool HasClient(const std::string& name) const;
  // Returns whether exactly this member exists. An empty `site` matches every site.
  bool HasMember(const MemberArgument& member, const std::string& site, bool is_read_replica) const;
  // Returns whether the name is revoked, and has not been used again.
  bool IsRevoked(const std::string& name) const;
  const CertificateHolder& GetHolder(const std::string& name) const;
  // Returns the last step of the current rotation, 3 after a finished one, and 0 if none is known.
  int GetRotationStep() const;

  // Returns what the members accept from clients: the certificates of this cluster and of its sources.
  TrustBundle CollectClientTrust() const;
  // Returns the CAs of this cluster's servers, and of those of its targets.
  std::string CollectServerCas() const;

  void AddCas();
  // An empty `site` stands for the primary one.
  void AddMember(const MemberArgument& member, const std::string& site = "");
  // Revokes the member `name`, and adds one with its site, role and priority.
  void ReplaceMember(const std::string& name, const MemberArgument& replacement);
  // Names the site of all members if they have none. Otherwise `site` must be one of their sites.
  void SetPrimarySite(const std::string& site);
  // `argument` is NAME=PRIORITY.
  void SetLeaderPriority(const std::string& argument);
  void AddClient(const std::string& name);
  void Renew(const std::string& name);
  void RenewAll();
  // Revokes every certificate that was issued to `name`, and forgets the holder.
  void Revoke(const std::string& name);
  // Takes the next of the three steps of a CA rotation.
  void RotateCas();

 private:
  void AddHolder(const std::string& name, std::vector<std::string> hosts);
  void IssueCrls();
};

}  // namespace keyway::ctl
