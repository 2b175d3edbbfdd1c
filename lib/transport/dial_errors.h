// SPDX-License-Identifier: Apache-2.0
//
// DialErrors collects the reasons why a dialer cannot connect, and exports them for `doctor`. A metric carries them, because
// a member serves its metrics even without a leader and without peers.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <set>
#include <string>

#include "keyway/metrics.hpp"
#include "keyway/transport.h"
#include "transport/log_helpers.h"

namespace keyway::peer_transport {

// It belongs to the I/O thread.
class DialErrors {
 public:
  DialErrors(const kw_host* host, uint64_t peer) : host_(host), peer_(peer) {}
  ~DialErrors() { Withdraw(); }
  DialErrors(const DialErrors&) = delete;
  DialErrors& operator=(const DialErrors&) = delete;

  void BeginUrl() { reasons_.clear(); }
  // Records the failure of one address. One that has no route must not hide the TLS error of another.
  void Add(const std::string& reason) { reasons_.insert(reason); }
  // Returns the different reasons for the latest URL.
  [[nodiscard]] std::string Describe() const {
    std::string text;
    for (const std::string& reason : reasons_) text.append(text.empty() ? "" : "; ").append(reason);
    return text;
  }

  // Exports Describe() until the next call of either function.
  void Export() {
    constexpr size_t kReasonBytesMax = 400;
    constexpr size_t kSeriesMax = 16;  // A series cannot be removed.
    if (peer_ >= KW_PEER_ALIAS_MIN) return;
    std::string reason = Describe().substr(0, kReasonBytesMax);
    // A part of the text may come from the other end.
    std::ranges::replace_if(reason, [](unsigned char byte) { return byte < ' ' || byte > '~'; }, '?');
    if (exported_.size() < kSeriesMax) exported_.insert(reason);
    if (!exported_.contains(reason)) reason = "see peer_unreachable in its log";
    const auto next = Gauge(host_, "keyway_peer_dial_failing",
                            "Above 0 while new connections to this peer fail for this reason.",
                            {{"To", Hex(peer_)}, {"reason", reason}});
    next.Add(1);  // Another dialer of the same peer may share the series.
    Withdraw();
    gauge_ = next;
  }
  void Withdraw() {
    gauge_.Subtract(1);
    gauge_ = {};
  }

 private:
  const kw_host* const host_;
  const uint64_t peer_;
  std::set<std::string> reasons_, exported_;
  Gauge gauge_;
};

}  // namespace keyway::peer_transport
