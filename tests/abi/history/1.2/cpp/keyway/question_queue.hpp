// SPDX-License-Identifier: Apache-2.0
//
// The bounded queue of an authenticator's worker threads. It serves client hosts round-robin, so a host that floods it
// delays only its own calls. The caller provides the lock.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "keyway/authenticator.h"
#include "keyway/slice.hpp"

namespace keyway::authentication {

// To seal a password, or to judge the evidence.
struct Question {
  kw_completion* completion = nullptr;
  kw_slice password = {};
  kw_credential* maybe_sealed = nullptr;
  const kw_evidence* maybe_evidence = nullptr;
  kw_principal* principal = nullptr;  // Of the evidence.
  uint64_t asked_ns = 0;
};

class QuestionQueue {
 public:
  explicit QuestionQueue(size_t count_max) : count_max_(count_max) {}

  bool empty() const { return by_turn_.empty(); }
  // Returns the question for which there is no place: the last one of who asks the most, maybe this one.
  std::optional<Question> Add(const Question& question) {
    Client& client = clients_[HostOf(question)];
    client.last_turn = std::max(client.last_turn, turn_) + 1;
    ++client.count;
    by_turn_.emplace(client.last_turn, question);
    if (by_turn_.size() <= count_max_) return std::nullopt;
    return Remove(std::prev(by_turn_.end()));
  }
  // Not of an empty one.
  Question Take() {
    turn_ = by_turn_.begin()->first;
    return Remove(by_turn_.begin());
  }

 private:
  struct Client {
    uint64_t last_turn = 0;
    size_t count = 0;
  };
  using Questions = std::multimap<uint64_t, Question>;

  // Without the port.
  static std::string HostOf(const Question& question) {
    if (question.maybe_evidence == nullptr) return "";
    const std::string_view address = View(question.maybe_evidence->address);
    return std::string(address.substr(0, address.rfind(':')));
  }
  Question Remove(Questions::iterator at) {
    const Question question = at->second;
    by_turn_.erase(at);
    const auto client = clients_.find(HostOf(question));
    if (--client->second.count == 0) clients_.erase(client);
    return question;
  }

  size_t count_max_;
  Questions by_turn_;
  std::map<std::string, Client> clients_;  // Who has questions in it.
  uint64_t turn_ = 0;
};

}  // namespace keyway::authentication
