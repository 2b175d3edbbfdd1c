// SPDX-License-Identifier: Apache-2.0
//
// RedirectPacer decides how long an impaired member delays a refusal that sends etcd's Go client to its next endpoint.
//
// The client makes 100 attempts, 25 ms apart, and does not say how many endpoints it has. With a healthy endpoint, a request
// is gone after a few attempts, so the first refusals are immediate. A request that keeps returning has no healthy endpoint.
// Its refusals are delayed by a share of its age, so that its attempts last about ten minutes, as they do on etcd.
//
// Attempts belong to one request if they have the same connection, message and deadline. Any thread may use this class.
#pragma once

#include <cstddef>
#include <cstdint>
#include <mutex>
#include <string_view>
#include <unordered_map>

namespace keyway::api_etcd {

class RedirectPacer {
 public:
  struct Attempt {
    std::string_view address;  // It includes the client's port.
    std::string_view path;
    std::string_view message;
    uint64_t deadline_ns = 0;  // 0 if there is none.
  };

  // Returns the attempt that stands for every watch stream of a connection.
  static Attempt DescribeWatches(std::string_view address) { return {.address = address, .path = "Watch"}; }

  // Records the refusal of an attempt, and returns its delay.
  uint64_t RecordRefusal(const Attempt& attempt, uint64_t now_ns);
  // Returns whether the last refusal of this request was delayed, so that its client seems to have no other endpoint.
  bool KeepsReturning(const Attempt& attempt, uint64_t now_ns);
  // Makes KeepsReturning() true for a moment, because another request has shown that the client has no other endpoint.
  void ExpectReturn(const Attempt& attempt, uint64_t now_ns);

 private:
  struct Request {
    uint64_t first_refused_ns = 0;
    uint64_t forgotten_ns = 0;
    bool is_delayed = false;
  };

  std::mutex mutex_;
  std::unordered_map<size_t, Request> requests_;
  uint64_t next_sweep_ns_ = 0;
};

}  // namespace keyway::api_etcd
