// SPDX-License-Identifier: Apache-2.0
//
// The bounded queue of an authenticator's worker threads. It serves client hosts round-robin, and the connections of each
// host likewise, so a client that floods it delays only its own calls. The caller provides the lock.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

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

// Call it when a question leaves the queue. It returns false if the client has left, so that the work can be skipped. It also
// tells the host that the queue moves, and the host then lets the other questions wait beyond its deadline.
inline bool IsStillWanted(const Question& question) {
  const kw_principal* const out = question.principal;
  if (out == nullptr || out->size <= offsetof(kw_principal, session) || out->session == nullptr) return true;
  return out->session->write(out->session->self, {}) != KW_CANCELLED;
}

// Orders items so that their owners take turns.
template <typename Item>
class RoundRobin {
 public:
  size_t size() const { return by_turn_.size(); }
  void Add(std::string_view owner, Item item) {
    const auto at = owners_.try_emplace(std::string(owner)).first;
    at->second.last_turn = std::max(at->second.last_turn, turn_) + 1;
    ++at->second.count;
    by_turn_.emplace(at->second.last_turn, std::pair(at, std::move(item)));
  }
  // These two need an item. The last one belongs to the owner that has the most.
  Item TakeFirst() {
    turn_ = by_turn_.begin()->first;
    return Remove(by_turn_.begin());
  }
  Item TakeLast() {
    const auto last = std::prev(by_turn_.end());
    last->second.first->second.last_turn = last->first - 1;
    return Remove(last);
  }

 private:
  struct Owner {
    uint64_t last_turn = 0;
    size_t count = 0;
  };
  using Owners = std::map<std::string, Owner>;
  using Items = std::multimap<uint64_t, std::pair<typename Owners::iterator, Item>>;

  Item Remove(typename Items::iterator at) {
    auto [owner, item] = std::move(at->second);
    by_turn_.erase(at);
    if (--owner->second.count == 0) owners_.erase(owner);
    return item;
  }

  Items by_turn_;
  Owners owners_;  // Those that have items.
  uint64_t turn_ = 0;
};

class QuestionQueue {
 public:
  // Credentials above 1 KiB are refused while the queue holds `bytes_max` of credentials.
  explicit QuestionQueue(size_t count_max, size_t bytes_max = SIZE_MAX)
      : count_max_(count_max), bytes_max_(bytes_max) {}

  bool empty() const { return hosts_.size() == 0; }
  // Returns the question for which there is no place: the last one of who asks the most, maybe this one.
  std::optional<Question> Add(const Question& question) {
    constexpr size_t kSmallBytesMax = 1024;
    const size_t bytes = CountBytes(question);
    if (bytes > kSmallBytesMax && bytes_ + bytes > bytes_max_) return question;
    bytes_ += bytes;
    const std::string_view address =
        question.maybe_evidence == nullptr ? "" : View(question.maybe_evidence->address);
    const auto host = by_host_.try_emplace(std::string(address.substr(0, address.rfind(':')))).first;
    host->second.Add(address, question);
    hosts_.Add(host->first, host);
    if (hosts_.size() <= count_max_) return std::nullopt;
    const auto heaviest = hosts_.TakeLast();
    return Release(heaviest, heaviest->second.TakeLast());
  }
  // Not of an empty one.
  Question Take() {
    const auto host = hosts_.TakeFirst();
    return Release(host, host->second.TakeFirst());
  }

 private:
  using Hosts = std::map<std::string, RoundRobin<Question>>;

  static size_t CountBytes(const Question& question) {
    const kw_evidence* const evidence = question.maybe_evidence;
    return evidence == nullptr ? question.password.len : evidence->primary.len + evidence->secondary.len;
  }
  Question Release(Hosts::iterator host, const Question& question) {
    if (host->second.size() == 0) by_host_.erase(host);
    bytes_ -= CountBytes(question);
    return question;
  }

  size_t count_max_, bytes_max_;
  size_t bytes_ = 0;
  Hosts by_host_;                      // The questions of each host, with its connections as their owners.
  RoundRobin<Hosts::iterator> hosts_;  // It has one item for each question.
};

}  // namespace keyway::authentication
