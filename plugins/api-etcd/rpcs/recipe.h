// SPDX-License-Identifier: Apache-2.0
//
// RPCs that are made of others: etcd's services Lock and Election. Each is a chain of steps, and a step asks one RPC
// through the connection's LocalClient, so no thread waits and the checks are those of the RPCs asked.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "etcd/rpc.pb.h"
#include "gateway/local_client.h"
#include "http2/stream.h"

namespace keyway::api_etcd {

class Recipe : public StreamHandler, public LocalCallOwner {
 public:
  explicit Recipe(Stream* stream) : stream_(stream) {}

  void OnMessage(kw_slice message) final;
  void OnHalfClose() final;
  void OnConsumed() final;
  [[nodiscard]] bool IsAwaitingWrite() const final { return call_ != nullptr && is_step_a_write_; }
  void Stop() final;
  void OnLocalMessage(std::string_view message) final;
  void OnLocalStatus(const Status& status) final;

 protected:
  using TxnThen = std::function<void(const etcdserverpb::TxnResponse&)>;
  using RangeThen = std::function<void(const etcdserverpb::RangeResponse&)>;

  // The client's request. False: malformed.
  virtual bool Start(std::string_view request) = 0;

  // ---- steps: one at a time. An error of the RPC ends the recipe with it ----
  void Txn(const etcdserverpb::TxnRequest& request, TxnThen then);
  void Range(const etcdserverpb::RangeRequest& request, RangeThen then);
  void Delete(std::string_view key, std::function<void(const etcdserverpb::DeleteRangeResponse&)> then);
  // With `lease`, or with a new one if that is 0.
  void WithLease(int64_t lease, std::function<void(int64_t)> then);
  // The events of the keys in `range`, from this revision on, until `on_event` says false.
  using OnEvent = std::function<bool(const etcdserverpb::ResponseHeader&, const mvccpb::Event&)>;
  void Watch(const etcdserverpb::RangeRequest& range, int64_t revision, OnEvent on_event,
             std::function<void()> then);
  // Until all keys with `prefix` are gone that were created up to `revision`.
  void WaitUntilGone(const std::string& prefix, int64_t revision, std::function<void()> then);

  // A key of this request, which must not stay if it fails or is left: created at `revision`.
  void SetOwnKey(const std::string& key, int64_t revision);
  void KeepOwnKey() { own_revision_ = 0; }

  void Fail(const std::string& text) { stream_->Finish({KW_UNKNOWN, text}); }
  void Send(const google::protobuf::MessageLite& response);
  void Answer(const google::protobuf::MessageLite& response);

 private:
  void Ask(std::string_view path, const google::protobuf::MessageLite& request,
           std::function<void(std::string_view)> then);
  void StartCall(std::string_view path, const std::string& request);
  void DeleteOwnKey();

  struct RetryTimer : TimerWheel::Timer {
    Recipe* recipe = nullptr;
  };

  Stream* const stream_;
  std::unique_ptr<LocalCall> call_;                   // Of the step.
  std::function<bool(std::string_view)> on_message_;  // Of a watch. False: it is over.
  std::function<void(std::string_view)> then_;        // With the response.
  std::string response_;
  std::string repeatable_range_;  // The step's request, if it is a read that is repeated after Unavailable.
  RetryTimer retry_timer_;
  std::string own_key_;
  int64_t own_revision_ = 0;  // 0: there is none
  bool has_request_ = false;
  bool is_step_a_write_ = false;
};

// All keys with `prefix`, the one that was created first, or last, alone.
etcdserverpb::RangeRequest RangeOfPrefix(const std::string& prefix,
                                         etcdserverpb::RangeRequest::SortOrder order);

// A transaction that does something if `key` was created at `revision`; 0: if there is none.
etcdserverpb::TxnRequest IfCreatedAt(const std::string& key, int64_t revision);

// The handler of an RPC that IsRecipe().
std::unique_ptr<StreamHandler> MakeRecipe(Stream* stream);

}  // namespace keyway::api_etcd
