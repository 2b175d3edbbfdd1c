// SPDX-License-Identifier: Apache-2.0
#include "cluster_token.h"

#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <utility>

#include "keyway/replace_file.hpp"
#include "keyway/text_file.hpp"
#include "wire.h"

namespace keyway::transport_tcp {

bool ClusterToken::Open(std::string configured, std::string file, bool is_joining, std::string* error) {
  text_ = std::move(configured);
  file_ = std::move(file);
  if (file_.empty()) return true;
  is_provisional_ = is_joining;
  needs_saving_ = is_joining || (access(file_.c_str(), F_OK) != 0 && errno == ENOENT);
  if (needs_saving_) return true;
  const std::string why = ReadNamedFile(file_, kTokenBytesMax, &text_);
  if (!why.empty()) *error = "cannot read token_file " + file_ + ": " + why;
  return why.empty();
}

// The token is still sent byte for byte, because members of earlier releases compare it that way.
bool ClusterToken::Matches(std::string_view offered) const {
  if (offered == text_) return true;
  std::string theirs(offered), ours = text_;
  return !is_provisional_ && NormalizeText(&theirs).empty() && NormalizeText(&ours).empty() && theirs == ours;
}

std::string ClusterToken::CheckFile(const std::string& file) {
  std::string error;
  return ClusterToken().Open("", file, /*is_joining=*/false, &error) ? "" : error;
}

bool ClusterToken::Adopt(std::string_view offered) {
  if (is_provisional_) text_ = offered;
  return is_provisional_;
}

const std::string& ClusterToken::Offer(uint64_t peer) {
  if (is_provisional_) {
    if (offered_.size() >= 1024) offered_.erase(offered_.begin());  // Unauthenticated peers choose the ids.
    offered_[peer] = text_;
  }
  return text_;
}

bool ClusterToken::Confirm(uint64_t peer) {
  const auto found = offered_.find(peer);
  if (found == offered_.end()) return false;
  const bool is_changed = found->second != text_;
  text_ = found->second;
  is_provisional_ = false;
  offered_.clear();
  return is_changed;
}

std::string ClusterToken::Save() {
  if (is_provisional_ || !std::exchange(needs_saving_, false) || ReplaceFile(file_, text_)) return "";
  return "cannot write token_file " + file_ + ": " + std::strerror(errno) +
         ". Put the cluster's token into the configuration before you restart this node";
}

}  // namespace keyway::transport_tcp
