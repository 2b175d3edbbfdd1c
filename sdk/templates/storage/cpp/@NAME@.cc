// SPDX-License-Identifier: Apache-2.0
//
// @NAME@: a storage engine that keeps all keys in memory, and a journal of the written batches on disk.
//
// A table is a tree of immutable nodes. A write copies the path to its key, and a view keeps the root that
// existed when it was opened. To wrap another store, replace Tables and the functions that use it.
// keyway/store_plugin.hpp lists the methods, and keyway/kv_store.h defines their contract. keyway/store_adapter.hpp has
// range deletion and sync for a library that lacks them.
//
// The data must fit in memory, and the member's memory limit does not bound it. The engine cannot open the directory of
// another engine, so move existing data with a backup or by replacing members.
#include <array>
#include <cstring>
#include <memory>
#include <mutex>
#include <random>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "keyway/entry.hpp"
#include "keyway/journal.hpp"
#include "keyway/store_plugin.hpp"

namespace {

using namespace keyway;

struct Pair {
  std::string key, value;
  uint64_t priority;  // Random. A parent never has a lower priority than its child, which balances the tree.
};
struct Node;
using Tree = std::shared_ptr<const Node>;  // Null means empty.
struct Node {
  std::shared_ptr<const Pair> pair;
  Tree left, right;
  uint64_t bytes;  // Journal space that the pairs in this subtree need.
};
using Tables = std::array<Tree, KW_KV_TABLE_COUNT>;

uint64_t BytesOf(const Tree& tree) { return tree == nullptr ? 0 : tree->bytes; }

Tree MakeNode(const std::shared_ptr<const Pair>& pair, const Tree& left, const Tree& right) {
  const uint64_t bytes = 24 + pair->key.size() + pair->value.size() + BytesOf(left) + BytesOf(right);
  return std::make_shared<const Node>(Node{pair, left, right, bytes});
}

// Splits the tree into the keys below `key` and the rest.
std::pair<Tree, Tree> Split(const Tree& tree, std::string_view key) {
  if (tree == nullptr) return {};
  if (tree->pair->key < key) {
    const auto [low, high] = Split(tree->right, key);
    return {MakeNode(tree->pair, tree->left, low), high};
  }
  const auto [low, high] = Split(tree->left, key);
  return {low, MakeNode(tree->pair, high, tree->right)};
}

Tree Join(const Tree& low, const Tree& high) {
  if (low == nullptr || high == nullptr) return low == nullptr ? high : low;
  if (low->pair->priority > high->pair->priority) {
    return MakeNode(low->pair, low->left, Join(low->right, high));
  }
  return MakeNode(high->pair, Join(low, high->left), high->right);
}

// These find the first pair at or after `key`, and the last pair before it (the very last if `key` is
// empty). They return null if there is none.
const Pair* From(const Node* at, std::string_view key) {
  const Pair* found = nullptr;
  while (at != nullptr) {
    if (at->pair->key >= key) found = at->pair.get();
    at = at->pair->key >= key ? at->left.get() : at->right.get();
  }
  return found;
}
const Pair* Before(const Node* at, std::string_view key) {
  const Pair* found = nullptr;
  while (at != nullptr) {
    const bool is_before = key.empty() || at->pair->key < key;
    if (is_before) found = at->pair.get();
    at = is_before ? at->right.get() : at->left.get();
  }
  return found;
}

// The journal stores an operation as its kind, table, key length, value length, key and value.
void Encode(const kw_kv_op& op, std::string* out) {
  const uint32_t head[] = {op.kind, op.table, static_cast<uint32_t>(op.key.len),
                           static_cast<uint32_t>(op.value.len)};
  out->append(reinterpret_cast<const char*>(head), sizeof head).append(View(op.key)).append(View(op.value));
}

class Engine {
 public:
  struct Options {
    std::string directory;
  };
  using ReadView = Tables;
  struct Cursor {
    Tree tree;
    std::string begin, end;  // The remaining range.
    bool is_descending;
  };
  static constexpr uint32_t kCaps = KW_KV_CAP_PINNED_CURSOR, kKeyBytesMax = 64 << 10;
  static constexpr uint64_t kValueBytesMax = 1 << 30;

  static int32_t ReadOptions(const ConfigReader& config, Options* out, kw_error*) {
    out->directory = config.String("dir");
    return KW_OK;
  }
  static void Check(const OptionCheck& check) { check.Each("dir", Journal::FaultOf); }

  explicit Engine(Options options) : options_(std::move(options)) {}
  int32_t Open(const kw_host*, kw_error* error) {
    return journal_.Open(
        options_.directory, [&](std::string_view batch) { Apply(batch); }, error);
  }
  void Close() { journal_.Close(); }

  int32_t Write(std::span<const kw_kv_op> ops, kw_error* error) {
    std::string batch;
    for (const kw_kv_op& op : ops) Encode(op, &batch);
    const int32_t code = journal_.Append(batch, error);
    if (code == KW_OK) Apply(batch);
    return code;
  }
  int32_t Sync(kw_error* error) {
    uint64_t live_bytes = 0;
    for (const Tree& table : tables_) live_bytes += BytesOf(table);
    if (journal_.bytes() < 2 * live_bytes + kWasteBytes) return journal_.Sync(error);
    return journal_.Rewrite([&](const auto& add) { return AddAll(add); }, error);
  }

  int32_t OpenView(ReadView** out, kw_error*) {
    const std::lock_guard lock(mutex_);
    *out = new ReadView(tables_);
    views_open_ += 1;
    return KW_OK;
  }
  void CloseView(ReadView* view) {
    delete view;
    const std::lock_guard lock(mutex_);
    views_open_ -= 1;
  }
  int32_t Get(ReadView* view, uint32_t table, std::span<const kw_slice> keys, kw_slice* values, kw_error*) {
    for (size_t i = 0; i < keys.size(); ++i) {
      const Pair* const pair = From((*view)[table].get(), View(keys[i]));
      values[i] = pair != nullptr && pair->key == View(keys[i]) ? Slice(pair->value) : kw_slice{};
    }
    return KW_OK;
  }
  int32_t OpenCursor(ReadView* view, uint32_t table, kw_slice begin, kw_slice end, bool is_descending,
                     Cursor** out, kw_error*) {
    *out = new Cursor{(*view)[table], std::string(View(begin)), std::string(View(end)), is_descending};
    return KW_OK;
  }
  int32_t Next(Cursor* cursor, std::span<kw_kv_pair> pairs, size_t* count, kw_error*) {
    const Node* const tree = cursor->tree.get();
    std::string &begin = cursor->begin, &end = cursor->end;
    for (*count = 0; *count < pairs.size(); ++*count) {
      const Pair* const pair = cursor->is_descending ? Before(tree, end) : From(tree, begin);
      if (pair == nullptr || pair->key < begin || (!end.empty() && pair->key >= end)) break;
      pairs[*count] = {Slice(pair->key), Slice(pair->value)};
      if (cursor->is_descending) {
        end = pair->key;
      } else {
        begin = pair->key + '\0';  // The smallest possible next key.
      }
    }
    return KW_OK;
  }
  void CloseCursor(Cursor* cursor) { delete cursor; }

  void Stats(kw_kv_stats* out) {
    const std::lock_guard lock(mutex_);
    for (const Tree& table : tables_) out->live_bytes += BytesOf(table);
    out->disk_bytes = journal_.bytes();
    out->views_open = views_open_;
  }

 private:
  static constexpr uint64_t kWasteBytes = 64 << 20;

  // Applies the whole batch or, if out of memory, nothing.
  void Apply(std::string_view batch) {
    Tables next = tables_;
    while (!batch.empty()) {
      uint32_t head[4];
      std::memcpy(head, batch.data(), sizeof head);
      const std::string_view key = batch.substr(sizeof head, head[2]);
      const std::string_view value = batch.substr(sizeof head + head[2], head[3]);
      batch.remove_prefix(sizeof head + head[2] + head[3]);
      Tree& table = next[head[1]];
      const bool is_range = head[0] == KW_KV_DELETE_RANGE;
      const auto [low, rest] = Split(table, key);
      const Tree high = is_range && value.empty()
                            ? nullptr
                            : Split(rest, is_range ? value : std::string(key) + '\0').second;
      const Tree added =
          head[0] != KW_KV_PUT
              ? nullptr
              : MakeNode(std::make_shared<Pair>(Pair{std::string(key), std::string(value), random_()}), {},
                         {});
      table = Join(Join(low, added), high);
    }
    const std::lock_guard lock(mutex_);
    tables_.swap(next);
  }

  template <typename Add>
  int32_t AddAll(const Add& add) const {
    for (uint32_t i = 0; i < tables_.size(); ++i) {
      std::string key;
      while (const Pair* const pair = From(tables_[i].get(), key)) {
        std::string record;
        Encode({KW_KV_PUT, i, Slice(pair->key), Slice(pair->value)}, &record);
        if (const int32_t code = add(record); code != KW_OK) return code;
        key = pair->key + '\0';
      }
    }
    return KW_OK;
  }

  const Options options_;
  Journal journal_;  // Used on the [store] thread, like all writes.
  std::minstd_rand random_;
  std::mutex mutex_;  // Guards the fields below. Only the [store] thread writes tables_, so it may read it without the lock.
  Tables tables_;
  uint64_t views_open_ = 0;
};

constexpr kw_config_field kFields[] = {{"dir", "path", nullptr, "Directory of the store, created if missing."}};
constexpr const char* kProvides[] = {KW_KV_STORE, nullptr};
constexpr const char* kNeeds[] = {nullptr};
constexpr kw_descriptor kDescriptor =
    Describe<StorePlugin<Engine>>({"@NAME@", "0.1.0", "Apache-2.0", "alpha"}, kProvides, kNeeds, kFields);

}  // namespace

KEYWAY_PLUGIN(PLUGIN_ID, kDescriptor)
