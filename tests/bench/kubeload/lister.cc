// SPDX-License-Identifier: Apache-2.0
#include "lister.h"

#include <algorithm>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "messages.h"

namespace keyway::kubeload {
namespace {

constexpr std::string_view kRangeStreamPath = "/etcdserverpb.KV/RangeStream";
constexpr uint64_t kPageKeys = 10'000;
constexpr int kGrpcOutOfRange = 11;

// Removes a varint from the start of `bytes`. Returns nothing if it is incomplete.
std::optional<uint64_t> TakeVarint(std::string_view* bytes) {
  uint64_t value = 0;
  for (size_t i = 0; i < std::min<size_t>(bytes->size(), 10); ++i) {
    const auto byte = static_cast<uint8_t>((*bytes)[i]);
    value |= static_cast<uint64_t>(byte & 0x7f) << (7 * i);
    if (byte >= 0x80) continue;
    bytes->remove_prefix(i + 1);
    return value;
  }
  return std::nullopt;
}

// A page can have 100 MB, so it is checked as it arrives and never held whole.
class List : public std::enable_shared_from_this<List> {
 public:
  List(Model* model, Connection* connection, Kind kind, uint64_t planned_ns)
      : model_(model),
        connection_(connection),
        kind_(kind),
        planned_ns_(planned_ns),
        last_key_(PrefixOf(kind)) {}

  void RequestPage() {
    std::string request = EncodeRange(last_key_ + '\0', PrefixEnd(PrefixOf(kind_)));
    PutInteger(&request, 3, kPageKeys);
    PutInteger(&request, 4, revision_);
    page_ = {};
    Client::Rpc* const rpc = model_->client.Start(connection_, kRangeStreamPath, request, false);
    rpc->on_bytes = [this](std::string* bytes) { ReadFields(bytes); };
    rpc->on_close = [self = shared_from_this()](Client::Rpc* closed) { self->FinishPage(*closed); };
  }

 private:
  struct Page {
    size_t message_left = 0;   // Unread bytes of the current RangeStreamResponse.
    size_t response_left = 0;  // Unread bytes of the RangeResponse in it.
    bool has_more = false;
    uint64_t keys = 0, count = 0;
    int64_t header_revision = 0, newest_record = 0;
  };

  void ReadFields(std::string* bytes) {
    std::string_view rest = *bytes;
    while (const size_t size = ReadItem(rest)) rest.remove_prefix(size);
    model_->measured.list_bytes += bytes->size() - rest.size();
    bytes->erase(0, bytes->size() - rest.size());
  }

  // Reads a message's prefix, the start of its RangeResponse, or a field of that response. Returns the number of bytes
  // used, which is 0 if the item is incomplete.
  size_t ReadItem(std::string_view bytes) {
    if (page_.message_left == 0) {
      if (bytes.size() < kGrpcPrefixBytes) return 0;
      page_.message_left = DecodeMessageSize(bytes);
      return kGrpcPrefixBytes;
    }
    bytes = bytes.substr(0, page_.response_left == 0 ? page_.message_left : page_.response_left);
    std::string_view rest = bytes;
    const std::optional<uint64_t> tag = TakeVarint(&rest);
    const std::optional<uint64_t> number = tag ? TakeVarint(&rest) : std::nullopt;
    if (!tag || !number) return 0;
    size_t size = bytes.size() - rest.size();
    if (page_.response_left == 0) {
      if (*number > page_.message_left - size) return 0;
      page_.response_left = *number;
    } else {
      const size_t length = (*tag & 7) == 2 ? *number : 0;
      if (length > rest.size()) return 0;
      HandleField(*tag >> 3, *number, rest.substr(0, length));
      size += length;
      page_.response_left -= size;
    }
    page_.message_left -= size;
    return size;
  }

  void HandleField(uint64_t field, uint64_t integer, std::string_view bytes) {
    if (field == 1) page_.header_revision = static_cast<int64_t>(FindInteger(bytes, 3));
    if (field == 2) CheckRecord(DecodeKeyValue(bytes));
    if (field == 3) page_.has_more = integer != 0;
    if (field == 4) page_.count = integer;
  }

  void CheckRecord(const KeyValue& record) {
    const std::optional<uint64_t> number = model_->objects.ParseKey(kind_, record.key);
    if (!number || record.key <= last_key_ ||
        !model_->objects.CheckValue(kind_, *number, record.version, record.value)) {
      model_->client.Fail(Outcome::kWrongResult, "a list returned a wrong record after " + last_key_);
    }
    last_key_ = record.key;
    page_.newest_record = std::max(page_.newest_record, record.mod_revision);
    ++page_.keys;
  }

  void FinishPage(const Client::Rpc& rpc) {
    if (rpc.grpc_status == kGrpcOutOfRange) {
      ++model_->measured.lists_overtaken;
      last_key_ = PrefixOf(kind_);
      revision_ = 0;
      remaining_.reset();
      return RequestPage();
    }
    if (rpc.grpc_status != 0) return model_->client.FailCall(rpc);
    // Only the last message of a page has a header.
    if (revision_ == 0) revision_ = page_.header_revision;
    if (page_.message_left != 0 || !rpc.body.empty() || page_.header_revision == 0 ||
        page_.newest_record > revision_) {
      return model_->client.Fail(
          Outcome::kWrongResult,
          "a list returned a malformed page or a record newer than its revision, up to " + last_key_);
    }
    if (page_.count != remaining_.value_or(page_.count) || page_.has_more != (page_.count > page_.keys)) {
      return model_->client.Fail(Outcome::kWrongResult,
                                 "a list returned a wrong count in the page up to " + last_key_);
    }
    remaining_ = page_.count - page_.keys;
    if (page_.has_more) return RequestPage();
    const uint64_t latency_us = MicrosecondsSince(planned_ns_);
    model_->measured.list.Add(latency_us);
    model_->timeline.FinishList(planned_ns_, latency_us);
  }

  Model* const model_;
  Connection* const connection_;
  const Kind kind_;
  const uint64_t planned_ns_;
  std::string last_key_;
  int64_t revision_ = 0;
  std::optional<uint64_t> remaining_;
  Page page_;
};

}  // namespace

void StartList(Model* model, Connection* connection, Kind kind, uint64_t planned_ns) {
  model->timeline.StartList(planned_ns);
  std::make_shared<List>(model, connection, kind, planned_ns)->RequestPage();
}

}  // namespace keyway::kubeload
