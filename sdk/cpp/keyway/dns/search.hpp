// SPDX-License-Identifier: Apache-2.0
//
// Search finds the records of a name in DNS, in Go's order. For each candidate of the search list, it queries the servers in
// turn, `attempts` times, until one gives the records or denies them. Any record ends the search, and no failure does.
#pragma once

#include <poll.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "keyway/dns/config.hpp"
#include "keyway/dns/exchange.hpp"

namespace keyway::dns {

using Deadline = std::chrono::steady_clock::time_point;

// An instance belongs to one thread.
class Search {
 public:
  Search(Config config, const std::string& name, const std::vector<RecordType>& types)
      : config_(std::move(config)), name_(TrimFinalDot(name)), candidates_(ListCandidates(config_, name)) {
    for (const RecordType type : types) queries_.push_back({.type = type});
  }

  // Works until the search has ended or `deadline` has passed, and returns whether it has ended. With a deadline in the
  // past, it does not block. A later call continues the search.
  bool Await(Deadline deadline) {
    constexpr std::chrono::milliseconds kTimerStep{50};  // The timeouts of c-ares are checked this often.
    while (!Advance()) {
      const auto now = std::chrono::steady_clock::now();
      if (now >= deadline) return false;
      std::vector<pollfd> sockets;
      for (const Query& query : queries_) {
        if (query.exchange != nullptr) query.exchange->ListSockets(&sockets);
      }
      const auto wait = std::min(std::chrono::ceil<std::chrono::milliseconds>(deadline - now), kTimerStep);
      poll(sockets.data(), sockets.size(), static_cast<int>(wait.count()));
    }
    return true;
  }

  // Before the end, these are the records of the types that have been answered.
  [[nodiscard]] const Records& records() const { return records_; }
  // Returns whether the search has ended without records, and a server has denied the name as it was given.
  [[nodiscard]] bool is_absent() const { return candidate_ == candidates_.size() && !has_name_failed_; }

  // Says why there are no records, or none yet. A failure comes before a denial, because it may have hidden the name.
  [[nodiscard]] std::string DescribeFailure() const {
    if (!failure_.empty()) return failure_;
    for (const Query& query : queries_) {
      if (query.exchange != nullptr)
        return "the name server " + query.exchange->server() + " has not responded";
    }
    return denying_server_.empty() ? "not a valid DNS name"
                                   : "no such host (name server " + denying_server_ + ")";
  }

 private:
  // The query for one record type of the current candidate.
  struct Query {
    RecordType type;
    size_t first_server = 0;
    size_t exchange_count = 0;
    std::unique_ptr<Exchange> exchange = nullptr;
    bool is_done = false;
  };

  bool Advance() {
    for (; candidate_ < candidates_.size(); ++candidate_) {
      bool are_all_done = true;
      for (Query& query : queries_) {
        if (are_all_done || !config_.is_sequential) are_all_done &= AdvanceQuery(&query);
      }
      if (!are_all_done) return false;
      if (!records_.empty()) return true;
      for (Query& query : queries_) query = {.type = query.type};
    }
    return true;
  }

  bool AdvanceQuery(Query* query) {
    static std::atomic<size_t> rotation = 0;
    const std::string& candidate = candidates_[candidate_];
    while (!query->is_done) {
      if (query->exchange == nullptr) {
        if (query->exchange_count == 0 && config_.rotates) query->first_server = rotation++;
        const size_t server = (query->first_server + query->exchange_count++) % config_.servers.size();
        query->exchange =
            std::make_unique<Exchange>(config_, config_.servers[server], candidate, query->type);
      }
      if (!query->exchange->Advance()) return false;
      const std::unique_ptr<Exchange> ended = std::move(query->exchange);
      if (ended->failure().empty()) {
        query->is_done = true;
        TakeRecords(*ended);
      } else if (query->exchange_count == config_.servers.size() * static_cast<size_t>(config_.attempts)) {
        query->is_done = true;
        has_name_failed_ |= candidate == name_;
        if (failure_.empty() || candidate == name_) {
          failure_ = "the name server " + ended->server() + " " + ended->failure();
          if (candidate != name_) failure_.append(" for ").append(candidate);
        }
      }
    }
    return true;
  }

  void TakeRecords(const Exchange& exchange) {
    const Records& found = exchange.records();
    if (found.empty()) denying_server_ = exchange.server();
    records_.texts.insert(records_.texts.end(), found.texts.begin(), found.texts.end());
    records_.services.insert(records_.services.end(), found.services.begin(), found.services.end());
  }

  Config config_;
  std::string name_;
  std::vector<std::string> candidates_;
  size_t candidate_ = 0;
  std::vector<Query> queries_;
  Records records_;
  std::string failure_, denying_server_;
  bool has_name_failed_ = false;
};

}  // namespace keyway::dns
