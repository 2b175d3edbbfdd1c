// SPDX-License-Identifier: Apache-2.0
//
// Socket: a connection to an endpoint, with or without TLS, and the reason in plain words if there is none.
#pragma once

#include <chrono>
#include <memory>
#include <string>

#include "cli/context.h"
#include "cli/endpoint_address.h"
#include "keyway/tls.hpp"
#include "keyway/url.hpp"

namespace keyway::ctl {

using Deadline = std::chrono::steady_clock::time_point;

bool UsesTls(const EndpointAddress& address, const Flags& flags);

class Socket {
 public:
  enum class Moved { kSome, kNothingInTime, kWoken, kEnded };

  // `endpoint` has one of the forms in endpoint_address.h. `protocol` is what TLS announces:
  // "h2" or "http/1.1". NULL: `*why` says why not, and `*maybe_refusal` which kind of it TLS had.
  static std::unique_ptr<Socket> Open(const std::string& endpoint, const Flags& flags,
                                      const std::string& protocol, Deadline deadline, std::string* why,
                                      tls::Refusal* maybe_refusal = nullptr);
  ~Socket();
  Socket(const Socket&) = delete;
  Socket& operator=(const Socket&) = delete;

  // Sends what it can of `*out`, which it takes off there, and appends to `*in` what has come. If there is neither,
  // it waits. kEnded: nothing will ever come again, and why() says why.
  Moved Move(std::string* out, std::string* in, Deadline deadline);
  // From now on, waiting ends with kWoken while this descriptor is readable. -1: none.
  void WakeAt(int descriptor) { wake_ = descriptor; }

  const std::string& host() const { return host_; }
  const std::string& why() const { return why_; }
  // The time that name lookups have taken. It extends the deadline of Open().
  std::chrono::nanoseconds lookup_time() const { return lookup_time_; }
  bool is_tls() const { return ssl_ != nullptr; }
  tls::Refusal refusal() const { return refusal_; }

 private:
  Socket() = default;
  bool Connect(const std::string& host, const std::string& port, Deadline deadline);
  bool ConnectDirectly(const Url& target, Deadline deadline);
  bool OpenTunnel(const std::string& request, Deadline deadline);
  bool ConnectUnix(const std::string& path);
  bool StartTls(const Flags& flags, const std::string& server_name, const std::string& protocol,
                Deadline deadline);
  // After a call of OpenSSL that did not succeed.
  void NoteRefusal();
  // False: not in time, or woken.
  bool WaitFor(short events, Deadline deadline);
  // What a call of OpenSSL that did not succeed wants to wait for; 0: it never will.
  short EventsAfter(int result) const;

  std::string host_, why_;
  tls::Refusal refusal_ = tls::Refusal::kOther;
  int fd_ = -1, wake_ = -1;
  std::chrono::nanoseconds lookup_time_{0};
  bool is_woken_ = false;
  tls::ContextPtr context_;
  tls::SessionPtr ssl_;
  const Flags* flags_ = nullptr;
};

}  // namespace keyway::ctl
