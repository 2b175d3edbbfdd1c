// SPDX-License-Identifier: Apache-2.0
//
// The cluster token that this node sends in its handshakes and expects from its peers.
//
// Without the option token_file, the token is the configured one. With it, the token is saved in that file once a peer
// has accepted it, and the file overrides the configuration at later starts.
//
// A joining node with a token_file need not know the token. The members dial it with the token, so it provisionally
// adopts the token of the latest inbound connection. Anyone can open such a connection. The token therefore becomes
// final only when an outbound connection succeeds, and a joining node dials only its configured members.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>

namespace keyway::transport_tcp {

// Belongs to the I/O thread after Open().
class ClusterToken {
 public:
  // `file` may be empty. Returns false and sets `error` if the file exists and cannot be read.
  bool Open(std::string configured, std::string file, bool is_joining, std::string* error);

  const std::string& text() const { return text_; }
  // Ignores the byte order mark and the line ends that an editor may have added to a token file.
  bool Matches(std::string_view offered) const;
  // Returns the error that Open() would give for `file`, or an empty string.
  static std::string CheckFile(const std::string& file);
  // Takes `offered` in place of the current token. Returns false if the token is final.
  bool Adopt(std::string_view offered);
  // Returns the token for a handshake with `peer`.
  const std::string& Offer(uint64_t peer);
  // Makes the token that `peer` has just accepted final. Returns true if that changed text().
  bool Confirm(uint64_t peer);
  // Writes the token to the file, at most once. Returns an error message, or an empty string.
  std::string Save();

 private:
  std::string text_;
  std::string file_;
  bool is_provisional_ = false;
  bool needs_saving_ = false;
  std::map<uint64_t, std::string> offered_;  // By peer, while the token is provisional.
};

}  // namespace keyway::transport_tcp
