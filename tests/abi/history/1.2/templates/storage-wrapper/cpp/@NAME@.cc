// SPDX-License-Identifier: Apache-2.0
//
// @NAME@: wraps any storage engine, and counts the operations that are written to it.
#include "keyway/wrapper.hpp"

namespace {

// StoreWrapper forwards every function that this class does not override.
class Counting : public keyway::StoreWrapper {
 public:
  Counting(const kw_host* host, const keyway::ConfigReader&) : StoreWrapper(host) {}

  int32_t Start(kw_error* error) override {
    operations_ =
        keyway::Counter(host(), "wrapper_store_operations_total", "Operations written to the store.");
    return OpenInner(nullptr, error);
  }

  int32_t Write(const kw_kv_op* ops, size_t op_count, kw_error* error) override {
    operations_.Add(op_count);
    return StoreWrapper::Write(ops, op_count, error);
  }

 private:
  keyway::Counter operations_;
};

constexpr const char* kProvides[] = {KW_KV_STORE, nullptr};
constexpr const char* kNeeds[] = {KW_INNER, KW_METRICS, nullptr};
constexpr kw_descriptor kDescriptor =
    keyway::DescribeWrapper<Counting>({"@NAME@", "0.1.0", "Apache-2.0", "alpha"}, kProvides, kNeeds);

}  // namespace

KEYWAY_PLUGIN(PLUGIN_ID, kDescriptor)
