// SPDX-License-Identifier: Apache-2.0
//
// Exchange sends one query to one name server. It is the only user of c-ares, which encodes and decodes the messages,
// matches the response to the query, and repeats a truncated one over TCP.
//
// The versions of c-ares differ in their caches, their search and their retries. So each exchange has a channel of its own,
// which gets one server, one attempt and an absolute name.
#pragma once

#include <ares.h>
#include <net/if.h>
#include <netdb.h>
#include <poll.h>

#include <chrono>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "keyway/dns/config.hpp"
#include "keyway/url.hpp"

namespace keyway {

// The target of an SRV record.
struct ServiceHost {
  std::string host;
  uint16_t port = 0;
  uint16_t priority = 0;

  friend bool operator<(const ServiceHost& a, const ServiceHost& b) {
    return a.host != b.host ? a.host < b.host : a.port < b.port;
  }
};

namespace dns {

enum class RecordType : uint8_t { kA = 1, kPtr = 12, kAaaa = 28, kSrv = 33 };

struct Records {
  std::vector<std::string> texts;  // The addresses of A and AAAA records, or the names of PTR records.
  std::vector<ServiceHost> services;

  [[nodiscard]] bool empty() const { return texts.empty() && services.empty(); }
};

// An instance belongs to one thread, and never blocks.
class Exchange {
 public:
  Exchange(const Config& config, const NameServer& server, const std::string& name, RecordType type)
      : type_(type), timeout_(config.timeout) {
    Address address;
    NumericAddress(Url{.host = server.host, .port = server.port}, &address);
    server_ = address.ToString();
    const int status = OpenChannel(config, address);
    if (status != ARES_SUCCESS) {
      Finish(status, {});
      return;
    }
    constexpr int kClassInternet = 1;
    ares_query(channel_, name.c_str(), kClassInternet, static_cast<int>(type), &OnResponse, this);
  }
  ~Exchange() {
    if (channel_ != nullptr) ares_destroy(channel_);
  }
  Exchange(const Exchange&) = delete;
  Exchange& operator=(const Exchange&) = delete;

  // Handles the responses that have arrived, and the timeout. Returns whether the exchange has ended.
  bool Advance() {
    std::vector<pollfd> sockets;
    ListSockets(&sockets);
    poll(sockets.data(), sockets.size(), 0);
    for (const pollfd& one : sockets) {
      if (one.revents == 0) continue;
      ares_process_fd(channel_, (one.revents & ~POLLOUT) != 0 ? one.fd : ARES_SOCKET_BAD,
                      (one.revents & POLLOUT) != 0 ? one.fd : ARES_SOCKET_BAD);
    }
    if (!is_done_) ares_process_fd(channel_, ARES_SOCKET_BAD, ARES_SOCKET_BAD);
    return is_done_;
  }

  void ListSockets(std::vector<pollfd>* out) const {
    if (is_done_) return;
    ares_socket_t sockets[ARES_GETSOCK_MAXNUM];
    const auto bits = static_cast<unsigned>(ares_getsock(channel_, sockets, ARES_GETSOCK_MAXNUM));
    for (unsigned i = 0; i < ARES_GETSOCK_MAXNUM; ++i) {
      const int events =
          ((bits >> i & 1) != 0 ? POLLIN : 0) | ((bits >> (i + ARES_GETSOCK_MAXNUM) & 1) != 0 ? POLLOUT : 0);
      if (events != 0) out->push_back({sockets[i], static_cast<short>(events), 0});
    }
  }

  [[nodiscard]] const std::string& server() const { return server_; }
  // Without a failure and without records, the server has said that there are none.
  [[nodiscard]] const std::string& failure() const { return failure_; }
  [[nodiscard]] const Records& records() const { return records_; }

 private:
  int OpenChannel(const Config& config, const Address& address) {
    static const int library_status = ares_library_init(ARES_LIB_INIT_ALL);
    if (library_status != ARES_SUCCESS) return library_status;
    std::string no_file = "/dev/null";
    ares_options options = {};
    int mask = ARES_OPT_FLAGS | ARES_OPT_TIMEOUTMS | ARES_OPT_TRIES | ARES_OPT_EDNSPSZ | ARES_OPT_RESOLVCONF;
    options.flags = ARES_FLAG_NOCHECKRESP | ARES_FLAG_EDNS | (config.uses_tcp ? ARES_FLAG_USEVC : 0);
    options.timeout = static_cast<int>(std::chrono::milliseconds(config.timeout).count());
    options.tries = 1;
    options.ednspsz = 1232;  // A response of this size needs no fragments on any IPv6 link.
    options.resolvconf_path = no_file.data();
#ifdef ARES_OPT_MAXTIMEOUTMS
    mask |= ARES_OPT_MAXTIMEOUTMS;
    options.maxtimeout = options.timeout;
#endif
    const int status = ares_init_options(&channel_, &options, mask);
    if (status != ARES_SUCCESS) return status;
    std::string server = server_;
    char zone[IF_NAMESIZE] = "";
    if (address.storage.ss_family == AF_INET6 &&
        if_indextoname(reinterpret_cast<const sockaddr_in6&>(address.storage).sin6_scope_id, zone) !=
            nullptr) {
#if ARES_VERSION >= 0x011800
      server.append("%").append(zone);
#else
      ares_set_local_dev(channel_, zone);
#endif
    }
    return ares_set_servers_ports_csv(channel_, server.c_str());
  }

  static void OnResponse(void* self, int status, int /*timeouts*/, unsigned char* message, int bytes) {
    if (status == ARES_EDESTRUCTION) return;
    static_cast<Exchange*>(self)->Finish(status,
                                         {message, message == nullptr ? 0 : static_cast<size_t>(bytes)});
  }

  void Finish(int status, std::span<const unsigned char> message) {
    is_done_ = true;
    if (status == ARES_ENODATA && IsReferral(message)) {
      failure_ = "does not offer recursion";
      return;
    }
    if (status == ARES_SUCCESS) status = Parse(message);
    if (status == ARES_SUCCESS || status == ARES_ENODATA || status == ARES_ENOTFOUND) return;
    failure_ = status == ARES_ETIMEOUT    ? "sent no response in " + std::to_string(timeout_.count()) + " s"
               : status == ARES_ESERVFAIL ? "responded with SERVFAIL"
               : status == ARES_EREFUSED  ? "responded with REFUSED"
               : status == ARES_ECONNREFUSED ? "is unreachable"
                                             : std::string("failed: ") + ares_strerror(status);
  }

  // An empty response proves nothing if its server is neither authoritative nor recursive.
  static bool IsReferral(std::span<const unsigned char> message) {
    constexpr size_t kHeaderBytes = 12;
    if (message.size() < kHeaderBytes) return false;
    const bool is_authoritative = (message[2] & 0x04) != 0, is_recursive = (message[3] & 0x80) != 0;
    const bool has_additional_records = message[10] != 0 || message[11] != 0;
    return !is_authoritative && !is_recursive && !has_additional_records;
  }

  int Parse(std::span<const unsigned char> message) {
    const auto bytes = static_cast<int>(message.size());
    if (type_ == RecordType::kSrv) {
      ares_srv_reply* first = nullptr;
      const int status = ares_parse_srv_reply(message.data(), bytes, &first);
      for (const ares_srv_reply* one = first; one != nullptr; one = one->next)
        records_.services.push_back({one->host, one->port, one->priority});
      if (first != nullptr) ares_free_data(first);
      return status;
    }
    hostent* host = nullptr;
    const in_addr unused = {};
    const int status =
        type_ == RecordType::kA ? ares_parse_a_reply(message.data(), bytes, &host, nullptr, nullptr)
        : type_ == RecordType::kAaaa
            ? ares_parse_aaaa_reply(message.data(), bytes, &host, nullptr, nullptr)
            : ares_parse_ptr_reply(message.data(), bytes, &unused, sizeof unused, AF_INET, &host);
    if (host == nullptr) return status;
    const bool has_names = type_ == RecordType::kPtr;
    for (char** one = has_names ? host->h_aliases : host->h_addr_list; one != nullptr && *one != nullptr;
         ++one) {
      char text[INET6_ADDRSTRLEN] = "";
      if (!has_names) inet_ntop(host->h_addrtype, *one, text, sizeof text);
      records_.texts.emplace_back(has_names ? *one : text);
    }
    ares_free_hostent(host);
    return status;
  }

  const RecordType type_;
  const std::chrono::seconds timeout_;
  std::string server_;
  ares_channel channel_ = nullptr;
  bool is_done_ = false;
  std::string failure_;
  Records records_;
};

}  // namespace dns
}  // namespace keyway
