// SPDX-License-Identifier: Apache-2.0
//
// Asks the kernel and waits for the answer: for API plugins with a thread for each client. Kernel threads never wait.
// For clients that log in, use client_session.hpp instead.
//
//   Asker asker(host, {.kind = KW_CALLER_ANONYMOUS});
//   const Answer answer = asker.Range({.key = Slice(key)});
//   if (!answer.ok()) return Tell(answer.text());
//   for (size_t i = 0; i < answer->results[0].record_count; ++i) Tell(RecordOf(answer->results[0].records[i]).value);
#pragma once

#include <condition_variable>
#include <memory>
#include <mutex>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "keyway/cancel.h"
#include "keyway/error.hpp"
#include "keyway/etcd_error.h"
#include "keyway/kernel.h"
#include "keyway/log.hpp"
#include "keyway/record.h"

namespace keyway {

// All zero if it is malformed, which the kernel's own never are.
inline kw_record RecordOf(kw_slice record) {
  kw_record fields;
  kw_read_record(record, &fields);
  return fields;
}

// The `end` of the range of all keys with this prefix; the empty prefix has its range from "\0" on.
inline std::string EndOfPrefix(std::string_view prefix) {
  std::string end(prefix.substr(0, prefix.find_last_not_of('\xff') + 1));
  if (end.empty()) return std::string(1, '\0');
  end.back() = static_cast<char>(end.back() + 1);
  return end;
}

// The reply, which is released with it, or why there is none.
class Answer {
 public:
  Answer(kw_reply* maybe_reply, const kw_error& error) : reply_(maybe_reply), error_(error) {}

  bool ok() const { return error_.code == KW_OK; }
  const kw_error& error() const { return error_; }
  // Why there is no reply, for people. The kernel leaves it to its detail where etcd has a text for that.
  const char* text() const {
    const kw_etcd_error* const known = kw_find_etcd_error(error_.detail);
    return known != nullptr ? known->text : error_.text;
  }
  const kw_reply* operator->() const { return reply_.get(); }

 private:
  struct Release {
    void operator()(kw_reply* reply) const { reply->release(reply); }
  };
  std::unique_ptr<kw_reply, Release> reply_;
  kw_error error_;
};

// One question at a time; whoever has several threads that ask has an asker for each.
class Asker {
 public:
  // `caller`: who asks; its slices outlive this.
  Asker(const kw_host* host, const kw_caller& caller)
      : host_(host), kernel_(HostService<kw_kernel>(host, KW_KERNEL)), caller_(caller) {}
  Asker(const Asker&) = delete;
  Asker& operator=(const Asker&) = delete;

  // The caller of the following requests. Its slices must outlive them.
  void SetCaller(const kw_caller& caller) { caller_ = caller; }

  // `request`: a kw_request, or a struct that begins with one. Its head is filled in here. Answers within the
  // kernel's own time limit.
  template <typename Request>
  Answer Ask(uint16_t kind, Request* request) {
    auto* const head = reinterpret_cast<kw_request*>(request);
    head->size = sizeof(Request);
    head->kind = kind;
    head->caller = caller_;
    head->done = &Done;
    head->ctx = this;
    {
      std::lock_guard lock(mutex_);
      if (is_cancelled_) kw_cancel(head);
      asked_ = head;
      answer_.reset();
    }
    kernel_->submit(host_, &head, 1);
    std::unique_lock lock(mutex_);
    answered_.wait(lock, [&] { return answer_.has_value(); });
    asked_ = nullptr;
    return *std::exchange(answer_, std::nullopt);
  }

  Answer Range(const kw_range& range) {
    kw_range_request request = {};
    request.range = range;
    return Ask(KW_REQ_RANGE, &request);
  }
  // All of `ops` as one, if all of `compares` are true: else nothing, and the answer has not `succeeded`.
  Answer Transact(std::span<const kw_cmp> compares, std::span<const kw_op> ops) {
    kw_txn_request request = {};
    request.txn = {compares.data(), ops.data(), nullptr, compares.size(), ops.size(), 0};
    return Ask(KW_REQ_TXN, &request);
  }

  // [any] What is asked now, and all that is asked from now on, ends soon. For stop().
  void Cancel() {
    std::lock_guard lock(mutex_);
    is_cancelled_ = true;
    if (asked_ != nullptr) kw_cancel(asked_);
  }

 private:
  // [core]
  static void Done(kw_request* request, int32_t code, const kw_error* maybe_error, kw_reply* maybe_reply) {
    auto* const self = static_cast<Asker*>(request->ctx);
    kw_error error = maybe_error == nullptr ? NoError() : *maybe_error;
    error.code = code;
    std::lock_guard lock(self->mutex_);
    self->answer_.emplace(maybe_reply, error);
    self->answered_.notify_one();  // Under the lock: once it is free, the asker may end.
  }

  const kw_host* const host_;
  const kw_kernel* const kernel_;
  kw_caller caller_;
  std::mutex mutex_;  // Guards what follows.
  std::condition_variable answered_;
  std::optional<Answer> answer_;
  kw_request* asked_ = nullptr;
  bool is_cancelled_ = false;
};

}  // namespace keyway
