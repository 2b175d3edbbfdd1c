// SPDX-License-Identifier: Apache-2.0
#include "lister.h"

#include <algorithm>
#include <utility>

namespace keyway::kubeload {
namespace {

constexpr std::string_view kRangeStreamPath = "/etcdserverpb.KV/RangeStream";
constexpr uint64_t kPageKeys = 10'000;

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

}  // namespace

void Lister::Start(int64_t revision, OnListed on_listed) {
  Cancel();
  on_listed_ = std::move(on_listed);
  RequestFirstPage(revision);
}

void Lister::Cancel() {
  if (rpc_ != nullptr) model_->client.Cancel(std::exchange(rpc_, nullptr));
  on_listed_ = nullptr;
}

void Lister::RequestFirstPage(int64_t revision) {
  listing_.revision = revision;
  listing_.mod_revisions.assign(resource_->kind ? model_->states[*resource_->kind].size() : 0, 0);
  listing_.versions.assign(listing_.mod_revisions.size(), 0);
  last_key_ = resource_->prefix;
  remaining_.reset();
  RequestPage();
}

void Lister::RequestPage() {
  std::string request = EncodeRange(last_key_ + '\0', PrefixEnd(resource_->prefix));
  PutInteger(&request, 3, kPageKeys);
  PutInteger(&request, 4, listing_.revision);
  page_ = {};
  rpc_ = model_->client.Start(resource_->channel, is_unary() ? kRangePath : kRangeStreamPath, request, false);
  rpc_->on_bytes = [this](std::string* bytes) { ReadFields(bytes); };
  rpc_->on_close = [this](Client::Rpc* closed) { FinishPage(*closed); };
}

void Lister::ReadFields(std::string* bytes) {
  std::string_view rest = *bytes;
  while (const size_t size = ReadItem(rest)) rest.remove_prefix(size);
  model_->measured.list_bytes += bytes->size() - rest.size();
  bytes->erase(0, bytes->size() - rest.size());
}

// Reads a message's prefix, the start of its RangeResponse, or a field of that response. Returns the number of bytes
// used, which is 0 if the item is incomplete.
size_t Lister::ReadItem(std::string_view bytes) {
  if (page_.message_left == 0) {
    if (bytes.size() < kGrpcPrefixBytes) return 0;
    page_.message_left = DecodeMessageSize(bytes);
    if (is_unary()) page_.response_left = page_.message_left;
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

void Lister::HandleField(uint64_t field, uint64_t integer, std::string_view bytes) {
  if (field == 1) page_.header_revision = static_cast<int64_t>(FindInteger(bytes, 3));
  if (field == 2) CheckRecord(DecodeKeyValue(bytes));
  if (field == 3) page_.has_more = integer != 0;
  if (field == 4) page_.count = integer;
}

void Lister::CheckRecord(const KeyValue& record) {
  const std::optional<Kind> kind = resource_->kind;
  const std::optional<uint64_t> number = kind ? model_->objects.ParseKey(*kind, record.key) : std::nullopt;
  if (!kind || !number || *number >= listing_.mod_revisions.size() || record.key <= last_key_ ||
      !model_->objects.CheckValue(*kind, *number, record.version, record.value)) {
    return model_->client.Fail(Outcome::kWrongResult, "a list returned a wrong record after " + last_key_);
  }
  listing_.mod_revisions[*number] = record.mod_revision;
  listing_.versions[*number] = static_cast<uint32_t>(record.version);
  last_key_ = record.key;
  page_.newest_record = std::max(page_.newest_record, record.mod_revision);
  ++page_.keys;
}

void Lister::FinishPage(const Client::Rpc& rpc) {
  rpc_ = nullptr;
  if (rpc.grpc_status == kGrpcOutOfRange) {
    ++model_->measured.lists_overtaken;
    return RequestFirstPage(0);
  }
  if (rpc.grpc_status != 0) {
    return model_->client.RetryLater([this] {
      if (is_running() && rpc_ == nullptr) RequestFirstPage(0);
    });
  }
  // With RangeStream, only the last message of a page has a header.
  if (listing_.revision == 0) listing_.revision = page_.header_revision;
  if (page_.message_left != 0 || !rpc.body.empty() || page_.header_revision == 0 ||
      page_.newest_record > listing_.revision) {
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
  ++(is_unary() ? model_->measured.range_lists : model_->measured.stream_lists);
  std::exchange(on_listed_, nullptr)(std::exchange(listing_, {}));
}

}  // namespace keyway::kubeload
