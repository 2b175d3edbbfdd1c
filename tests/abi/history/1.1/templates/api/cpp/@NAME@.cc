// SPDX-License-Identifier: Apache-2.0
//
// @NAME@: a line-based client protocol for the same data that etcd clients see. Each request line gets one
// response line:
//
//     PUT KEY VALUE      OK
//     GET KEY            VALUE, or (none)
//     DEL KEY            OK
//
// Each client has a thread. keyway/ask.hpp sends the requests to the kernel, and offers more kinds.
#include <algorithm>
#include <string>
#include <string_view>

#include "keyway/ask.hpp"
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

class Client {
 public:
  struct Options {};
  static Options ReadOptions(const ConfigReader&) { return {}; }

  Client(const kw_host* host, const Options&, int socket, const kw_caller& caller)
      : stream_(socket), asker_(host, caller) {}
  void Run() {
    while (true) {
      const size_t end = stream_.input().find('\n');
      if (end == std::string_view::npos) {
        if (stream_.input().size() > kLineBytesMax || !stream_.Receive()) return;
        continue;
      }
      std::string_view line = stream_.input().substr(0, end);
      if (line.ends_with('\r')) line.remove_suffix(1);
      stream_.output().append(AnswerTo(line)).append("\n");
      stream_.Take(end + 1);
      // Send each response at once, so that a client that does not read cannot pile up responses.
      if (!stream_.Flush()) return;
    }
  }
  void End() { asker_.Cancel(); }

 private:
  static constexpr size_t kLineBytesMax = 1 << 20;

  std::string AnswerTo(std::string_view line) {
    const std::string_view command = TakeWord(&line), key = TakeWord(&line);
    if (command == "GET") {
      const Answer answer = asker_.Range({.key = Slice(key)});
      if (!answer.ok()) return "ERROR " + std::string(answer.text());
      const kw_op_result& found = answer->results[0];
      return found.record_count == 0 ? "(none)" : std::string(View(RecordOf(found.records[0]).value));
    }
    if (command != "PUT" && command != "DEL") return "ERROR expected PUT KEY VALUE, GET KEY or DEL KEY";
    const kw_op op = {
        .kind = command == "PUT" ? KW_OP_PUT : KW_OP_DELETE, .key = Slice(key), .value = Slice(line)};
    const Answer answer = asker_.Transact({}, {&op, 1});
    return answer.ok() ? "OK" : "ERROR " + std::string(answer.text());
  }

  ClientStream stream_;
  Asker asker_;
};

constexpr kw_config_field kFields[] = {KEYWAY_LISTEN_FIELDS(7000)};
constexpr const char* kProvides[] = {KW_API, nullptr};
constexpr const char* kNeeds[] = {KW_KERNEL, nullptr};
constexpr kw_descriptor kDescriptor =
    Describe<ClientThreads<Client>>({"@NAME@", "0.1.0", "Apache-2.0", "alpha"}, kProvides, kNeeds, kFields);

}  // namespace

KEYWAY_PLUGIN(PLUGIN_ID, kDescriptor)
