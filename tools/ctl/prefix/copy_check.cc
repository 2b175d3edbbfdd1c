// SPDX-License-Identifier: Apache-2.0
#include "prefix/copy_check.h"

#include <algorithm>
#include <format>
#include <string_view>
#include <utility>

#include "keyway/prefix_copy_origin.h"
#include "output/progress.h"
#include "output/quoting.h"
#include "prefix/prefix_keys.h"
#include "rewind/key_pages.h"

namespace keyway::ctl {
namespace {

constexpr int64_t kComparedPageKeysMax = 8192;

Fault ReadClusterHistory(Client* client, HistoryRecord* history) {
  etcdserverpb::StatusRequest request;
  request.set_withhistory(true);
  etcdserverpb::StatusResponse status;
  if (const int code = client->Call(kStatus, request, &status); code != kOk) return {code, client->error()};
  *history = DecodeHistory(status.history());
  return {};
}

class CopyCheck {
 public:
  CopyCheck(Client* source, const PrefixRules& rules, std::string prefix,
            const std::vector<std::string>& target_endpoints)
      : source_(source),
        target_(source->context(), target_endpoints),
        rules_(rules),
        prefix_(std::move(prefix)) {}

  Fault Run(CopyComparison* out) {
    HistoryRecord source_history;
    if (Fault fault = ReadClusterHistory(source_, &source_history); fault.code != kOk) return fault;
    if (const Fault fault = ReadClusterHistory(&target_, &history_); fault.code != kOk)
      return BlameTarget(fault);
    if (std::ranges::none_of(source_history,
                             [&](const Fork& fork) { return IsOfCopiedCluster(history_, fork.id); }))
      history_.clear();
    Pass now;
    if (Fault fault = Compare(0, &now); fault.code != kOk) return fault;
    *out = now.counts;
    if (now.has_unleased_key && !now.has_target_key)
      return {kError, "the target has no key under it. Check --target"};
    if (now.unexplained == 0) return {};
    if (Pass first; !history_.empty() && Compare(history_.front().start_revision, &first).code == kOk &&
                    first.unexplained == 0)
      return {};
    return {kError,
            std::format("the target lacks keys or has outdated ones, such as {} ({} in all). {}",
                        QuoteForTerminal(now.example), now.unexplained,
                        history_.empty()
                            ? "The target was not restored from this cluster with --prefix"
                            : "Nothing shows that the target got them after the prefix was last closed")};
  }

 private:
  struct Pass {
    CopyComparison counts;
    int64_t unexplained = 0;
    std::string example;
    bool has_unleased_key = false, has_target_key = false;
  };

  [[nodiscard]] Fault BlameTarget(const Fault& fault) const {
    if (IsClosedPrefixRefusal(target_.status()))
      return {kError, "the prefix is closed at --target too. Name the cluster that serves these keys now"};
    return {fault.code, "cannot read from the target: " + fault.text};
  }

  // Returns whether the target began with a closed prefix that contains `key`.
  [[nodiscard]] bool WasCopied(std::string_view key) const {
    for (const keywaypb::PrefixRule& rule : rules_.prefixes()) {
      if (!key.starts_with(rule.prefix())) continue;
      for (size_t slash = rule.prefix().size() - 1; slash != std::string_view::npos;
           slash = key.find('/', slash + 1)) {
        if (HasCopiedPrefix(history_, key.substr(0, slash + 1), rule.revision())) return true;
      }
    }
    return false;
  }

  // Returns whether a key that the source lacks came with the copy, so that the source has deleted it since. Leases also
  // expire in a closed prefix.
  [[nodiscard]] bool IsLeftOver(const mvccpb::KeyValue& copy) const {
    return !history_.empty() && copy.create_revision() <= history_.front().start_revision &&
           copy.lease() == 0 && !WasCopied(copy.key());
  }

  // Compares the source's keys with those of the target at `revision`, or with its newest ones for 0.
  Fault Compare(int64_t revision, Pass* pass) {
    KeyPages originals(source_, prefix_, 0, /*keys_only=*/false, kComparedPageKeysMax);
    originals.SetRangeEnd(MakeReadableRange(rules_, prefix_).range_end());
    KeyPages copies(&target_, prefix_, revision, /*keys_only=*/false, kComparedPageKeysMax);
    mvccpb::KeyValue original, copy;
    if (const Fault fault = copies.ReadNext(&copy); fault.code != kOk) return BlameTarget(fault);
    pass->has_target_key = !copy.key().empty();
    Progress progress(ProgressUnit::kKeys);
    for (uint64_t count = 1;; ++count) {
      if (Fault fault = originals.ReadNext(&original); fault.code != kOk) return fault;
      const bool is_end = !original.key().starts_with(prefix_);
      while (!copy.key().empty() && (is_end || copy.key() < original.key())) {
        if (IsLeftOver(copy) && pass->unexplained++ == 0) pass->example = copy.key();
        if (const Fault fault = copies.ReadNext(&copy); fault.code != kOk) return BlameTarget(fault);
      }
      if (is_end) return {};
      pass->has_unleased_key |= original.lease() == 0;
      const bool is_present = copy.key() == original.key();
      if (is_present && copy.value() == original.value()) {
        ++pass->counts.same;
      } else {
        ++(is_present ? pass->counts.changed : pass->counts.deleted);
        if (!WasCopied(original.key()) && pass->unexplained++ == 0) pass->example = original.key();
      }
      if (const Fault fault = is_present ? copies.ReadNext(&copy) : Fault(); fault.code != kOk)
        return BlameTarget(fault);
      progress.Report("comparing", count);
    }
  }

  Client* const source_;
  Client target_;
  const PrefixRules& rules_;
  const std::string prefix_;
  HistoryRecord history_;  // The target's, if that is a copy of the source's prefixes.
};

}  // namespace

Fault VerifyPrefixCopy(Client* source, const PrefixRules& rules, const std::string& prefix,
                       const std::vector<std::string>& target_endpoints, CopyComparison* out) {
  return CopyCheck(source, rules, prefix, target_endpoints).Run(out);
}

}  // namespace keyway::ctl
