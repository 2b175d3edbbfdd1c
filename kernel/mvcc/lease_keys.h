// SPDX-License-Identifier: Apache-2.0
//
// The interfaces between the store and the lease table. The table knows which leases exist, and the store's index
// knows which keys they hold.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace keyway::mvcc {

// The keys of the leases. The key index implements this.
class AttachedKeys {
 public:
  virtual ~AttachedKeys() = default;
  // Appends up to `max` keys of the lease, in order, from `from` on.
  virtual void KeysFrom(int64_t lease, std::string_view from, size_t max,
                        std::vector<std::string>* keys) const = 0;
  // Returns the number of keys of all leases.
  virtual size_t attached_count() const = 0;
};

// The leases. kernel/lease implements this.
class LeaseKeys {
 public:
  virtual ~LeaseKeys() = default;
  virtual bool Exists(int64_t lease) const = 0;
  virtual void Forget(int64_t lease) = 0;
  // The store reports each key that a command attaches or detaches. It does not report the keys that it restores.
  virtual void Attach(int64_t lease, std::string_view key) = 0;
  virtual void Detach(int64_t lease, std::string_view key) = 0;

  // A new store passes its index here. It must outlive every later use of attached_keys().
  void Bind(const AttachedKeys* keys) { attached_keys_ = keys; }
  const AttachedKeys& attached_keys() const { return *attached_keys_; }

 private:
  const AttachedKeys* attached_keys_ = nullptr;
};

}  // namespace keyway::mvcc
