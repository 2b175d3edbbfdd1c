// SPDX-License-Identifier: Apache-2.0
#include "prefix/prefix_keys.h"

#include <map>

#include "absl/strings/str_cat.h"
#include "output/progress.h"
#include "output/quoting.h"
#include "rewind/key_pages.h"

namespace keyway::ctl {
namespace {

constexpr int64_t kChecksumPageKeysMax = 8192;

Fault ExplainChecksumFailure(int code, const Client& client, const std::string& prefix, int64_t revision) {
  const std::string start = "cannot read " + QuoteForTerminal(prefix);
  if (client.status().detail() == KW_DETAIL_COMPACTED) {
    return {code, absl::StrCat(
                      start, ": revision ", revision,
                      " has been compacted, and the prefix was not closed then, so a copy of that revision "
                      "cannot be checked. Close the prefix or stop its writers, and save another backup")};
  }
  if (client.status().detail() == KW_DETAIL_FUTURE_REVISION) {
    return {code, absl::StrCat(start, ": the cluster has not reached revision ", revision,
                               ". Check --rev and --endpoints")};
  }
  if (IsClosedPrefixRefusal(client.status())) {
    return {code, start + ": it is closed, and the checksum of a closed prefix needs the role root"};
  }
  return {code, start + ": " + client.ErrorWithSilentMembers()};
}

// Reads the current keys of a prefix beside those of an earlier revision, and counts the differences.
class ChangeCounter {
 public:
  ChangeCounter(Client* client, const std::string& prefix, const std::string& range_end, int64_t* count)
      : client_(client),
        prefix_(prefix),
        pages_(client, prefix, 0, /*keys_only=*/true, kChecksumPageKeysMax),
        count_(count) {
    pages_.SetRangeEnd(range_end);
  }

  // Takes the earlier keys in ascending order, and then an empty one.
  Fault CompareWith(const mvccpb::KeyValue& earlier) {
    while (true) {
      if (current_.key().empty()) {
        if (Fault fault = pages_.ReadNext(&current_); fault.code != kOk) return fault;
      }
      if (!current_.key().starts_with(prefix_) ||
          (!earlier.key().empty() && current_.key() > earlier.key())) {
        return earlier.key().empty() ? Fault() : CountDeletion(earlier.lease());
      }
      const bool is_same_key = current_.key() == earlier.key();
      if (!is_same_key || current_.mod_revision() != earlier.mod_revision()) ++*count_;
      current_.Clear();
      if (is_same_key) return {};
    }
  }

 private:
  // A client has deleted the key, unless its lease has ended.
  Fault CountDeletion(int64_t lease) {
    const auto [known, is_new] = has_lease_ended_.try_emplace(lease, false);
    if (is_new && lease != 0) {
      etcdserverpb::LeaseTimeToLiveRequest request;
      request.set_id(lease);
      etcdserverpb::LeaseTimeToLiveResponse response;
      if (const int code = client_->Call(kLeaseTimeToLive, request, &response); code != kOk)
        return {code, client_->error()};
      known->second = response.ttl() < 0;
    }
    if (!known->second) ++*count_;
    return {};
  }

  Client* const client_;
  const std::string prefix_;
  KeyPages pages_;
  int64_t* const count_;
  std::map<int64_t, bool> has_lease_ended_;
  mvccpb::KeyValue current_;  // It has been read, but not compared.
};

}  // namespace

etcdserverpb::RangeRequest MakeReadableRange(const PrefixRules& rules, const std::string& prefix) {
  etcdserverpb::RangeRequest range = MakePrefixRange(prefix);
  if (const keywaypb::PrefixRule* const rule = FindEnclosingRule(rules, prefix)) {
    range.set_range_end(PrefixEnd(rule->prefix()) + '\0');
  }
  return range;
}

std::optional<int64_t> CountPrefixKeys(Client* client, const PrefixRules& rules, const std::string& prefix) {
  etcdserverpb::RangeRequest request = MakeReadableRange(rules, prefix);
  request.set_count_only(true);
  etcdserverpb::RangeResponse all;
  if (client->Call(kRange, request, &all) != kOk) return std::nullopt;
  if (FindEnclosingRule(rules, prefix) == nullptr) return all.count();
  request.set_key(PrefixEnd(prefix));
  request.set_revision(all.header().revision());
  etcdserverpb::RangeResponse others;
  if (client->Call(kRange, request, &others) != kOk) return std::nullopt;
  return all.count() - others.count();
}

Fault AddPrefixToChecksum(Client* client, const PrefixRules& rules, const std::string& prefix,
                          int64_t* revision, PrefixChecksum* checksum, int64_t* changed_count) {
  etcdserverpb::RangeRequest range = MakeReadableRange(rules, prefix);
  range.set_count_only(true);
  etcdserverpb::RangeResponse now;
  if (const int code = client->Call(kRange, range, &now); code != kOk) {
    return ExplainChecksumFailure(code, *client, prefix, 0);
  }
  if (*revision == 0) *revision = now.header().revision();
  KeyPages pages(client, prefix, *revision, /*keys_only=*/false, kChecksumPageKeysMax);
  pages.SetRangeEnd(range.range_end());
  std::optional<ChangeCounter> changes;
  if (*revision != now.header().revision()) changes.emplace(client, prefix, range.range_end(), changed_count);
  Progress progress(ProgressUnit::kKeys);
  for (mvccpb::KeyValue pair;;) {
    Fault fault = pages.ReadNext(&pair);
    if (!pair.key().starts_with(prefix)) pair.Clear();
    if (fault.code == kOk && changes.has_value()) fault = changes->CompareWith(pair);
    if (fault.code != kOk) return ExplainChecksumFailure(fault.code, *client, prefix, *revision);
    if (pair.key().empty()) return {};
    checksum->Add({.key = pair.key(),
                   .value = pair.value(),
                   .create_revision = pair.create_revision(),
                   .mod_revision = pair.mod_revision(),
                   .version = pair.version(),
                   .lease = pair.lease()});
    progress.Report("reading", checksum->count());
  }
}

}  // namespace keyway::ctl
