// SPDX-License-Identifier: Apache-2.0
//
// Reads bbolt files that anybody may have made: each number in it is checked before it is used, no page is read twice,
// and what does not fit is named.
#pragma once

#include <algorithm>
#include <bit>
#include <cstdint>
#include <cstring>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "keyway/bbolt/format.hpp"

namespace keyway::bbolt {

class Reader {
 public:
  // An item, in the order of the keys; both live as long as the file's bytes. False: no more of them.
  // If the pages are read on demand, both live only for the call.
  using Visit = std::function<bool(std::string_view key, std::string_view value)>;
  using Choose = std::function<size_t(size_t child_count)>;
  // Sets `out` to `count` bytes of the file, which may be kept in `buffer`. Returns an error text.
  using ReadBytes =
      std::function<std::string(uint64_t offset, size_t count, std::string* buffer, std::string_view* out)>;

  // `file`: all its bytes, mapped for instance; what follows the last page is ignored. Outlives this. False: it is no
  // sound file of bbolt, for the reason in `error`.
  [[nodiscard]] bool Open(std::string_view file, std::string* error) {
    file_ = file;
    read_ = nullptr;
    return ReadRoot(file, file.size(), error);
  }
  // Does the same for a file that is not in memory. A scan then holds one node for each level of the tree.
  [[nodiscard]] bool Open(uint64_t file_bytes, ReadBytes read, std::string* error) {
    read_ = std::move(read);
    std::string buffer;
    std::string_view head;
    std::string failure = read_(0, std::min<uint64_t>(file_bytes, kPageBytesMax + kHeadBytes + kMetaBytes), &buffer, &head);
    return failure.empty() ? ReadRoot(head, file_bytes, error) : Fail(error, std::move(failure));
  }

  // As its first pages say.
  uint64_t bytes() const { return page_count_ * page_bytes_; }
  // The number of the commit that Open() has found. Its pages stay intact until a writer has committed the next one.
  uint64_t transaction() const { return transaction_; }
  // In order.
  std::vector<std::string> Buckets() const {
    std::vector<std::string> names;
    for (const auto& [name, root] : buckets_) names.push_back(name);
    return names;
  }
  bool Has(std::string_view bucket) const { return buckets_.contains(bucket); }
  // The items of a bucket. False: it is not there, or damaged; some may have been visited.
  [[nodiscard]] bool Scan(std::string_view bucket, std::string* error, Visit visit) const {
    return ScanLeaf(bucket, error, nullptr, std::move(visit));
  }
  // Visits only one leaf. For each branch on the way, `choose` gets the number of children and returns the index of one.
  [[nodiscard]] bool ScanLeaf(std::string_view bucket, std::string* error, Choose choose, Visit visit) const {
    return VisitBucket(bucket, {.error = error, .visit = std::move(visit), .choose = std::move(choose)});
  }
  // Visits only the items whose keys are greater than `key`, and reads no leaf that lies before `key`.
  [[nodiscard]] bool ScanAfter(std::string_view bucket, std::string_view key, std::string* error, Visit visit) const {
    return VisitBucket(bucket, {.error = error, .visit = std::move(visit), .after = key});
  }

 private:
  static constexpr int kDepthMax = 64;
  static constexpr size_t kPageBytesMin = 1024, kPageBytesMax = 65536;

  struct Walk {
    std::string* error;
    bool is_root = false;     // Its items are buckets.
    uint64_t pages_left = 0;  // More would be the same ones again.
    Visit visit = {};
    Choose choose = {};  // If it is empty, all children are visited.
    std::string_view after = {};
    bool is_over = false;
    std::string_view last_key = {};
    // These two are used only if the pages are read on demand.
    std::vector<std::string> nodes = {};  // By depth.
    std::string last_key_copy = {};
  };

  // A bucket's item in the root. It is copied if its page does not stay in memory.
  struct Bucket {
    std::string_view in_file;
    std::string copy;
    std::string_view bytes() const { return copy.empty() ? in_file : copy; }
  };

  static bool Fail(std::string* error, std::string why) {
    *error = std::move(why);
    return false;
  }
  static bool Fail(const Walk& walk, uint64_t page, std::string_view why) {
    return Fail(walk.error, "page " + std::to_string(page) + " " + std::string(why));
  }

  // There are as many bytes.
  template <typename T>
  static T Number(std::string_view bytes, size_t at) {
    T number = 0;
    if constexpr (std::endian::native == std::endian::little) {
      std::memcpy(&number, bytes.data() + at, sizeof number);
      return number;
    }
    for (size_t i = 0; i < sizeof number; ++i) {
      number = static_cast<T>(number | T{static_cast<uint8_t>(bytes[at + i])} << (8 * i));
    }
    return number;
  }

  // `head` is the start of the file, with both meta pages.
  bool ReadRoot(std::string_view head, uint64_t file_bytes, std::string* error) {
    buckets_.clear();
    if (!FindMeta(head))
      return Fail(error, "the file is not a bbolt database, or both of its meta pages are damaged");
    if (page_count_ > file_bytes / page_bytes_) {
      return Fail(error, "the file is truncated: it has " + std::to_string(file_bytes) +
                             " bytes, but needs " + std::to_string(page_count_) + " pages of " +
                             std::to_string(page_bytes_) + " bytes");
    }
    Walk walk{.error = error, .is_root = true, .pages_left = page_count_};
    walk.visit = [&](std::string_view name, std::string_view value) {
      buckets_[std::string(name)] = read_ ? Bucket{{}, std::string(value)} : Bucket{value, {}};
      return true;
    };
    return VisitPage(root_, 0, &walk);
  }

  // Without the first, the second one is where a page of some size ends.
  bool FindMeta(std::string_view head) {
    transaction_ = 0;
    if (TakeMeta(head, 0, 0)) {
      (void)TakeMeta(head, page_bytes_, page_bytes_);
      return true;
    }
    for (size_t size = kPageBytesMin; size <= kPageBytesMax; size *= 2) {
      if (TakeMeta(head, size, size)) return true;
    }
    return false;
  }
  // Whether there is a sound one at `at`; it counts if none was newer. `page_bytes`: what it has to say; 0: any.
  bool TakeMeta(std::string_view head, size_t at, size_t page_bytes) {
    if (head.size() < at + kHeadBytes + kMetaBytes) return false;
    const std::string_view meta = head.substr(at + kHeadBytes, kMetaBytes);
    if (Number<uint32_t>(meta, 0) != kMagic || Number<uint32_t>(meta, 4) != kVersion) return false;
    if (Fnv1a(meta.substr(0, kMetaBytes - 8)) != Number<uint64_t>(meta, kMetaBytes - 8)) return false;
    const size_t size = Number<uint32_t>(meta, 8);
    if (size < kPageBytesMin || size > kPageBytesMax || (size & (size - 1)) != 0) return false;
    if (page_bytes != 0 && page_bytes != size) return false;
    const auto transaction = Number<uint64_t>(meta, 48);
    if (transaction < transaction_) return true;
    page_bytes_ = size;
    root_ = Number<uint64_t>(meta, 16);
    page_count_ = Number<uint64_t>(meta, 40);
    transaction_ = transaction;
    return true;
  }

  bool VisitBucket(std::string_view bucket, Walk walk) const {
    const auto found = buckets_.find(bucket);
    if (found == buckets_.end()) return Fail(walk.error, "there is no bucket \"" + std::string(bucket) + "\"");
    walk.pages_left = page_count_;
    const uint64_t root = Number<uint64_t>(found->second.bytes(), 0);
    if (root != 0) return VisitPage(root, 0, &walk);
    return VisitElements(0, found->second.bytes().substr(kBucketBytes), 0, &walk);
  }

  // Returns whether a branch's element, with which `from_here` begins, has a valid key that is not greater than `key`.
  static bool BeginsBy(std::string_view from_here, std::string_view key) {
    const uint64_t position = Number<uint32_t>(from_here, 0), key_bytes = Number<uint32_t>(from_here, 4);
    return position + key_bytes <= from_here.size() && from_here.substr(position, key_bytes) <= key;
  }

  // The pages must be in the file. They stay valid until the walk reads other pages at the same depth.
  bool ReadPages(uint64_t page, uint64_t count, int depth, Walk* walk, std::string_view* out) const {
    if (!read_) {
      *out = file_.substr(page * page_bytes_, count * page_bytes_);
      return true;
    }
    const auto level = static_cast<size_t>(depth);
    if (walk->nodes.size() <= level) walk->nodes.resize(level + 1);
    walk->last_key = walk->last_key_copy.assign(walk->last_key);  // It may point into the node that is replaced.
    std::string failure = read_(page * page_bytes_, count * page_bytes_, &walk->nodes[level], out);
    return failure.empty() || Fail(walk->error, std::move(failure));
  }

  bool VisitPage(uint64_t page, int depth, Walk* walk) const {
    if (page < 2 || page >= page_count_) return Fail(*walk, page, "is referenced, but is outside the file");
    std::string_view bytes;
    if (!ReadPages(page, 1, depth, walk, &bytes)) return false;
    const uint64_t count = uint64_t{Number<uint32_t>(bytes, 12)} + 1;
    if (Number<uint64_t>(bytes, 0) != page)
      return Fail(*walk, page, "has the wrong page number in its header");
    if (count > page_count_ - page) return Fail(*walk, page, "extends past the end of the file");
    if (count > walk->pages_left || depth > kDepthMax) return Fail(*walk, page, "is in the tree twice");
    walk->pages_left -= count;
    return (count == 1 || ReadPages(page, count, depth, walk, &bytes)) && VisitElements(page, bytes, depth, walk);
  }

  // `page`: for errors; `bytes`: all that belongs to it.
  bool VisitElements(uint64_t page, std::string_view bytes, int depth, Walk* walk) const {
    if (bytes.size() < kHeadBytes) return Fail(*walk, page, "has a truncated header");
    const auto kind = Number<uint16_t>(bytes, 8);
    const size_t count = Number<uint16_t>(bytes, 10);
    const bool is_leaf = kind == kLeafPage;
    if (!is_leaf && (kind != kBranchPage || page == 0))
      return Fail(*walk, page, "is neither branch nor leaf");
    if (count > (bytes.size() - kHeadBytes) / kElementBytes)
      return Fail(*walk, page, "has too many elements");
    const bool takes_one = !is_leaf && count != 0 && walk->choose != nullptr;
    const size_t first = takes_one ? walk->choose(count) % count : 0, end = takes_one ? first + 1 : count;
    for (size_t i = first; i < end && !walk->is_over; ++i) {
      const std::string_view from_here = bytes.substr(kHeadBytes + i * kElementBytes);
      const uint64_t position = Number<uint32_t>(from_here, is_leaf ? 4 : 0);
      const uint64_t key_bytes = Number<uint32_t>(from_here, is_leaf ? 8 : 4);
      const uint64_t value_bytes = is_leaf ? Number<uint32_t>(from_here, 12) : 0;
      if (position + key_bytes + value_bytes > from_here.size()) {
        return Fail(*walk, page, "has an element that extends past the end of the page");
      }
      const std::string_view key = from_here.substr(position, key_bytes);
      if (!is_leaf) {
        if (!walk->after.empty() && i + 1 < count && BeginsBy(from_here.substr(kElementBytes), walk->after)) continue;
        if (!VisitPage(Number<uint64_t>(from_here, 8), depth + 1, walk)) return false;
        continue;
      }
      const std::string_view value = from_here.substr(position + key_bytes, value_bytes);
      if (!VisitItem(page, Number<uint32_t>(from_here, 0), key, value, walk)) return false;
    }
    return true;
  }

  static bool VisitItem(uint64_t page, uint32_t flags, std::string_view key, std::string_view value,
                        Walk* walk) {
    if (key <= walk->last_key) return Fail(*walk, page, "has keys that are not in ascending order");
    if (((flags & kIsBucket) != 0) != walk->is_root) {
      return Fail(*walk, page, walk->is_root ? "has a key outside any bucket" : "has a nested bucket");
    }
    if (walk->is_root && value.size() < kBucketBytes) return Fail(*walk, page, "has a bucket without a root");
    walk->last_key = key;
    if (walk->after.empty() || key > walk->after) walk->is_over = !walk->visit(key, value);
    return true;
  }

  std::string_view file_;
  ReadBytes read_;  // It replaces `file_` if it is set.
  size_t page_bytes_ = 0;
  uint64_t root_ = 0, page_count_ = 0, transaction_ = 0;
  std::map<std::string, Bucket, std::less<>> buckets_;
};

}  // namespace keyway::bbolt
