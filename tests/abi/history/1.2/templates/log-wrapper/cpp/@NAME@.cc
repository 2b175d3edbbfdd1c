// SPDX-License-Identifier: Apache-2.0
//
// @NAME@: wraps any Raft log, and counts the entries that are appended to it.
#include "keyway/wrapper.hpp"

namespace {

// LogWrapper forwards every function that this class does not override.
class Counting : public keyway::LogWrapper {
 public:
  Counting(const kw_host* host, const keyway::ConfigReader&) : LogWrapper(host) {}

  int32_t Start(kw_error* error) override {
    entries_ = keyway::Counter(host(), "wrapper_log_entries_total", "Entries appended to the log.");
    return OpenInner(nullptr, error);
  }

  // A call that must not block may be refused with KW_UNAVAILABLE, and is then repeated with `may_block`.
  int32_t Append(const kw_log_entry* entries, size_t entry_count, const kw_hard_state* hard_state,
                 bool may_block, kw_completion* completion) override {
    const int32_t code = LogWrapper::Append(entries, entry_count, hard_state, may_block, completion);
    if (code == KW_OK || code == KW_PENDING) entries_.Add(entry_count);
    return code;
  }

 private:
  keyway::Counter entries_;
};

constexpr const char* kProvides[] = {KW_LOG_STORE, nullptr};
constexpr const char* kNeeds[] = {KW_INNER, KW_METRICS, nullptr};
constexpr kw_descriptor kDescriptor =
    keyway::DescribeWrapper<Counting>({"@NAME@", "0.1.0", "Apache-2.0", "alpha"}, kProvides, kNeeds);

}  // namespace

KEYWAY_PLUGIN(PLUGIN_ID, kDescriptor)
