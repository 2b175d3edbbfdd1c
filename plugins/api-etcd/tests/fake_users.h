// SPDX-License-Identifier: Apache-2.0
//
// For FakeKernel: requests about users, which it takes down, and an authenticator whose secrets can be read.
#pragma once

#include <string>
#include <vector>

#include "keyway/authenticator.h"
#include "keyway/host.h"
#include "keyway/kernel.h"

namespace keyway::api_etcd::testing {

class FakeUsers {
 public:
  FakeUsers();

  // Set while no request runs.
  bool is_enabled = true;
  // What a member that lags says to a question without a leader.
  bool is_known_locally = true;
  bool may_see_users = true;  // Who asks.
  uint32_t secret_failure = 0;  // The detail with which a request for a secret fails.
  bool is_overloaded = false;   // The authenticator's queue is full.
  uint64_t revision = 1;
  std::string secret = "sealed:password";  // Of every user.
  std::string token_key = "key";
  uint64_t token_holds_ns = 10'000'000'000;

  // The newest request, as "KIND name=... secret=...".
  std::string last;
  size_t secret_count = 0;  // Requests for a secret.
  size_t token_count = 0;   // Tokens that were judged.

  // A detail, or 0 with `reply->auth` set.
  uint32_t Fill(const kw_request& request, kw_reply* reply);

  // A token is "NAME@REVISION@KEY", and what becomes of a password "sealed:PASSWORD".
  int32_t Authenticate(const kw_evidence& evidence, kw_principal* out, kw_completion* completion);
  static int32_t Seal(const kw_host*, kw_slice password, kw_credential* out, kw_completion* completion);
  static int32_t IssueToken(const kw_host*, const kw_principal* principal, kw_slice token_key,
                            kw_credential* out, kw_error*);

 private:
  kw_auth_info info_ = {};
  std::vector<kw_slice> names_;
  std::vector<kw_permission> permissions_;
};

}  // namespace keyway::api_etcd::testing
