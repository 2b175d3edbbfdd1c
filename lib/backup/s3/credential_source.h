// SPDX-License-Identifier: Apache-2.0
//
// The credential chain. It picks the first source that is configured, in the order of the AWS SDKs:
//
//   1. the options s3_access_key and s3_secret_key
//   2. AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
//   3. a web identity token in the environment, unless the selected profile assumes a role
//   4. the selected profile: a role to assume, a web identity token, or keys
//   5. the container credential endpoint (ECS, EKS Pod Identity)
//   6. the instance metadata service (EC2)
//
// A source that is configured but incomplete is an error. Falling through would act under another identity.
// Nothing here uses the network.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "backup/s3/settings.h"

namespace keyway::s3 {

struct Credentials {
  std::string access_key, secret_key, session_token;
  int64_t expires_at_s = 0;  // Unix time; 0 if unknown.
};

struct Role {
  std::string arn, session_name, external_id, duration_s;
};

struct CredentialSource {
  enum class Kind : uint8_t { kStatic, kWebIdentity, kContainer, kInstance };

  Kind kind = Kind::kStatic;
  Credentials keys;        // kStatic
  Role web_identity_role;  // kWebIdentity
  std::string token_file;  // kWebIdentity, kContainer. It is read before each request, because it rotates.
  std::string token;       // kContainer, if there is no `token_file`
  std::string url;         // kContainer, kInstance
  bool allows_imds_v1 = true;  // kInstance
  std::string failure_note;    // kInstance. It is appended to the error text.
  std::vector<Role> roles;     // Assumed one after the other, starting with the credentials from above.
};

// Returns an error text if no source is configured or the first one is invalid.
std::string FindCredentialSource(const S3Access& access, CredentialSource* out);

}  // namespace keyway::s3
