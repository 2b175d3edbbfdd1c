// SPDX-License-Identifier: Apache-2.0
//
// api-redis: the keys of the cluster for clients of Redis, with a thread for each: it reads a command, asks the kernel,
// waits, and answers. So the commands of one client happen in their order.
#include "keyway/plugin.hpp"

#include <fnmatch.h>
#include <strings.h>

#include <deque>
#include <functional>
#include <map>

#include "keyway/ask.hpp"
#include "keyway/entry.hpp"
#include "keyway/watches.hpp"
#include "resp.h"

namespace api_redis {
namespace {

using keyway::Answer, keyway::RecordOf, keyway::Slice, keyway::View;

const std::string kChannel = "__keyspace@0__:";
constexpr size_t kSubscriptionsMax = 1000, kScansMax = 100, kOutputBytes = 64 << 10, kKeyBytes = 4096;

// The keys that a glob pattern fits, and a range that has all of them.
struct Pattern {
  explicit Pattern(std::string_view glob)
      : text(glob), begin(glob.substr(0, glob.find_first_of("*?[\\"))), end(keyway::EndOfPrefix(begin)) {
    if (begin.empty()) begin.push_back('\0');
  }
  bool Fits(std::string_view key) const { return fnmatch(text.c_str(), std::string(key).c_str(), 0) == 0; }
  std::string text, begin, end;
};

struct Client {
  struct Options {
    size_t command_bytes_max;
  };
  static Options ReadOptions(const keyway::ConfigReader& config) {
    return {static_cast<size_t>(config.Int("max_request_bytes")) + kKeyBytes};
  }
  Client(const kw_host* host, const Options& given, kw_connection* peer)
      : options(given), stream(peer->socket), asker(host, peer->caller), watches(host, peer->caller) {}
  void Run();
  void End() { asker.Cancel(); }

  const Options options;
  keyway::ClientStream stream;
  Writer answer{&stream.output()};
  keyway::Asker asker;
  keyway::Watches watches;
  std::deque<Pattern> subscriptions;     // In place: each is the ctx of its watch.
  std::map<int64_t, std::string> scans;  // By cursor: the key to go on with.
  int64_t last_cursor = 0;
};

// Names of commands and options may be written in any case.
bool Is(std::string_view text, std::string_view name) {
  return text.size() == name.size() && strncasecmp(text.data(), name.data(), name.size()) == 0;
}

// Whether the kernel has refused; then the client is told why.
bool Refused(Client& client, const Answer& reply) {
  if (!reply.ok()) client.answer.Error(reply.text());
  return !reply.ok();
}

// ---- commands. arguments[0] is the name ----------------------------------------------------------

// Of a range over one key. All zero if there is none.
kw_record Only(const kw_op_result& result) {
  return result.record_count == 0 ? kw_record{} : RecordOf(result.records[0]);
}
void TellValue(Client& client, const kw_op_result& result) {
  result.record_count == 0 ? client.answer.Null() : client.answer.Text(View(Only(result).value));
}
void Get(Client& client, const Arguments& arguments) {
  const Answer reply = client.asker.Range({.key = Slice(arguments[1])});
  if (!Refused(client, reply)) TellValue(client, reply->results[0]);
}

// One operation on each key, all at one moment.
Answer Each(Client& client, const Arguments& arguments, uint32_t kind) {
  std::vector<kw_range> ranges(arguments.size() - 1);
  std::vector<kw_op> ops(ranges.size());
  for (size_t i = 0; i < ops.size(); ++i) {
    ranges[i].key = Slice(arguments[i + 1]);
    ops[i] = {.kind = kind, .key = ranges[i].key, .range = &ranges[i]};
  }
  return client.asker.Transact({}, ops);
}
void GetEach(Client& client, const Arguments& arguments) {
  const Answer reply = Each(client, arguments, KW_OP_RANGE);
  if (Refused(client, reply)) return;
  client.answer.Array(reply->result_count);
  for (size_t i = 0; i < reply->result_count; ++i) TellValue(client, reply->results[i]);
}
template <uint32_t kKind>
void Count(Client& client, const Arguments& arguments) {
  const Answer reply = Each(client, arguments, kKind);
  if (Refused(client, reply)) return;
  int64_t count = 0;
  for (size_t i = 0; i < reply->result_count; ++i) count += reply->results[i].count;
  client.answer.Number(count);
}

// SET key value [EX seconds] [NX | XX]
void Set(Client& client, const Arguments& arguments) {
  const kw_slice key = Slice(arguments[1]);
  kw_cmp is_there = {.key = key, .target = KW_CMP_VERSION};  // Compared with 0.
  size_t compares = 0;
  kw_lease_request lease = {};
  for (size_t i = 3; i < arguments.size(); ++i) {
    if (Is(arguments[i], "NX") || Is(arguments[i], "XX")) {
      compares = 1;
      is_there.relation = Is(arguments[i], "NX") ? KW_CMP_EQUAL : KW_CMP_GREATER;
    } else if (!Is(arguments[i], "EX") || ++i == arguments.size() ||
               !ParseNumber(arguments[i], &lease.ttl_s) || lease.ttl_s <= 0) {
      return client.answer.Error("syntax error: SET key value [EX seconds] [NX | XX]");
    }
  }
  if (lease.ttl_s != 0) {
    const Answer granted = client.asker.Ask(KW_REQ_LEASE_GRANT, &lease);
    if (Refused(client, granted)) return;
    lease.id = granted->lease->id;
  }
  const kw_op put = {.kind = KW_OP_PUT, .key = key, .value = Slice(arguments[2]), .lease = lease.id};
  const Answer reply = client.asker.Transact({&is_there, compares}, {&put, 1});
  if (Refused(client, reply)) return;  // It may have happened all the same: the lease ends by itself.
  if (reply->succeeded == 0 && lease.id != 0) client.asker.Ask(KW_REQ_LEASE_REVOKE, &lease);
  reply->succeeded != 0 ? client.answer.Ok() : client.answer.Null();
}

void Increment(Client& client, const Arguments& arguments) {
  const kw_slice key = Slice(arguments[1]);
  for (;;) {  // Until nobody else has changed it meanwhile.
    const Answer before = client.asker.Range({.key = key});
    if (Refused(client, before)) return;
    const kw_record record = Only(before->results[0]);
    int64_t number = 0;
    if ((record.version != 0 && !ParseNumber(View(record.value), &number)) || number == INT64_MAX) {
      return client.answer.Error("value is not an integer or out of range");
    }
    const std::string text = std::to_string(++number);
    const kw_cmp is_same = {.key = key, .number = record.mod_revision, .target = KW_CMP_MOD};
    const uint32_t flags = record.version == 0 ? 0 : KW_PUT_IGNORE_LEASE;  // It keeps its time to live.
    const kw_op put = {.kind = KW_OP_PUT, .flags = flags, .key = key, .value = Slice(text)};
    const Answer reply = client.asker.Transact({&is_same, 1}, {&put, 1});
    if (Refused(client, reply)) return;
    if (reply->succeeded != 0) return client.answer.Number(number);
  }
}

// Seconds; -1: for ever; -2: there is no such key.
void TimeToLive(Client& client, const Arguments& arguments) {
  const Answer reply = client.asker.Range({.key = Slice(arguments[1])});
  if (Refused(client, reply)) return;
  const kw_record record = Only(reply->results[0]);
  if (record.lease == 0) return client.answer.Number(record.version == 0 ? -2 : -1);
  kw_lease_request lease = {.id = record.lease};
  const Answer left = client.asker.Ask(KW_REQ_LEASE_TIME_TO_LIVE, &lease);
  if (!Refused(client, left)) client.answer.Number(left->lease->ttl_s < 0 ? -2 : left->lease->ttl_s);
}

// The keys of a pattern from `begin` on; `limit` is looked at.
Answer List(Client& client, const Pattern& pattern, const std::string& begin, int64_t limit) {
  kw_range range = {.key = Slice(begin), .end = Slice(pattern.end), .limit = limit};
  range.flags = KW_RANGE_KEYS_ONLY | KW_RANGE_NO_COUNT;
  return client.asker.Range(range);
}
void TellKeys(Client& client, const kw_op_result& found, const Pattern& pattern) {
  Arguments keys;
  for (size_t i = 0; i < found.record_count; ++i) {
    const std::string_view key = View(RecordOf(found.records[i]).key);
    if (pattern.Fits(key)) keys.push_back(key);
  }
  client.answer.Array(keys.size());
  for (const std::string_view key : keys) client.answer.Text(key);
}
void Keys(Client& client, const Arguments& arguments) {
  const Pattern pattern(arguments[1]);
  const Answer reply = List(client, pattern, pattern.begin, 0);
  if (!Refused(client, reply)) TellKeys(client, reply->results[0], pattern);
}
// SCAN cursor [MATCH pattern] [COUNT count]. A cursor is of its connection.
void Scan(Client& client, const Arguments& arguments) {
  int64_t cursor = 0, count = 10;
  std::string_view glob = "*";
  bool is_sound = ParseNumber(arguments[1], &cursor) && arguments.size() % 2 == 0;
  for (size_t i = 2; i + 1 < arguments.size(); i += 2) {
    const bool is_match = Is(arguments[i], "MATCH");
    if (is_match) glob = arguments[i + 1];
    is_sound = is_sound && (is_match || (Is(arguments[i], "COUNT") && ParseNumber(arguments[i + 1], &count)));
  }
  const auto known = client.scans.find(cursor);
  if (!is_sound || count <= 0 || (cursor != 0 && known == client.scans.end())) {
    return client.answer.Error("syntax error, or unknown cursor for this connection");
  }
  const Pattern pattern(glob);
  const Answer reply = List(client, pattern, cursor == 0 ? pattern.begin : known->second, count);
  if (Refused(client, reply)) return;
  const kw_op_result& found = reply->results[0];
  const bool has_more = (found.flags & KW_RESULT_MORE) != 0;
  if (has_more) {
    const std::string last(View(RecordOf(found.records[found.record_count - 1]).key));
    client.scans[++client.last_cursor] = last + '\0';
    if (client.scans.size() > kScansMax) client.scans.erase(client.scans.begin());
  }
  client.answer.Array(2);
  client.answer.Text(std::to_string(has_more ? client.last_cursor : 0));
  TellKeys(client, found, pattern);
}

// PSUBSCRIBE __keyspace@0__:pattern ...: changes of keys, as long as the connection lasts.
void Subscribe(Client& client, const Arguments& arguments) {
  for (size_t i = 1; i < arguments.size(); ++i) {
    if (!arguments[i].starts_with(kChannel) || client.subscriptions.size() == kSubscriptionsMax) {
      return client.answer.Error("expected __keyspace@0__:KEY channels, at most 1000 per connection");
    }
    Pattern& pattern = client.subscriptions.emplace_back(arguments[i].substr(kChannel.size()));
    if (!client.watches.Open(Slice(pattern.begin), Slice(pattern.end), &pattern)) {
      client.subscriptions.pop_back();
      return client.answer.Error("the server has no file descriptor left");
    }
    client.answer.Push(3);
    client.answer.Texts({"psubscribe", arguments[i]});
    client.answer.Number(static_cast<int64_t>(i));
  }
}
void TellChange(Client& client, void* subscription, const kw_event& event) {
  const Pattern& pattern = *static_cast<const Pattern*>(subscription);
  const std::string_view key = View(RecordOf(event.record).key);
  if (!pattern.Fits(key)) return;
  client.answer.Push(4);
  client.answer.Texts({"pmessage", kChannel + pattern.text, kChannel + std::string(key)});
  client.answer.Text(event.kind == KW_EVENT_PUT ? "set" : "del");
  client.stream.Flush();
}

void Ping(Client& client, const Arguments& arguments) {
  arguments.size() == 1 ? client.answer.Line('+', "PONG") : client.answer.Text(arguments[1]);
}
// HELLO [version]: what the connection speaks from now on.
void Hello(Client& client, const Arguments& arguments) {
  if (arguments.size() > 1 && arguments[1] != "2" && arguments[1] != "3") {
    return client.answer.Line('-', "NOPROTO unsupported protocol version");
  }
  if (arguments.size() > 1) client.answer.version = arguments[1] == "3" ? 3 : 2;
  client.answer.Map(2);
  client.answer.Texts({"server", "keyway", "proto"});
  client.answer.Number(client.answer.version);
}

struct Command {
  std::string_view name;
  size_t arguments_min, arguments_max;  // With the name.
  void (*run)(Client& client, const Arguments& arguments);
};
constexpr Command kCommands[] = {
    {"GET", 2, 2, Get},
    {"SET", 3, 6, Set},
    {"MGET", 2, SIZE_MAX, GetEach},
    {"DEL", 2, SIZE_MAX, Count<KW_OP_DELETE>},
    {"EXISTS", 2, SIZE_MAX, Count<KW_OP_RANGE>},
    {"INCR", 2, 2, Increment},
    {"TTL", 2, 2, TimeToLive},
    {"KEYS", 2, 2, Keys},
    {"SCAN", 2, 6, Scan},
    {"PSUBSCRIBE", 2, SIZE_MAX, Subscribe},
    {"PING", 1, 2, Ping},
    {"HELLO", 1, 2, Hello},
};

void RunCommand(Client& client, const Arguments& arguments) {
  for (const Command& command : kCommands) {
    if (!Is(arguments[0], command.name)) continue;
    const bool fits = arguments.size() >= command.arguments_min && arguments.size() <= command.arguments_max;
    return fits ? command.run(client, arguments) : client.answer.Error("wrong number of arguments");
  }
  client.answer.Error("unknown command");
}

void Client::Run() {
  Arguments arguments;
  size_t bytes = 0;
  for (Parsed parsed;;) {
    while ((parsed = ParseCommand(stream.input(), options.command_bytes_max, &arguments, &bytes)) ==
           Parsed::kWhole) {
      if (!arguments.empty()) RunCommand(*this, arguments);
      stream.Take(bytes);
      if (stream.output().size() > kOutputBytes && !stream.Flush()) return;
    }
    const bool is_malformed = parsed == Parsed::kMalformed, is_deaf = watches.open() < subscriptions.size();
    if (is_malformed) answer.Error("Protocol error, or a command that is too long");
    if (is_deaf) answer.Error("a subscription has ended: permission denied, or the client fell behind");
    if (!stream.Flush() || is_malformed || is_deaf) return;
    pollfd ready[] = {{stream.socket(), POLLIN, 0}, {watches.event(), POLLIN, 0}};
    ::poll(ready, 2, -1);
    if (ready[1].revents != 0) watches.Take(std::bind_front(TellChange, std::ref(*this)));
    if (ready[0].revents != 0 && !stream.Receive()) return;
  }
}

// ---- the plugin ----------------------------------------------------------------------------------

constexpr kw_config_field kFields[] = {
    KEYWAY_LISTEN_FIELDS(6379),
    KW_PORT_TLS_FIELD,
    {"max_request_bytes", "bytes(1KiB..512MiB)", nullptr, "Maximum size of a command."},
};
constexpr const char* kProvides[] = {KW_API, nullptr};
constexpr const char* kNeeds[] = {KW_KERNEL, KW_IDENTITY, KW_CLOCK, KW_CONNECTIONS, KW_LOG, nullptr};
constexpr kw_descriptor kDescriptor = keyway::Describe<keyway::ClientThreads<Client>>(
    {"org.example.api-redis", "0.1.0", "Apache-2.0", "beta"}, kProvides, kNeeds, kFields);

}  // namespace
}  // namespace api_redis

KEYWAY_PLUGIN(org_example_api_redis, api_redis::kDescriptor)
