// SPDX-License-Identifier: Apache-2.0
//
// @NAME@: a line-based client protocol for the same data that etcd clients see. Each request line gets one
// response line:
//
//     LOGIN NAME PASSWORD  OK
//     TOKEN TOKEN          OK
//     PUT KEY VALUE        OK
//     GET KEY              VALUE, or (none)
//     DEL KEY              OK
//     WATCH KEY            OK, then PUT VALUE or DEL for each change, until the next request
//
// If the member has a certificate for clients, the port serves only TLS, and verifies client certificates as the etcd API
// does. Otherwise, and with tls = "off", passwords and values cross the network in clear text. While authentication is
// disabled, every accepted client may read and write all keys. Values are sent as they are, so a value with a line break
// looks like several responses: encode values if other clients write such data.
//
// Each client has a thread. Send all its requests through its ClientSession, which starts as the user of the
// client's certificate, checks a login again when needed, and writes the audit records.
#include <poll.h>

#include <algorithm>
#include <string>
#include <string_view>

#include "keyway/client_session.hpp"
#include "keyway/client_threads.hpp"
#include "keyway/entry.hpp"

namespace {

using namespace keyway;

// Removes and returns the first word.
std::string_view TakeWord(std::string_view* line) {
  const std::string_view word = line->substr(0, line->find(' '));
  line->remove_prefix(std::min(line->size(), word.size() + 1));
  return word;
}

std::string FormatResult(const kw_error& error) {
  return error.code == KW_OK ? "OK" : "ERROR " + std::string(error.text);
}

class Client {
 public:
  struct Options {};
  static Options ReadOptions(const ConfigReader&) { return {}; }

  Client(const kw_host* host, const Options&, kw_connection* connection)
      : stream_(connection->socket), session_(host, connection) {}
  void Run() {
    while (true) {
      const size_t end = stream_.input().find('\n');
      if (end == std::string_view::npos) {
        if (stream_.input().size() > kLineBytesMax || !WaitForInput()) return;
        continue;
      }
      session_.CloseWatches();
      std::string_view line = stream_.input().substr(0, end);
      if (line.ends_with('\r')) line.remove_suffix(1);
      stream_.output().append(AnswerTo(line)).append("\n");
      stream_.Take(end + 1);
      // Send each response at once, so that a client that does not read cannot pile up responses.
      if (!stream_.Flush()) return;
    }
  }
  void End() { session_.Cancel(); }

 private:
  static constexpr size_t kLineBytesMax = 1 << 20;

  // Sends the changes of a watch meanwhile. Returns false if the client has disconnected.
  bool WaitForInput() {
    std::string& output = stream_.output();
    const size_t input_bytes = stream_.input().size();
    while (session_.watch_event() >= 0) {
      pollfd ready[] = {{stream_.socket(), POLLIN, 0}, {session_.watch_event(), POLLIN, 0}};
      if (::poll(ready, 2, -1) < 0) continue;
      if (ready[0].revents != 0) break;
      const kw_error error = session_.TakeEvents([&](void*, const kw_event& event) {
        output.append(event.kind == KW_EVENT_DELETE ? "DEL" : "PUT ");
        output.append(View(RecordOf(event.record).value)).append("\n");
      });
      if (error.code != KW_OK) output.append(FormatResult(error)).append("\n");
      if (!stream_.Flush()) return false;
      if (stream_.input().size() != input_bytes) return true;  // Flush() has received it.
    }
    return stream_.Receive();
  }

  std::string AnswerTo(std::string_view line) {
    const std::string_view command = TakeWord(&line), key = TakeWord(&line);
    if (command == "LOGIN") return FormatResult(session_.LogIn(key, line));
    if (command == "TOKEN") return FormatResult(session_.LogInWithToken(key));
    if (command == "WATCH") return FormatResult(session_.Watch(Slice(key), {}, nullptr));
    if (command == "GET") {
      const Answer answer = session_.Range({.key = Slice(key)});
      if (!answer.ok()) return "ERROR " + std::string(answer.text());
      const kw_op_result& found = answer->results[0];
      return found.record_count == 0 ? "(none)" : std::string(View(RecordOf(found.records[0]).value));
    }
    if (command != "PUT" && command != "DEL") {
      session_.ReportRefusal("unknown command");
      return "ERROR expected LOGIN, TOKEN, PUT, GET, DEL or WATCH";
    }
    const kw_op op = {
        .kind = command == "PUT" ? KW_OP_PUT : KW_OP_DELETE, .key = Slice(key), .value = Slice(line)};
    const Answer answer = session_.Transact({}, {&op, 1});
    return answer.ok() ? "OK" : "ERROR " + std::string(answer.text());
  }

  ClientStream stream_;
  ClientSession session_;
};

constexpr kw_config_field kFields[] = {KEYWAY_LISTEN_FIELDS(7000), KW_PORT_TLS_FIELD};
constexpr const char* kProvides[] = {KW_API, nullptr};
constexpr const char* kNeeds[] = {KW_KERNEL, KW_IDENTITY, KW_CLOCK, KW_CONNECTIONS, KW_LOG, nullptr};
constexpr kw_descriptor kDescriptor =
    Describe<ClientThreads<Client>>({"@NAME@", "0.1.0", "Apache-2.0", "alpha"}, kProvides, kNeeds, kFields);

}  // namespace

KEYWAY_PLUGIN(PLUGIN_ID, kDescriptor)
