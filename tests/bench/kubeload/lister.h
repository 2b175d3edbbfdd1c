// SPDX-License-Identifier: Apache-2.0
//
// Lists all objects of a resource type with their values, in pages of 10,000 at one revision. It checks the order, the
// values and each page's count. After a failed page, or if a compaction overtakes the list, it starts again at the
// newest revision.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "messages.h"
#include "model.h"

namespace keyway::kubeload {

// The Kubernetes release of an API server, with its default feature gates.
enum class Release : uint8_t {
  k136,  // It lists with Range, watches with prev_kv, and reads single objects from the store.
  k138,  // It lists with RangeStream, watches without prev_kv, and reads single objects from its watch cache.
};

// One API server's access to one resource type.
struct Resource {
  Channel channel;
  Release release;
  std::string prefix;
  std::optional<Kind> kind;  // A type without a kind has no objects.
};

// The objects of one type at one revision.
struct Listing {
  int64_t revision = 0;
  std::vector<int64_t> mod_revisions;  // By object number. An absent object has 0.
  std::vector<uint32_t> versions;      // Likewise.
};

class Lister {
 public:
  using OnListed = std::function<void(Listing listing)>;

  // The model and the resource must outlive this object.
  Lister(Model* model, const Resource* resource) : model_(model), resource_(resource) {}
  Lister(const Lister&) = delete;
  Lister& operator=(const Lister&) = delete;

  // Replaces any unfinished list. The revision 0 selects the newest one.
  void Start(int64_t revision, OnListed on_listed);
  void Cancel();
  bool is_running() const { return on_listed_ != nullptr; }

 private:
  // A page can have 100 MB, so it is checked as it arrives and never held whole.
  struct Page {
    size_t message_left = 0;   // Unread bytes of the current gRPC message.
    size_t response_left = 0;  // Unread bytes of the RangeResponse, which a RangeStream message wraps.
    bool has_more = false;
    uint64_t keys = 0, count = 0;
    int64_t header_revision = 0, newest_record = 0;
  };

  bool is_unary() const { return resource_->release == Release::k136; }
  void RequestFirstPage(int64_t revision);
  void RequestPage();
  void ReadFields(std::string* bytes);
  size_t ReadItem(std::string_view bytes);
  void HandleField(uint64_t field, uint64_t integer, std::string_view bytes);
  void CheckRecord(const KeyValue& record);
  void FinishPage(const Client::Rpc& rpc);

  Model* const model_;
  const Resource* const resource_;
  OnListed on_listed_;
  Client::Rpc* rpc_ = nullptr;
  Listing listing_;
  std::string last_key_;
  std::optional<uint64_t> remaining_;
  Page page_;
};

}  // namespace keyway::kubeload
