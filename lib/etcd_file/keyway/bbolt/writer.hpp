// SPDX-License-Identifier: Apache-2.0
//
// Writes a bbolt file as a stream, in the memory of one leaf however long the file is. The first pages say where the last
// one is, so the writer needs the layout in advance. It may be an upper bound, or come from a writer that measures:
//
//   bbolt::Writer measure;              bbolt::Writer write(measured);
//   ... Begin(), Add() ...              ... the same; output() has whole pages, to be taken at any time
//   measured = measure.Finish();        write.Finish() == measured, or the items were not the same
//
// A leaf spans many pages, so that little of it is unused. bbolt splits it at its first change. Like etcd's own files,
// the file has no free list: a page that the tree does not reach is free.
#pragma once

#include <algorithm>
#include <cstdint>
#include <cstring>
#include <map>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "keyway/bbolt/format.hpp"

namespace keyway::bbolt {

struct Layout {
  uint64_t root = 0;  // The page.
  uint64_t page_count = 0;
  uint64_t bytes() const { return page_count * kPageBytes; }
  friend bool operator==(const Layout&, const Layout&) = default;
};

class Writer {
 public:
  Writer() = default;  // Measures.
  explicit Writer(const Layout& layout) : is_measuring_(false), root_(layout.root) {
    for (uint64_t page : {0, 1}) {
      const std::string meta = Meta(layout, page);
      PutPage(page, kMetaPage, 0, 1, {}, meta);
    }
  }

  // Returns an upper bound of the pages of a bucket. Its keys have at most `key_bytes`, which must be below 500.
  static uint64_t BoundPages(uint64_t item_count, uint64_t key_bytes, uint64_t all_value_bytes) {
    const uint64_t bytes = item_count * (kElementBytes + key_bytes) + all_value_bytes;
    const uint64_t fanout = (kPageBytes - kHeadBytes) / (kElementBytes + key_bytes) - kKeptChildren;
    uint64_t nodes = std::min(item_count, bytes / (kLeafBytes - kHeadBytes)) + 1;
    uint64_t pages = (bytes + nodes * (kHeadBytes + kPageBytes - 1)) / kPageBytes;
    while (nodes > 1) {
      nodes = nodes / fanout + 1;
      pages += nodes;
    }
    return pages;
  }

  // The next bucket, of a name that was not there before. It may stay empty.
  void Begin(std::string_view bucket) {
    EndBucket();
    bucket_ = bucket;
  }
  bool Has(std::string_view bucket) const { return bucket == bucket_ || roots_.contains(bucket); }
  // An item of it. Keys have 1 to kKeyBytesMax bytes and ascend.
  void Add(std::string_view key, std::string_view value) { Add(0, key, value, {}); }
  // After the last item. Returns the smallest layout that holds the items. The file is valid unless that is larger than
  // the writer's own. The names of all buckets must fit into one leaf.
  Layout Finish() {
    EndBucket();
    leaf_flags_ = kIsBucket;
    for (const auto& [name, root] : roots_) {
      std::string bucket;
      Put(&bucket, root);
      Put(&bucket, uint64_t{0});
      Add(0, name, bucket, {});
    }
    const Layout needed = {next_page_, next_page_ + (nodes_[0].size() + kPageBytes - 1) / kPageBytes};
    has_tail_ = true;
    WriteTail();
    return needed;
  }
  // After Finish(), a layout that is larger than needed may leave a tail: free pages, and then the root.
  bool has_tail() const { return has_tail_; }
  // Adds the next part of the tail to output().
  void WriteTail() {
    if (!has_tail_) return;
    const uint64_t free_pages = std::min(root_ - std::min(root_, next_page_), kTailPagesMax);
    output_.append(free_pages * kPageBytes, '\0');
    next_page_ += free_pages;
    has_tail_ = next_page_ < root_;
    if (!has_tail_) EndTree();
  }
  std::string& output() { return output_; }

 private:
  static constexpr uint64_t kNoFreeList = UINT64_MAX;
  static constexpr size_t kLeafBytes = 256 << 10;  // Every leaf but a bucket's last one has at least this size.
  static constexpr size_t kKeptChildren = 2;
  static constexpr uint64_t kTailPagesMax = 256;

  struct Element {
    uint32_t key_bytes, value_bytes;
    uint64_t page;  // Of a branch: the child.
  };
  // A page that is being filled.
  struct Node {
    std::vector<Element> elements;
    std::string bytes;
    size_t size() const { return kHeadBytes + elements.size() * kElementBytes + bytes.size(); }
  };

  template <typename Number>
  static void Put(std::string* out, Number number) {
    char bytes[sizeof number];
    for (size_t i = 0; i < sizeof number; ++i) bytes[i] = static_cast<char>(number >> (8 * i));
    out->append(bytes, sizeof bytes);
  }

  static std::string Meta(const Layout& layout, uint64_t transaction) {
    std::string meta;
    for (uint32_t number : {kMagic, kVersion, uint32_t{kPageBytes}, uint32_t{0}}) Put(&meta, number);
    for (uint64_t number : {layout.root, uint64_t{0}, kNoFreeList, layout.page_count, transaction}) {
      Put(&meta, number);
    }
    Put(&meta, Fnv1a(meta));
    return meta;
  }

  void PutPage(uint64_t page, uint16_t kind, size_t element_count, uint64_t page_count,
               std::string_view elements, std::string_view bytes) {
    Put(&output_, page);
    Put(&output_, kind);
    Put(&output_, static_cast<uint16_t>(element_count));
    Put(&output_, static_cast<uint32_t>(page_count - 1));
    output_.append(elements).append(bytes);
    output_.append(page_count * kPageBytes - kHeadBytes - elements.size() - bytes.size(), '\0');
  }

  // To the open node of a level: 0 are the leaves. bbolt cannot delete from below a branch with one child, so the
  // last two children of a full one are kept for the next.
  void Add(size_t level, std::string_view key, std::string_view value, uint64_t page) {
    const size_t kept = level == 0 ? 0 : kKeptChildren, count = nodes_[level].elements.size();
    const size_t size = nodes_[level].size();
    const bool is_full = level == 0 ? size >= kLeafBytes : size + kElementBytes + key.size() > kPageBytes;
    if (is_full && count != 0 && count >= 2 * kept) Close(level, count - kept);
    Node& node = nodes_[level];
    node.elements.push_back({static_cast<uint32_t>(key.size()), static_cast<uint32_t>(value.size()), page});
    node.bytes.append(key).append(value);
  }

  // Makes a page of the first elements of a node, and tells the level above.
  void Close(size_t level, size_t count) {
    if (level + 1 == nodes_.size()) nodes_.emplace_back();
    Node& node = nodes_[level];
    std::string elements;
    size_t bytes = 0;
    for (size_t i = 0; i < count; ++i) {
      const Element& element = node.elements[i];
      const auto position = static_cast<uint32_t>((count - i) * kElementBytes + bytes);
      if (level == 0) Put(&elements, leaf_flags_);
      Put(&elements, position);
      Put(&elements, element.key_bytes);
      level == 0 ? Put(&elements, element.value_bytes) : Put(&elements, element.page);
      bytes += size_t{element.key_bytes} + element.value_bytes;
    }
    const uint64_t page = next_page_;
    const uint64_t page_count = (kHeadBytes + elements.size() + bytes + kPageBytes - 1) / kPageBytes;
    next_page_ += page_count;
    if (!is_measuring_) {
      PutPage(page, level == 0 ? kLeafPage : kBranchPage, count, page_count, elements,
              std::string_view(node.bytes).substr(0, bytes));
    }
    const std::string first_key = count == 0 ? "" : node.bytes.substr(0, node.elements[0].key_bytes);
    node.elements.erase(node.elements.begin(), node.elements.begin() + static_cast<ptrdiff_t>(count));
    node.bytes.erase(0, bytes);
    Add(level + 1, first_key, {}, page);
  }

  // Closes all nodes, from the leaves up, and returns the root page.
  uint64_t EndTree() {
    size_t level = 0;
    do {
      Close(level, nodes_[level].elements.size());
      ++level;
    } while (level + 1 != nodes_.size() || nodes_[level].elements.size() != 1);
    const uint64_t root = nodes_[level].elements[0].page;
    nodes_.assign(1, {});
    return root;
  }

  void EndBucket() {
    if (!bucket_.empty()) roots_[std::exchange(bucket_, {})] = EndTree();
  }

  bool is_measuring_ = true, has_tail_ = false;
  uint64_t root_ = 0;  // Of the layout.
  std::string output_;
  std::vector<Node> nodes_{1};  // Of the bucket, by level.
  uint64_t next_page_ = 2;
  uint32_t leaf_flags_ = 0;
  std::string bucket_;
  std::map<std::string, uint64_t, std::less<>> roots_;  // Of the buckets before.
};

}  // namespace keyway::bbolt
