// SPDX-License-Identifier: Apache-2.0
#include "prefix/prefix_keys.h"

#include "absl/strings/str_cat.h"
#include "output/progress.h"
#include "output/quoting.h"
#include "rewind/key_pages.h"

namespace keyway::ctl {
namespace {

constexpr int64_t kChecksumPageKeysMax = 8192;

etcdserverpb::RangeRequest MakeReadableRange(const PrefixRules& rules, const std::string& prefix) {
  etcdserverpb::RangeRequest range = MakePrefixRange(prefix);
  if (const keywaypb::PrefixRule* const rule = FindEnclosingRule(rules, prefix)) {
    range.set_range_end(PrefixEnd(rule->prefix()) + '\0');
  }
  return range;
}

Fault ExplainChecksumFailure(int code, const Client& client, const std::string& prefix, int64_t revision) {
  const std::string start = "cannot read " + QuoteForTerminal(prefix);
  if (client.status().detail() == KW_DETAIL_COMPACTED) {
    return {code, absl::StrCat(start, ": revision ", revision,
                               " has been compacted. Run the command without --rev. The result is the same "
                               "if no key of the prefix has changed or expired since that revision")};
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

}  // namespace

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
                          int64_t* revision, PrefixChecksum* checksum) {
  const etcdserverpb::RangeRequest range = MakeReadableRange(rules, prefix);
  if (*revision == 0) {
    etcdserverpb::RangeRequest request = range;
    request.set_count_only(true);
    etcdserverpb::RangeResponse now;
    if (const int code = client->Call(kRange, request, &now); code != kOk) {
      return ExplainChecksumFailure(code, *client, prefix, 0);
    }
    *revision = now.header().revision();
  }
  KeyPages pages(client, prefix, *revision, /*keys_only=*/false, kChecksumPageKeysMax);
  pages.SetRangeEnd(range.range_end());
  Progress progress(ProgressUnit::kKeys);
  for (mvccpb::KeyValue pair;;) {
    if (const Fault fault = pages.ReadNext(&pair); fault.code != kOk) {
      return ExplainChecksumFailure(fault.code, *client, prefix, *revision);
    }
    if (!pair.key().starts_with(prefix)) return {};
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
