// SPDX-License-Identifier: Apache-2.0
#include "api_server.h"

#include <string>
#include <string_view>
#include <utility>

#include "messages.h"

namespace keyway::kubeload {

ApiServer::ApiServer(Model* model, size_t index)
    : model_(model), event_channel_(model->client.AddChannel(index)) {
  const Release release = index < model->shape.old_api_servers ? Release::k136 : Release::k138;
  for (const Kind kind : kWatchedKinds) {
    watchers_.emplace_back(
        model, Resource{model->client.AddChannel(index), release, std::string(PrefixOf(kind)), kind});
  }
  while (watchers_.size() < kCachedTypes) {
    std::string prefix = "/registry/quiet-";
    prefix.append(std::to_string(watchers_.size())).append("/");
    watchers_.emplace_back(
        model, Resource{model->client.AddChannel(index), release, std::move(prefix), std::nullopt});
  }
}

void ApiServer::Start() {
  model_->client.ReplaceConnection(event_channel_);
  for (Watcher& watcher : watchers_) {
    model_->client.ReplaceConnection(watcher.resource().channel);
    watcher.Start();
  }
}

void ApiServer::GrantEventLease() {
  model_->client.Call(event_channel_, kGrantPath, EncodeGrant(model_->shape.event_ttl_s),
                      [this](std::string_view reply) { event_lease_ = GrantedLease(reply); });
}

}  // namespace keyway::kubeload
