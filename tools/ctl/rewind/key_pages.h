// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <chrono>
#include <cstdint>
#include <string>

#include "client/client.h"
#include "keys/kv.h"

namespace keyway::ctl {

// Returns the policy for a repeatable call that waits out an election or a restart.
inline RetryPolicy MakeOutagePolicy() {
  return RetryPolicy::Persistent(std::chrono::steady_clock::now() + std::chrono::seconds(30));
}

template <typename Request, typename Response>
int CallThroughOutage(Client* client, const Method<Request, Response>& method, const Request& request,
                      Response* response) {
  RetryPolicy policy = MakeOutagePolicy();
  return client->Call(method, request, response, &policy);
}

// Returns a request for all keys that start with `prefix`, which may be empty.
etcdserverpb::RangeRequest MakePrefixRange(const std::string& prefix);

// Reads the keys of a prefix in ascending order, a few megabytes at a time. It belongs to the client's thread.
class KeyPages {
 public:
  // With revision 0, each page is read at the newest revision, so no compaction can interrupt the reading.
  KeyPages(Client* client, const std::string& prefix, int64_t revision, bool keys_only,
           int64_t page_keys_max = 512);

  // Replaces the end of the range. Call it before the first ReadNext().
  void SetRangeEnd(const std::string& end) { request_.set_range_end(end); }

  // Sets `out` to the next key, or clears it at the end. After a fault, the client has the status.
  Fault ReadNext(mvccpb::KeyValue* out);
  // Returns the store's revision when the last key, and the gap before it, were read.
  [[nodiscard]] int64_t page_revision() const { return page_.header().revision(); }
  // Reads all further pages at the revision of the last one, and returns that revision.
  int64_t PinRevision() {
    request_.set_revision(page_revision());
    return page_revision();
  }

 private:
  Fault ReadPage();

  Client* const client_;
  const int64_t page_keys_max_;
  etcdserverpb::RangeRequest request_;
  etcdserverpb::RangeResponse page_;
  int next_ = 0;
  bool has_more_ = true;
};

}  // namespace keyway::ctl
