// SPDX-License-Identifier: Apache-2.0
//
// watch: prints changes until it is ended, or runs a command for each.
#include <sys/wait.h>
#include <unistd.h>

#include <cstdio>
#include <cstdlib>
#include <map>

#include "commands.h"
#include "keys/kv.h"
#include "cli/process.h"
#include "output/show.h"
#include "keys/txn_text.h"
#include "client/watcher.h"
#include "cli/etcd_names.h"
#include "prefix/closed_prefixes.h"

namespace keyway::ctl {
namespace {

struct WatchFlags {
  bool is_interactive = false, prefix = false, from_key = false, prev_kv = false, progress = false;
  int64_t revision = 0;

  void AddTo(Command* command) {
    command
        ->Add("interactive,i", &is_interactive,
              "Read the commands `watch KEY` and `progress` from standard input.")
        ->Add("prefix", &prefix, "Watch all keys that start with <key>.")
        ->Add("from-key", &from_key, "Watch <key> and all keys after it in byte order.")
        ->Add("rev", &revision, "Start with the events of this revision. 0 means the next revision.")
        ->Add("prev-kv", &prev_kv, "Print the previous key and value with each event.")
        ->Add("progress-notify", &progress,
              "Print the current revision periodically while there are no events.");
  }

  // `arguments` are a key and maybe the end of its range. Without them the environment names the key.
  std::string Make(Arguments arguments, etcdserverpb::WatchCreateRequest* out) const {
    const auto find = [](const char* name) {
      const char* const value = std::getenv(name);
      return value == nullptr || *value == '\0' ? nullptr : value;  // An empty one counts as none.
    };
    const char* const key = find("ETCDCTL_WATCH_KEY");
    const char* const end = find("ETCDCTL_WATCH_RANGE_END");
    if (key != nullptr && !arguments.empty()) {
      return "bad number of arguments (found conflicting environment key)";
    }
    if (key != nullptr) arguments.push_back(key);
    if (key != nullptr && end != nullptr) arguments.push_back(end);
    if (arguments.empty() || arguments.size() > 2) return "bad number of arguments";
    if (arguments.size() == 2 && prefix) return "`range_end` and `--prefix` are mutually exclusive";
    if (from_key && (prefix || arguments.size() == 2))
      return "`--from-key` cannot be combined with `range_end` or `--prefix`";
    out->set_key(arguments[0]);
    if (arguments.size() == 2) out->set_range_end(arguments[1]);
    SetRange(prefix, from_key, out->mutable_key(), out->mutable_range_end());
    if (out->key().empty()) out->set_key(std::string(1, '\0'));
    out->set_start_revision(revision);
    out->set_prev_kv(prev_kv);
    out->set_progress_notify(progress);
    return "";
  }
};

void PrintEvents(const etcdserverpb::WatchResponse& response, bool hex) {
  for (const auto& event : response.events()) {
    PrintLine(event.type() == mvccpb::Event::DELETE ? "DELETE" : "PUT");
    if (event.has_prev_kv()) PrintSimple(event.prev_kv(), hex);
    PrintSimple(event.kv(), hex);
  }
}

// Runs `words` for an event. An error text, if it cannot or fails.
std::string RunForEvent(const Arguments& words, const etcdserverpb::ResponseHeader& header,
                        const mvccpb::Event& event) {
  setenv("ETCD_WATCH_REVISION", std::to_string(header.revision()).c_str(), 1);
  setenv("ETCD_WATCH_EVENT_TYPE", event.type() == mvccpb::Event::DELETE ? "\"DELETE\"" : "\"PUT\"", 1);
  setenv("ETCD_WATCH_KEY", Quoted(event.kv().key()).c_str(), 1);
  setenv("ETCD_WATCH_VALUE", Quoted(event.kv().value()).c_str(), 1);
  pid_t child = 0;
  std::string error = Spawn(words, nullptr, &child);
  int status = 0;
  if (error.empty() && waitpid(child, &status, 0) == child && status != 0) {
    error = WIFEXITED(status) ? "exit status " + std::to_string(WEXITSTATUS(status))
                              : "signal " + std::to_string(WTERMSIG(status));
  }
  return error;
}

class WatchCommand {
 public:
  explicit WatchCommand(const Context& context) : context_(context), client_(context), watcher_(&client_) {}

  void Add(const etcdserverpb::WatchCreateRequest& create, const Arguments& command) {
    const int64_t id = watcher_.Add(create);
    commands_[id] = command;
    requests_[id] = create;
  }

  int Run(bool is_interactive) {
    if (is_interactive) client_.WakeAt(STDIN_FILENO);
    etcdserverpb::WatchResponse response;
    while (true) {
      int code = watcher_.Next(&response);
      if (code == kInterrupted) {
        code = ReadLines();
        if (code != kOk) return code;
        continue;
      }
      if (code != kOk) return client_.Report(code);
      code = Handle(response);
      if (code != kOk || std::ferror(stdout)) return code == kOk ? static_cast<int>(kError) : code;
      if (response.canceled() && !is_interactive) {
        return Fail(kInterrupted, "watch is canceled by the server");
      }
    }
  }

 private:
  int Handle(const etcdserverpb::WatchResponse& response) {
    if (response.canceled()) {
      const char* const compacted = "etcdserver: mvcc: required revision has been compacted";
      const bool is_compacted = response.compact_revision() != 0;
      std::fprintf(stderr, "watch was canceled (%s)\n",
                   is_compacted ? compacted : response.cancel_reason().c_str());
      const etcdserverpb::WatchCreateRequest& create = requests_[response.watch_id()];
      if (is_compacted && ShowsAdvice() && IsInsideClosedPrefix(&client_, create.key(), create.range_end()))
        Advise("The cause is not a compaction: " + client_.status().text);
    } else if (response.events().empty()) {
      PrintLine("progress notify: " + std::to_string(response.header().revision()));
    }
    const int code = Show(context_, response, [&] { PrintEvents(response, context_.flags.hex); });
    std::fflush(stdout);
    const Arguments& command = commands_[response.watch_id()];
    for (const auto& event : response.events()) {
      if (command.empty()) break;
      const std::string error = RunForEvent(command, response.header(), event);
      if (error.empty()) continue;
      std::fprintf(stderr, "command [%s] error (%s)\n", Quoted(Joined(command, " ")).c_str(), error.c_str());
      return kError;
    }
    return code;
  }

  int ReadLines() {
    char bytes[4096];
    const ssize_t count = read(STDIN_FILENO, bytes, sizeof bytes);
    if (count <= 0) return Fail(kInvalidInput, "error reading watch request line: EOF");
    input_.append(bytes, static_cast<size_t>(count));
    for (size_t end; (end = input_.find('\n')) != std::string::npos; input_.erase(0, end + 1)) {
      HandleLine(input_.substr(0, end));
    }
    return kOk;
  }

  void HandleLine(const std::string& line) {
    Arguments words;
    const bool is_readable = SplitWords(line, &words) && !words.empty();
    if (is_readable && words[0] == "progress") return watcher_.AskProgress();
    std::string why = "only support watch";
    if (is_readable && words[0] == "watch") {
      WatchFlags flags;
      Command command("watch");
      flags.AddTo(&command);
      Command* found = nullptr;
      Arguments arguments;
      etcdserverpb::WatchCreateRequest create;
      why = command.Parse({words.begin() + 1, words.end()}, &found, &arguments);
      const auto dash = arguments.begin() + static_cast<std::ptrdiff_t>(command.dash_at());
      if (why.empty()) why = flags.Make({arguments.begin(), dash}, &create);
      if (why.empty()) return Add(create, {dash, arguments.end()});
    }
    std::fprintf(stderr, "Invalid command %s (%s)\n", line.c_str(), why.c_str());
  }

  const Context& context_;
  Client client_;
  Watcher watcher_;
  std::map<int64_t, Arguments> commands_;  // What to run, by the number of the watch.
  std::map<int64_t, etcdserverpb::WatchCreateRequest> requests_;
  std::string input_;
};

}  // namespace

void AddWatchCommand(Command* root, const Context* context) {
  auto flags = std::make_shared<WatchFlags>();
  auto self = std::make_shared<Command*>();
  *self =
      root->Add("watch <key> [range_end] [-- command arguments...]",
                "Print changes to a key or a range of keys as they happen", [=](const Arguments& arguments) {
                  WatchCommand watch(*context);
                  if (flags->is_interactive) return watch.Run(true);
                  const auto dash = arguments.begin() + static_cast<std::ptrdiff_t>((*self)->dash_at());
                  etcdserverpb::WatchCreateRequest create;
                  const std::string why = flags->Make({arguments.begin(), dash}, &create);
                  if (!why.empty()) return Fail(kBadArguments, why);
                  watch.Add(create, {dash, arguments.end()});
                  return watch.Run(false);
                });
  (*self)->Explain(
      "A command after \"--\" runs once for each event, with ETCD_WATCH_KEY, ETCD_WATCH_VALUE, "
      "ETCD_WATCH_EVENT_TYPE\nand ETCD_WATCH_REVISION in its environment, and without standard input. Without <key>, "
      "the watch uses\nETCDCTL_WATCH_KEY and ETCDCTL_WATCH_RANGE_END.");
  flags->AddTo(*self);
}

}  // namespace keyway::ctl
