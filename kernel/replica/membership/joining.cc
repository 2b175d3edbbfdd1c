// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/membership/joining.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "kernel/replica/recovery.h"
#include "kernel/replica/settings.h"

namespace keyway::core {
namespace {

constexpr uint64_t kBetterNameMs = 5000;
constexpr uint64_t kTellEveryMs = 10'000;
constexpr size_t kAskedMax = 64;

bool Shares(const std::vector<std::string>& a, const std::vector<std::string>& b) {
  return std::find_first_of(a.begin(), a.end(), b.begin(), b.end()) != a.end();
}

constexpr char kNobodyConfigured[] =
    "cannot join: [cluster.members] lists no other member. List all members there, including this one, with "
    "the peer URLs from `keywayctl member list`";

// Where the other members are, as configured.
std::vector<std::string> ConfiguredUrls(const CoreConfig& config) {
  std::vector<std::string> all;
  for (const InitialMember& member : config.initial_members) {
    std::vector<std::string> urls = member.peer_urls;
    if (member.name != config.name && NormalizeUrls(&urls).ok())
      all.insert(all.end(), urls.begin(), urls.end());
  }
  return all;
}

}  // namespace

void Joining::OnFrame(const FrameHeader& header, Reader* reader) {
  if (is_adopting_) return;
  if (header.kind == FrameKind::kRefused) {
    const std::optional<Refusal> refusal = DecodeRefusal(reader);
    if (refusal.has_value() && IsMeant(*refusal, *parts_.self)) OnRefused(header, *refusal);
  }
  if (header.kind != FrameKind::kHello) return;
  std::optional<Hello> hello = DecodeHello(reader);
  if (!hello.has_value()) return;
  if (parts_.self->config.policy.start.is_auto && !parts_.discovery->CheckOffer(header, *hello)) return;
  // The first configuration alone makes no cluster: a member whose directory was emptied may have begun with it
  // again, long after the cluster has moved on. Whoever was added was so by a leader, with a later entry.
  if (hello->applied <= kBootstrapIndex) {
    return parts_.peers->Ignore(header,
                                "the sender has applied only the initial membership and knows no leader, so "
                                "this node cannot join through it");
  }
  const auto self = hello->members.find(header.to);
  // The configuration may also list other names of this node's host. Both lists are sorted.
  if (self == hello->members.end() || self->second.peer_urls.empty() ||
      !std::ranges::includes(OwnPeerUrls(parts_.self->config), self->second.peer_urls)) {
    return parts_.peers->Ignore(header,
                                "the sender expects a member with different peer URLs at this address. "
                                "Compare [cluster.members] with `keywayctl member list`");
  }
  if (refused_names_.contains(header.to)) return;
  if (hello->your_start == parts_.self->start) return Adopt(header, std::move(*hello));
  Try(header, std::move(*hello));
}

void Joining::Try(const FrameHeader& header, Hello hello) {
  std::vector<std::string> configured = ConfiguredUrls(parts_.self->config);
  if (parts_.self->config.policy.start.is_auto) {
    for (std::string& url : parts_.discovery->ListUnlistedUrls()) configured.push_back(std::move(url));
  }
  if (configured.empty()) return parts_.peers->Ignore(header, kNobodyConfigured);
  const auto sender = hello.members.find(header.from);
  const std::string urls = sender == hello.members.end() ? "" : Joined(sender->second.peer_urls);
  std::erase_if(hello.members, [&](const auto& item) {
    return item.first == header.to || !Shares(item.second.peer_urls, configured);
  });
  // Only where it was configured: whoever is dialled is told the token and the numbers that prove this process.
  for (auto& [id, member] : hello.members) {
    std::erase_if(member.peer_urls, [&](const std::string& url) {
      return std::find(configured.begin(), configured.end(), url) == configured.end();
    });
  }
  if (hello.members.empty() || hello.members.size() > kAskedMax) {
    return parts_.peers->Ignore(header, "cannot join: the sender's peer URL is \"" + urls.substr(0, 200) +
                                            "\", which is not in [cluster.members]. Correct "
                                            "[cluster.members], or run `keywayctl member update " +
                                            HexId(header.from) + " --peer-urls=...` if that URL is wrong");
  }
  parts_.self->tried = {.cluster_id = header.cluster_id,
                        .member_id = header.to,
                        .incarnation = parts_.self->identity.incarnation};
  tried_ms_ = parts_.self->now_ms();
  Ask(hello);
}

// Connections to those that were named before stay, so that a true name is answered at once.
void Joining::Ask(const Hello& hello) {
  if (asked_.size() + hello.members.size() > kAskedMax) asked_.clear();
  for (const auto& [id, member] : hello.members) {
    std::vector<std::string> urls = std::move(asked_[id].peer_urls);
    for (const std::string& url : member.peer_urls) {
      if (std::find(urls.begin(), urls.end(), url) == urls.end()) urls.push_back(url);
    }
    asked_[id] = member;
    asked_[id].peer_urls = std::move(urls);
  }
  parts_.roster->SetAhead({hello.applied, asked_});
  parts_.peers->Update();
  for (const auto& [id, member] : hello.members) parts_.peers->SendHello(id);
}

void Joining::GiveUpName() {
  parts_.self->tried = {};
  asked_.clear();
  parts_.roster->SetAhead({});
  parts_.peers->Update();
}

void Joining::OnRefused(const FrameHeader& header, const Refusal& refusal) {
  const uint64_t name = header.to;
  Log(parts_.self->logger, KW_LOG_WARN, "name_refused",
      {{"member", HexId(name)}, {"by", HexId(header.from)}, {"reason", refusal.reason}});
  if (refused_names_.empty()) refused_ms_ = parts_.self->now_ms();
  refused_names_[name] = refusal;
  GiveUpName();
}

void Joining::Tick() {
  if (is_adopting_) return;
  const uint64_t now_ms = parts_.self->now_ms();
  // With state = "auto" the leader replaces a member ID that was refused, and Discovery reports the progress.
  const bool is_auto = parts_.self->config.policy.start.is_auto;
  if (!is_auto && !refused_names_.empty() && now_ms >= refused_ms_ + kBetterNameMs) {
    const Refusal& refusal = refused_names_.begin()->second;
    return parts_.self->Fail("the cluster refused this node: " + refusal.reason,
                             ToFailureReason(refusal.code));
  }
  const CoreConfig& config = parts_.self->config;
  const uint64_t answer_ms = 2 * config.election_ticks * config.tick_ms;
  // Nobody has confirmed the name.
  if (parts_.self->tried.member_id != 0 && now_ms >= tried_ms_ + answer_ms) GiveUpName();
  if (!is_auto) TellWhatIsMissing();
  parts_.peers->Tick();
}

// It is who it was told to be.
void Joining::Adopt(const FrameHeader& header, Hello hello) {
  is_adopting_ = true;
  Identity& identity = parts_.self->identity;
  identity.cluster_id = header.cluster_id;
  identity.member_id = header.to;
  // Whoever restarts before it has applied its first members still has to know somebody.
  std::string known;
  for (const auto& [id, member] : hello.members) {
    if (id != identity.member_id) PutBytes(&known, EncodeMember(member));
  }
  parts_.roster->SetAhead({hello.applied, std::move(hello.members)});
  // An initial member may receive its ID before it bootstraps, and always does if another member restores a backup. Its
  // cluster is new all the same, and must not wait for [cluster] finalize_after.
  if (Self& self = *parts_.self; self.config.policy.start.is_auto && parts_.discovery->HasPlanned(header.cluster_id)) {
    self.bootstrapped_with = self.supported_version;
    parts_.engine->WriteMeta(kMetaBootstrappedWith, EncodeFormat(self.supported_version), [] {});
  }
  parts_.engine->WriteMeta(kMetaNamedBy, known, [this, &identity] {
    parts_.engine->WriteMeta(kMetaIdentity, EncodeIdentity(identity), [this, &identity] {
      is_adopting_ = false;
      Log(parts_.self->logger, KW_LOG_INFO, "joined_cluster",
          {{"cluster", HexId(identity.cluster_id)}, {"member", HexId(identity.member_id)}});
      on_named_();
    });
  });
}

void Joining::TellWhatIsMissing() {
  const uint64_t now_ms = parts_.self->now_ms();
  if (told_ms_ == 0) told_ms_ = now_ms;
  if (now_ms < told_ms_ + kTellEveryMs) return;
  told_ms_ = now_ms;
  const std::string reason =
      ConfiguredUrls(parts_.self->config).empty()
          ? kNobodyConfigured
          : "no member has contacted this node. Either the cluster has no member with the peer URL " +
                Joined(OwnPeerUrls(parts_.self->config)) +
                ", or it is unreachable. Check `keywayctl member list`, then run `keywayctl member add` or "
                "`keywayctl member update`";
  Log(parts_.self->logger, KW_LOG_WARN, "waiting_for_cluster",
      {{"name", parts_.self->config.name}, {"reason", reason}});
}

}  // namespace keyway::core
