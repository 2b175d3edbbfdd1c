// SPDX-License-Identifier: Apache-2.0
//
// keyway.api/1 over a class that serves one client: a TCP port with a thread for each, the simplest server that there is,
// good for thousands of clients. Within its thread a client may wait for its socket (ClientStream) and for the kernel
// (ask.hpp). `Client` gives
//
//   struct Options;
//   static Options ReadOptions(const ConfigReader& config);
//   // `connection` outlives it. Its `socket` carries plain text, and its `caller` is the user of the client's certificate.
//   Client(const kw_host* host, const Options& options, kw_connection* connection);
//   void Run();  // In its own thread, until the client has gone or End() was called.
//   void End();  // [any] Must not block. Run() returns soon, because reads and writes of the socket end.
//
// The plugin is ClientThreads<Client>, for Describe() of entry.hpp. KEYWAY_LISTEN_FIELDS(port) and KW_PORT_TLS_FIELD are its
// own options. keyway/client_port.h describes its TLS, and the services that it needs.
//
// A Client may instead have the constructor (host, options, int socket, const kw_caller& caller). Its port never serves TLS,
// and so bypasses the member's client certificates.
#pragma once

#include <netinet/tcp.h>
#include <poll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <cstring>
#include <list>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <system_error>
#include <thread>
#include <type_traits>
#include <utility>

#include "keyway/client_port.h"
#include "keyway/config.hpp"
#include "keyway/descriptors.h"
#include "keyway/error.hpp"
#include "keyway/kernel.h"
#include "keyway/slice.hpp"
#include "keyway/url.hpp"

namespace keyway {

// The options of ClientThreads, among the others in the list of a descriptor.
#define KEYWAY_LISTEN_FIELDS(port)                                                      \
  {"listen", "string", "127.0.0.1:" #port, "Where clients connect: ADDRESS:PORT."}, {   \
    "max_clients", "int(1..30000)", "1000", "Connections at a time. Each has a thread." \
  }

// The bytes that came from a client and were not taken yet, and those that are for it. Of the client's thread.
class ClientStream {
 public:
  explicit ClientStream(int socket) : socket_(socket) {}

  int socket() const { return socket_; }
  // Until the next call of any function but output().
  std::string_view input() const { return std::string_view(input_).substr(taken_); }
  void Take(size_t bytes) { taken_ += bytes; }
  std::string& output() { return output_; }

  // Waits for more input. False: there is an end.
  bool Receive() {
    input_.erase(0, std::exchange(taken_, 0));
    const size_t before = input_.size();
    input_.resize(before + kReceiveBytes);
    const ssize_t count = ::recv(socket_, input_.data() + before, kReceiveBytes, 0);
    input_.resize(before + static_cast<size_t>(count > 0 ? count : 0));
    return count > 0;
  }
  // Sends the output. Meanwhile it receives, too: a client may write all that it has to say before it reads. False: it
  // has gone.
  bool Flush() {
    short events = POLLIN | POLLOUT;
    for (size_t sent = 0; sent < output_.size();) {
      pollfd ready = {socket_, events, 0};
      ::poll(&ready, 1, -1);
      if ((ready.revents & POLLIN) != 0 && (!Receive() || input_.size() > kInputBytesMax)) events = POLLOUT;
      if ((ready.revents & ~POLLIN) == 0) continue;
      const ssize_t count =
          ::send(socket_, output_.data() + sent, output_.size() - sent, MSG_NOSIGNAL | MSG_DONTWAIT);
      if (count < 0 && errno != EAGAIN) return false;
      sent += static_cast<size_t>(count > 0 ? count : 0);
    }
    output_.clear();
    return true;
  }

 private:
  static constexpr size_t kReceiveBytes = 64 << 10, kInputBytesMax = 64 << 20;

  const int socket_;
  std::string input_, output_;
  size_t taken_ = 0;  // Of the input.
};

template <typename Client>
class ClientThreads {
 public:
  static int32_t Create(const kw_host* host, const ConfigReader& config, std::unique_ptr<ClientThreads>* out,
                        kw_error*) {
    *out = std::make_unique<ClientThreads>(host, config);
    return KW_OK;
  }
  ClientThreads(const kw_host* host, const ConfigReader& config)
      : host_(host),
        options_(Client::ReadOptions(config)),
        listen_(config.String("listen")),
        wants_tls_(config.String("tls") != "off"),
        clients_max_(static_cast<size_t>(config.Int("max_clients"))) {}
  static void Check(const OptionCheck& check) {
    check.Each("listen", [](const std::string& text) {
      Address address;
      return ParseListen(text, &address);
    });
  }
  static const void* Get(std::string_view interface_id) {
    static constexpr uint64_t kEmptyTable = sizeof kEmptyTable;
    return interface_id == KW_API ? &kEmptyTable : nullptr;
  }

  int32_t Start(kw_error* error) {
    Address address;
    const std::string fault = ParseListen(listen_, &address);
    if (!fault.empty()) return Fail(error, KW_INVALID_ARGUMENT, "listen: ", std::string_view(fault));
    kw_port_init(&port_.emplace(), host_);
    if constexpr (kTakesConnection) {
      if (const int32_t code = wants_tls_ ? kw_port_enable_tls(&*port_, error) : KW_OK; code != KW_OK) {
        Stop();
        return code;
      }
    }
    const int on = 1;
    wake_ = ::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    listener_ = ::socket(address.storage.ss_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (wake_ < 0 || listener_ < 0 ||
        ::setsockopt(listener_, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) != 0 ||
        ::bind(listener_, reinterpret_cast<const sockaddr*>(&address.storage), address.size) != 0 ||
        ::listen(listener_, 1024) != 0) {
      const int number = errno;
      Stop();
      return Fail(error, KW_UNAVAILABLE, "listen ", std::string_view(listen_), ": ", std::strerror(number));
    }
    acceptor_ = std::thread([this] { Accept(); });
    kw_port_attach(&*port_);
    return KW_OK;
  }

  // Ends all clients and waits for them.
  void Stop() {
    if (acceptor_.joinable()) {
      is_stopping_ = true;
      ::eventfd_write(wake_, 1);
      acceptor_.join();
    }
    for (Session& session : sessions_) {
      ::shutdown(session.socket, SHUT_RDWR);
      EndClient(&session);
    }
    while (!sessions_.empty()) Remove(sessions_.begin());
    for (int* file : {&listener_, &wake_}) {
      if (*file >= 0) ::close(std::exchange(*file, -1));
    }
    if (port_) kw_port_destroy(&*port_);
    port_.reset();
  }

 private:
  static constexpr bool kTakesConnection =
      std::is_constructible_v<Client, const kw_host*, const typename Client::Options&, kw_connection*>;

  struct Session {
    int socket;
    std::string address;
    kw_caller caller;
    std::mutex mutex;  // Guards the next two members while the thread runs.
    std::unique_ptr<Client> client;
    bool is_ended = false;
    std::thread thread;
    std::atomic<bool> is_over{false};
  };
  // Returns what is wrong with the option; empty: nothing.
  static std::string ParseListen(const std::string& text, Address* out) {
    Url url;
    std::string fault;
    const bool is_sound = ParseUrl("tcp://" + text, &url, &fault) && NumericAddress(url, out);
    return is_sound ? "" : "\"" + text + "\" is not of the form ADDRESS:PORT, with an IP address";
  }

  using Place = typename std::list<Session>::iterator;

  Place Remove(Place session) {
    if (session->thread.joinable()) session->thread.join();
    session->client.reset();
    ::close(session->socket);
    return sessions_.erase(session);
  }
  void Accept() {
    while (!is_stopping_) {
      pollfd ready[] = {{wake_, POLLIN, 0}, {listener_, POLLIN, 0}};
      ::poll(ready, 2, -1);
      eventfd_t count;
      ::eventfd_read(wake_, &count);
      for (Place each = sessions_.begin(); each != sessions_.end();) {
        each->is_over ? void(each = Remove(each)) : void(++each);
      }
      if ((ready[1].revents & POLLIN) == 0) continue;
      Address address;
      address.size = sizeof address.storage;
      const int socket =
          ::accept4(listener_, reinterpret_cast<sockaddr*>(&address.storage), &address.size, SOCK_CLOEXEC);
      if (socket >= 0 && sessions_.size() < clients_max_ && socket < kw_client_descriptors_max()) {
        Begin(socket, address.ToString());
      } else if (socket >= 0) {
        ::close(socket);
      } else if (errno == EMFILE || errno == ENFILE) {
        ::poll(ready, 1, 100);  // Until a client leaves, or for a moment.
      }
    }
  }
  void Begin(int socket, const std::string& address) {
    const int on = 1;
    ::setsockopt(socket, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    Session& session = sessions_.emplace_back();
    session.socket = socket;
    session.address = address;
    session.caller = {};
    session.caller.kind = KW_CALLER_ANONYMOUS;
    session.caller.address = Slice(session.address);
    if constexpr (!kTakesConnection) {
      session.client = std::make_unique<Client>(host_, options_, socket, session.caller);
    }
    try {
      session.thread = std::thread([this, &session] {
        Serve(&session);
        session.is_over = true;
        ::eventfd_write(wake_, 1);
      });
    } catch (const std::system_error&) {  // The system has no thread left.
      Remove(--sessions_.end());
    }
  }
  void Serve(Session* session) {
    kw_connection connection;
    if (kw_connection_open(&connection, &*port_, session->socket, session->address.c_str(), &EndClient, session)) {
      if constexpr (kTakesConnection) {
        auto client = std::make_unique<Client>(host_, options_, &connection);
        std::unique_lock lock(session->mutex);
        if (!session->is_ended) {
          session->client.swap(client);
          lock.unlock();
          session->client->Run();
          lock.lock();
          session->client.swap(client);  // The client must not outlive its connection.
        }
      } else {
        session->client->Run();
      }
    }
    kw_connection_finish(&connection);
  }
  static void EndClient(void* context) {
    auto* const session = static_cast<Session*>(context);
    const std::lock_guard lock(session->mutex);
    if (!std::exchange(session->is_ended, true) && session->client != nullptr) session->client->End();
  }

  const kw_host* const host_;
  const typename Client::Options options_;
  const std::string listen_;
  const bool wants_tls_;
  const size_t clients_max_;
  std::optional<kw_port> port_;
  int listener_ = -1, wake_ = -1;
  std::atomic<bool> is_stopping_{false};
  std::list<Session> sessions_;  // Of the acceptor, while there is one.
  std::thread acceptor_;
};

}  // namespace keyway
