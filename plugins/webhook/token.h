// SPDX-License-Identifier: Apache-2.0
//
// Passes bearer tokens to the service. docs/extend/webhook.md defines the JSON.
//
// A verified token is a decision like that of an admission. Its caller is the client's IP address, so a flood of invalid
// tokens from one address leaves connections for the other clients.
#pragma once

#include <cstdint>

#include "decider.h"
#include "keyway/authenticator.h"

namespace keyway::webhook {

// Any thread may call it.
class TokenVerifier {
 public:
  TokenVerifier(const kw_host* host, const DecisionOptions& options, Decider::Submit submit);

  // Implements kw_authenticator.authenticate for tokens.
  int32_t Authenticate(const kw_evidence& evidence, kw_principal* out, kw_completion* completion);

 private:
  const kw_host* const host_;
  const kw_clock* const clock_;
  const Logger logger_;
  const Counter refusals_;
  Decider decider_;
};

}  // namespace keyway::webhook
