// SPDX-License-Identifier: Apache-2.0
//
// Fetches credentials from the source that the credential chain picks, and renews them before they expire.
#pragma once

#include <cstdint>
#include <string>

#include "backup/s3/credential_source.h"
#include "backup/s3/reply.h"

namespace keyway::s3 {

// Belongs to one thread.
class CredentialProvider {
 public:
  // `access` and `settings` must outlive this object. Requests are aborted when `stop_fd` becomes readable.
  CredentialProvider(const S3Access& access, const Settings& settings, int stop_fd)
      : access_(access), settings_(settings), stop_fd_(stop_fd) {}

  // Returns an error text. Temporary credentials are cached until five minutes before they expire, and stay in use
  // while their renewal fails. Others are read again on each call, so a rotated profile takes effect at once.
  std::string Get(Credentials* out);
  // Drops the cached credentials, after the server has rejected them.
  void Invalidate() { cached_ = {}; }

 private:
  // Each of these returns an error text.
  std::string Fetch(Credentials* out) const;
  std::string FetchWithWebIdentity(const CredentialSource& source, Credentials* out) const;
  std::string FetchFromContainer(const CredentialSource& source, Credentials* out) const;
  std::string FetchFromInstance(const CredentialSource& source, Credentials* out) const;
  // Assumes `role` with `web_token` or, if that is empty, with `*credentials`. Replaces `*credentials`.
  std::string AssumeRole(const Role& role, const std::string& web_token, Credentials* credentials) const;

  [[nodiscard]] Reply SendWithRetries(http::Request request) const;

  const S3Access& access_;
  const Settings& settings_;
  const int stop_fd_;
  Credentials cached_;
};

// Converts an RFC 3339 timestamp to Unix time. Returns 0 if it is malformed.
int64_t ParseTimestamp(const std::string& text);

}  // namespace keyway::s3
