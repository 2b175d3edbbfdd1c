// SPDX-License-Identifier: Apache-2.0
//
// usage: which keys take the room, and which are written most.
#include <algorithm>
#include <map>
#include <set>
#include <tuple>

#include "client/own_calls.h"
#include "commands.h"
#include "keys/kv.h"
#include "keyway/base64.hpp"
#include "output/quoting.h"
#include "output/show.h"
#include "client/watcher.h"
#include "prefix/closed_prefixes.h"

namespace keyway::ctl {
namespace {

struct UsageFlags {
  bool by_prefix = false;
  std::string prefix, separator = "/";
  int64_t depth = 2, rows = 20;
  std::chrono::nanoseconds sample = std::chrono::seconds(5);
};

// Keeps the largest of the keys that it is given, in descending order of size.
class LargestKeys {
 public:
  static constexpr size_t kCountMax = 10;
  struct Entry {
    std::string key;
    int64_t bytes = 0, version = 0;
  };

  void Add(const std::string& key, int64_t bytes, int64_t version) {
    const auto place = std::ranges::find_if(entries_, [&](const Entry& other) {
      return std::tie(other.bytes, key) < std::tie(bytes, other.key);
    });
    if (place == entries_.end() && entries_.size() == kCountMax) return;
    entries_.insert(place, {key, bytes, version});
    if (entries_.size() > kCountMax) entries_.pop_back();
  }
  [[nodiscard]] const std::vector<Entry>& entries() const { return entries_; }

 private:
  std::vector<Entry> entries_;
};

struct Usage {
  int64_t keys = 0, bytes = 0, versions = 0, writes = 0, history_bytes = 0;
  std::set<int64_t> leases;
  LargestKeys largest;
};

// The key up to its `depth`-th separator; one at the very beginning does not count.
std::string GroupOf(const std::string& key, const UsageFlags& flags) {
  if (!flags.by_prefix) return "(all)";
  size_t end = key.rfind(flags.separator, 0) == 0 ? flags.separator.size() : 0;
  for (int64_t i = 0; i < flags.depth; ++i) {
    const size_t next = key.find(flags.separator, end);
    if (next == std::string::npos) break;
    end = next + flags.separator.size();
  }
  return key.substr(0, end);
}

using Groups = std::map<std::string, Usage>;

// `maybe_closed` is the closed prefix that holds these keys. It refuses only the reads that lie inside it.
int CountKeys(Client* client, const UsageFlags& flags, const keywaypb::PrefixRule* maybe_closed, Groups* groups) {
  groups->clear();  // An earlier attempt may have counted a part.
  etcdserverpb::RangeRequest request;
  request.set_key(flags.prefix);
  SetRange(true, false, request.mutable_key(), request.mutable_range_end());
  if (maybe_closed != nullptr) request.set_range_end(PrefixEnd(maybe_closed->prefix()) + '\0');
  // In pieces: neither side holds all of it.
  const auto rpc = client->Start(kRangeStream);
  rpc->Send(request, true);
  etcdserverpb::RangeStreamResponse piece;
  while (rpc->Receive(&piece)) {
    for (const auto& pair : piece.range_response().kvs()) {
      if (!pair.key().starts_with(flags.prefix)) return kOk;
      Usage& usage = (*groups)[GroupOf(pair.key(), flags)];
      ++usage.keys;
      const auto bytes = static_cast<int64_t>(pair.key().size() + pair.value().size());
      usage.bytes += bytes;
      usage.largest.Add(pair.key(), bytes, pair.version());
      usage.versions += pair.version();
      if (pair.lease() != 0) usage.leases.insert(pair.lease());
    }
  }
  return client->Keep(rpc->status());
}

// Adds the old versions of each group, also of those whose keys are all deleted. etcd cannot tell them, so this
// adds nothing there.
int CountHistory(Client* client, const UsageFlags& flags, Groups* groups) {
  constexpr uint32_t kEntriesPerPage = 1000;
  keywaypb::ListKeysRequest request;
  request.set_history(true);
  request.set_separator(flags.separator);
  request.set_limit(kEntriesPerPage);
  for (std::vector<std::string> prefixes = {flags.prefix}; !prefixes.empty();) {
    request.set_prefix(prefixes.back());
    prefixes.pop_back();
    do {
      keywaypb::KeysResponse page;
      if (const int code = client->Call(kListKeys, request, &page); code != kOk) {
        const int status = client->status().code;
        return status == KW_UNIMPLEMENTED || status == KW_INVALID_ARGUMENT ? kOk : code;
      }
      for (const keywaypb::KeyEntry& entry : page.entries()) {
        const std::string group = GroupOf(entry.key(), flags);
        if (entry.is_prefix() && group != GroupOf(entry.key() + "x" + flags.separator, flags)) {
          prefixes.push_back(entry.key());
        } else {
          (*groups)[group].history_bytes += entry.history_size();
        }
      }
      request.set_start(page.next());
    } while (!request.start().empty());
  }
  return kOk;
}

// Watches for a while.
int CountWrites(Client* client, const UsageFlags& flags, Groups* groups) {
  if (flags.sample.count() <= 0) return kOk;
  if (const int code = client->Connect(); code != kOk) return code;
  etcdserverpb::WatchRequest request;
  auto* const create = request.mutable_create_request();
  create->set_key(flags.prefix);
  SetRange(true, false, create->mutable_key(), create->mutable_range_end());
  const auto rpc = client->Start(kWatch);
  rpc->Send(request, false);
  const Deadline end = std::chrono::steady_clock::now() + flags.sample;
  etcdserverpb::WatchResponse response;
  while (rpc->Receive(&response, end)) {
    for (const auto& event : response.events()) ++(*groups)[GroupOf(event.kv().key(), flags)].writes;
  }
  return client->Keep(rpc->status());
}

void TellHistory(Client* client, const Groups& groups) {
  etcdserverpb::StatusResponse status;
  if (client->Call(kStatus, {}, &status) != kOk) return;  // Who may read keys may not always ask this.
  int64_t now = 0;
  for (const auto& [prefix, usage] : groups) now += usage.bytes;
  const auto size = [](int64_t bytes) {
    return ByteSize(static_cast<uint64_t>(std::max<int64_t>(bytes, 0)));
  };
  PrintLine("The store uses " + size(status.dbsize()) + " of its " + size(status.dbsizequota()) +
            " quota: " + size(now) + " for these keys, " + size(status.dbsizeinuse() - now) +
            " for earlier versions, other keys and overhead, and " +
            size(status.dbsize() - status.dbsizeinuse()) +
            " of free pages.\n`keywayctl compaction REVISION` discards earlier versions. `keywayctl defrag` "
            "then returns free pages to the file system.");
}

Json FormatLargestKeysJson(const LargestKeys& largest) {
  Json json = Json::array();
  for (const LargestKeys::Entry& entry : largest.entries()) {
    json.push_back({{"key", EncodeBase64(entry.key)},
                    {"key_text", QuoteForTerminal(entry.key)},
                    {"bytes", entry.bytes},
                    {"version", entry.version}});
  }
  return json;
}

// It covers all groups, including those that --rows has cut off.
void PrintLargestKeys(const Flags& flags, const Groups& groups) {
  LargestKeys largest;
  for (const auto& [prefix, usage] : groups) {
    for (const LargestKeys::Entry& entry : usage.largest.entries()) largest.Add(entry.key, entry.bytes, entry.version);
  }
  if (largest.entries().empty()) return;
  Table table({"LARGEST KEYS", "BYTES", "VERSIONS"});
  for (const LargestKeys::Entry& entry : largest.entries()) {
    table.Add({flags.hex ? HexBytes(entry.key) : QuoteForTerminal(entry.key), std::to_string(entry.bytes),
               std::to_string(entry.version)});
  }
  Print(table.ToString());
}

int RunUsage(const Context& context, const UsageFlags& flags) {
  Client client(context);
  Groups groups;
  RetryPolicy policy = RetryPolicy::Repeatable();
  const PrefixRules rules =
      flags.prefix.find('/') == std::string::npos ? PrefixRules() : ReadPrefixRules(&client, /*is_serializable=*/true);
  const keywaypb::PrefixRule* const maybe_closed = FindEnclosingRule(rules, flags.prefix);
  int code = client.Retry(&policy, [&] { return CountKeys(&client, flags, maybe_closed, &groups); });
  if (code == kOk) code = CountHistory(&client, flags, &groups);
  if (code == kOk && maybe_closed == nullptr) code = CountWrites(&client, flags, &groups);
  if (code != kOk) return client.Report(code);
  std::vector<std::pair<std::string, Usage>> rows(groups.begin(), groups.end());
  std::stable_sort(rows.begin(), rows.end(), [](const auto& a, const auto& b) {
    return a.second.bytes + a.second.history_bytes > b.second.bytes + b.second.history_bytes;
  });
  if (flags.rows > 0) rows.resize(std::min(rows.size(), static_cast<size_t>(flags.rows)));
  const double seconds = std::chrono::duration<double>(flags.sample).count();
  Json json = Json::array();
  Table table({"PREFIX", "KEYS", "BYTES", "VERSIONS", "LEASES", "WRITES/S", "HISTORY"});
  for (const auto& [prefix, usage] : rows) {
    char rate[32];
    std::snprintf(rate, sizeof rate, "%.1f", seconds > 0 ? static_cast<double>(usage.writes) / seconds : 0.0);
    json.push_back({{"prefix", prefix},
                    {"keys", usage.keys},
                    {"bytes", usage.bytes},
                    {"versions", usage.versions},
                    {"leases", usage.leases.size()},
                    {"writes_per_second", std::strtod(rate, nullptr)},
                    {"history_bytes", usage.history_bytes},
                    {"largest_keys", FormatLargestKeysJson(usage.largest)}});
    const std::string shown = context.flags.hex ? HexBytes(prefix) : QuoteForTerminal(prefix);
    table.Add({prefix.empty() ? "(none)" : shown, std::to_string(usage.keys),
               std::to_string(usage.bytes), std::to_string(usage.versions),
               std::to_string(usage.leases.size()), rate, std::to_string(usage.history_bytes)});
  }
  if (context.flags.is_json()) {
    PrintJson(json);
  } else {
    Print(context.flags.wants_table(true) ? table.ToString() : table.ToLines());
    if (context.flags.wants_table(true)) PrintLargestKeys(context.flags, groups);
    if (context.flags.wants_table(true)) TellHistory(&client, groups);
  }
  return kOk;
}

}  // namespace

void AddUsageCommand(Command* root, const Context* context) {
  auto flags = std::make_shared<UsageFlags>();
  Command* const usage = root->Add("usage", "Show which keys use the most space and get the most writes",
                                   [=](const Arguments&) { return RunUsage(*context, *flags); });
  usage->Add("by-prefix", &flags->by_prefix, "Print one row for each prefix, largest first.")
      ->Add("prefix", &flags->prefix, "Count only keys with this prefix.")
      ->Add("depth", &flags->depth, "Number of key segments that form a prefix.")
      ->Add("separator", &flags->separator, "Separator between key segments.")
      ->Add("rows", &flags->rows, "Print at most this many rows. 0 prints all.")
      ->Add("sample", &flags->sample, "Time to watch for writes. 0 skips the write rate.");
  usage->Explain(
      "BYTES counts the latest version of each key. VERSIONS counts the writes since each key was "
      "created.\nHISTORY estimates the bytes of older versions, which a compaction removes. Rows are sorted by\nthe sum of BYTES and HISTORY."
      "\nA second table lists the ten largest keys. With -w json, each row has its own ten in largest_keys.");
}

}  // namespace keyway::ctl
