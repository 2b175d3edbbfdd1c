// SPDX-License-Identifier: Apache-2.0
#include "watcher.h"

#include <algorithm>
#include <cstdio>
#include <thread>

namespace keyway::ctl {

int64_t Watcher::Add(etcdserverpb::WatchCreateRequest create) {
  const int64_t id = static_cast<int64_t>(watches_.size()) + 1;
  create.set_watch_id(id);
  if (rpc_ != nullptr) Send(create);
  watches_.push_back(std::move(create));
  return id;
}

void Watcher::Send(const etcdserverpb::WatchCreateRequest& create) {
  etcdserverpb::WatchRequest request;
  *request.mutable_create_request() = create;
  rpc_->Send(request, false);
}

void Watcher::AskProgress() {
  etcdserverpb::WatchRequest request;
  request.mutable_progress_request();
  if (rpc_ != nullptr) rpc_->Send(request, false);
}

int Watcher::Begin() {
  while (true) {
    const int code = client_.Connect();
    if (code == kOk) break;
    if (!has_worked_) return code;
    std::this_thread::sleep_for(pause_);  // Spares a member that refuses at once.
    pause_ = std::min(pause_ * 2, std::chrono::milliseconds(1000));
  }
  pause_ = std::chrono::milliseconds(50);
  rpc_ = client_.Start(kWatch);
  for (const auto& create : watches_) {
    if (!create.key().empty()) Send(create);
  }
  return kOk;
}

int Watcher::Next(etcdserverpb::WatchResponse* response) {
  while (true) {
    if (rpc_ == nullptr) {
      if (const int code = Begin(); code != kOk) return code;
    }
    if (rpc_->Receive(response)) {
      has_worked_ = true;
      const size_t index = static_cast<size_t>(response->watch_id()) - 1;
      if (index >= watches_.size()) return kOk;
      etcdserverpb::WatchCreateRequest& create = watches_[index];
      // While a member still tells history, its header names what the store has reached, not what was told. No
      // watch here asks for fragments: each revision is whole.
      const auto& events = response->events();
      const int64_t reached =
          events.empty() ? response->header().revision() : events.rbegin()->kv().mod_revision();
      const int64_t next = reached + 1;
      if (response->canceled()) {
        create.clear_key();
      } else if (!response->created()) {
        create.set_start_revision(std::max(create.start_revision(), next));
      } else {
        // From here on nothing may be missed, even if the connection goes before the first event.
        if (create.start_revision() == 0) create.set_start_revision(next);
        continue;
      }
      return kOk;
    }
    if (!rpc_->has_ended()) return kInterrupted;
    const int code = client_.Keep(rpc_->status());
    if (code == kError || !has_worked_) return code == kOk ? static_cast<int>(kBadConnection) : code;
    rpc_ = nullptr;
    std::fprintf(stderr, "Connection lost (%s); resuming the watch\n", client_.error().c_str());
    std::this_thread::sleep_for(pause_);  // As in Begin().
  }
}

}  // namespace keyway::ctl
