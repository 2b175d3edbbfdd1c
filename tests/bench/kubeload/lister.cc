// SPDX-License-Identifier: Apache-2.0
#include "lister.h"

#include <memory>
#include <optional>
#include <string>

#include "messages.h"

namespace keyway::kubeload {
namespace {

constexpr uint64_t kPageKeys = 10'000;
constexpr int kGrpcOutOfRange = 11;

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
    Client::Rpc* const rpc = model_->client.Start(connection_, kRangePath, request, false);
    rpc->on_bytes = [this](std::string* bytes) { ReadFields(bytes); };
    rpc->on_close = [self = shared_from_this()](Client::Rpc* closed) { self->FinishPage(*closed); };
  }

 private:
  struct Page {
    bool has_started = false, has_more = false;
    uint64_t keys = 0, count = 0;
  };

  void ReadFields(std::string* bytes) {
    if (!page_.has_started) {
      if (bytes->size() < kGrpcPrefixBytes) return;
      bytes->erase(0, kGrpcPrefixBytes);
      page_.has_started = true;
    }
    size_t used = 0;
    for (Fields fields(*bytes); fields.Next() && fields.ok();) {
      if (fields.field() == 1 && revision_ == 0)
        revision_ = static_cast<int64_t>(FindInteger(fields.bytes(), 3));
      if (fields.field() == 2) CheckRecord(DecodeKeyValue(fields.bytes()));
      if (fields.field() == 3) page_.has_more = true;
      if (fields.field() == 4) page_.count = fields.integer();
      if (fields.field() <= 2)
        used = static_cast<size_t>(fields.bytes().data() + fields.bytes().size() - bytes->data());
    }
    model_->measured.list_bytes += used;
    bytes->erase(0, used);
  }

  void CheckRecord(const KeyValue& record) {
    const std::optional<uint64_t> number = model_->objects.ParseKey(kind_, record.key);
    if (!number || record.key <= last_key_ || record.mod_revision > revision_ ||
        !model_->objects.CheckValue(kind_, *number, record.version, record.value)) {
      model_->client.Fail(Outcome::kWrongResult, "a list returned a wrong record after " + last_key_);
    }
    last_key_ = record.key;
    ++page_.keys;
  }

  void FinishPage(const Client::Rpc& rpc) {
    if (rpc.grpc_status == kGrpcOutOfRange) {
      ++model_->measured.lists_overtaken;
      revision_ = 0;
      remaining_.reset();
      return RequestPage();
    }
    if (rpc.grpc_status != 0) return model_->client.FailCall(rpc, kRangePath);
    if (page_.count != remaining_.value_or(page_.count) || page_.has_more != (page_.count > page_.keys)) {
      return model_->client.Fail(Outcome::kWrongResult,
                                 "a list returned a wrong count in the page up to " + last_key_);
    }
    remaining_ = page_.count - page_.keys;
    if (page_.has_more) return RequestPage();
    model_->measured.list.Add(MicrosecondsSince(planned_ns_));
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
  std::make_shared<List>(model, connection, kind, planned_ns)->RequestPage();
}

}  // namespace keyway::kubeload
