// SPDX-License-Identifier: Apache-2.0
//
// Who a certificate is, and whether to believe it.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "keyway/tls.hpp"
#include "options.h"

namespace keyway::auth_mtls {

struct Verdict {
  bool is_accepted = false;
  std::string principal;  // If accepted.
  tls::X509Ptr ca;        // If accepted: the trust anchor that lasts longest, unless that is the leaf itself.
  tls::Refusal refusal = tls::Refusal::kOther;
  std::string text;  // If refused: "revoked: certificate CN=alice, serial 1A".
};

// Judges a certificate, but not its times: those are looked at in the handshake, which comes first, and as in etcd not
// again while the connection lasts. Else one that has expired would end it at some time or other, when anything in
// the material changes.
//
// store     roots and revocation lists; its users are serialized by the caller.
// leaf      DER. chain: the rest of what was shown, DER after DER.
// policy    A member's principal is its CN, else a SAN. A client is named by `identity`. It is anonymous without a CN,
//           and refused without the SAN that `identity` asks for.
Verdict Judge(X509_STORE* store, std::string_view leaf, std::string_view chain, const Policy& policy);

}  // namespace keyway::auth_mtls
