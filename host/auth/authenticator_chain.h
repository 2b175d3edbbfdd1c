// SPDX-License-Identifier: Apache-2.0
//
// The running authenticators of a node in the order of their sections, and the rules by which they are asked. This class
// implements keyway.identity/1. keyway/authenticator.h states the rules.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <set>
#include <string>
#include <vector>

#include "host/auth/authenticator_runner.h"
#include "host/auth/caller_groups.h"
#include "host/auth/identity_mapping.h"
#include "host/auth/refusal_log.h"
#include "kernel/plugin/tables.h"
#include "keyway/host.h"

namespace keyway {

struct AuthenticatorLink {
  // Reads the options that the plugin declares for the host. They have passed the checks of the configuration.
  void ReadOptions(const Options& options);
  bool Has(uint32_t cap) const { return (role->table.caps & cap) != 0; }

  const Role<kw_authenticator>* role = nullptr;  // Not owned. It outlives the calls that use it.
  std::string plugin_id;
  std::shared_ptr<AuthenticatorRunner> runner;
  IdentityMapping mapping;
  uint64_t login_timeout_ns = 30'000'000'000;  // A plugin without login() has no option for it.
  uint64_t session_lifetime_max_ns = 86'400'000'000'000;
  bool is_suspended = false;  // The rules in force may admit identities that the cluster has revoked.
};

// Any thread may call it; it has one mutex.
class AuthenticatorChain {
 public:
  using Links = std::vector<std::shared_ptr<const AuthenticatorLink>>;

  // Appends an authenticator that has started.
  void Add(const Role<kw_authenticator>* role, std::string plugin_id, const Options& options,
           const RefusalLog::Dependencies& dependencies);
  // Fails the authentications that do not end promptly, so that the API plugins can stop.
  void Interrupt();
  // Returns false if the plugin is still checking a password, and so must not be stopped.
  bool Remove(const Role<kw_authenticator>* role);
  // Replaces the rules of an authenticator. Authentications that have begun finish with the previous rules.
  void SetOptions(const Role<kw_authenticator>* role, const Options& options, bool is_suspended = false);
  // While `are_rules_current` returns false, tokens and passwords of external identities get UNAVAILABLE. It is called
  // with the mutex held. An empty function removes the condition.
  void SetGate(std::function<bool()> are_rules_current);
  // Refuses the tokens that these rules name (keyway/ended_token.h). Returns whether one of them is new.
  bool SetEndedTokens(const std::map<std::string, std::string>& rules);
  bool Knows(uint32_t evidence_kind) const { return !Select(KW_KNOWS(evidence_kind)).empty(); }
  CallerGroups& caller_groups() { return caller_groups_; }

  // These follow kw_identity. The structs of the caller may have the shorter layout of an earlier ABI.
  int32_t Authenticate(const kw_evidence& evidence, kw_principal* out, kw_completion* completion);
  int32_t Identify(const kw_evidence& evidence, kw_client* out, kw_completion* completion);
  int32_t GetTls(const char* role, kw_tls** out, kw_error* error) const;
  int32_t Seal(kw_slice password, kw_credential* out, kw_completion* completion) const;
  int32_t IssueToken(const kw_principal* principal, kw_slice token_key, kw_credential* out,
                     kw_error* error) const;

 private:
  // Returns the authenticators that have all bits of `caps`.
  Links Select(uint32_t caps) const;
  // Returns the authenticators for the evidence. The first `*token_links` of them get a password as a token.
  Links SelectFor(const kw_evidence& evidence, bool accepts_external, size_t* token_links) const;
  bool AreRulesCurrent() const;
  bool IsTokenEnded(kw_slice token) const;
  int32_t StartAuthentication(const kw_evidence& evidence, kw_principal* maybe_principal,
                              kw_client* maybe_client, kw_completion* completion);

  mutable std::mutex mutex_;
  Links links_;
  std::function<bool()> are_rules_current_;
  std::set<std::string> ended_tokens_;    // Their digests.
  std::unique_ptr<RefusalLog> refusals_;  // Exists from the first Add() on.
  Clock* maybe_clock_ = nullptr;          // Likewise.
  CallerGroups caller_groups_;
};

}  // namespace keyway
