// SPDX-License-Identifier: Apache-2.0
#include "fill.h"

#include <algorithm>
#include <string>

#include "messages.h"

namespace keyway::kubeload {
namespace {

constexpr size_t kFillCallsMax = 16;
constexpr uint64_t kFillOperationsMax = 125;  // etcd allows 128.
constexpr uint64_t kFillBytesMax = 500'000;
constexpr uint64_t kEventsPerLease = 1000;
constexpr uint64_t kShortestTtlSeconds = 10;
constexpr double kFillTimeoutSeconds = 120;

bool PutObjects(Model* model, Channel channel, Kind kind, uint64_t begin, uint64_t end, int64_t version,
                uint64_t lease) {
  const uint64_t batch =
      std::clamp<uint64_t>(kFillBytesMax / model->objects.value_bytes(kind), 1, kFillOperationsMax);
  Client& client = model->client;
  const Objects& objects = model->objects;
  std::string txn;
  for (uint64_t first = begin; first < end; first += batch) {
    const uint64_t limit = std::min(end, first + batch);
    txn.clear();
    for (uint64_t number = first; number < limit; ++number) {
      AppendPutOp(&txn, objects.MakeKey(kind, number).view(), objects.value_bytes(kind), lease,
                  [&] { objects.AppendValue(&txn, kind, number, version, 0); });
    }
    if (!client.PollUntil("the fill", kFillTimeoutSeconds,
                          [&] { return client.open_calls() < kFillCallsMax; }))
      break;
    client.Call(channel, kTxnPath, txn, [=](std::string_view reply) {
      const int64_t revision = ReplyRevision(reply);
      model->NoteRevision(revision);
      for (uint64_t number = first; number < limit && kind != kEvent; ++number)
        model->states[kind][number] = {revision, version};
    });
  }
  return client.ok();
}

bool AwaitPuts(Model* model) {
  return model->client.PollUntil("the fill", kFillTimeoutSeconds,
                                 [&] { return model->client.open_calls() == 0; });
}

// Each pass writes the next version of the pods, and so turns the previous one into history. The last pass may be partial.
bool PutPods(Model* model, Channel channel) {
  const Shape& shape = model->shape;
  uint64_t puts_left = shape.pods + shape.history_bytes / shape.object_bytes;
  for (int64_t version = 1; puts_left > 0; ++version) {
    const uint64_t count = std::min(puts_left, shape.pods);
    if (!PutObjects(model, channel, kPod, 0, count, version, 0) || !AwaitPuts(model)) return false;
    puts_left -= count;
  }
  return true;
}

// The leases expire evenly over one TTL. The shortest ones are granted last, so that they outlast the fill.
bool PutEvents(Model* model, Channel channel) {
  const Shape& shape = model->shape;
  for (uint64_t first = 0; first < shape.events; first += kEventsPerLease) {
    const uint64_t elapsed_s = shape.duration_s == 0 ? 0 : shape.event_ttl_s * first / shape.events;
    uint64_t lease = 0;
    model->client.Call(channel, kGrantPath,
                       EncodeGrant(std::max(kShortestTtlSeconds, shape.event_ttl_s - elapsed_s)),
                       [&lease](std::string_view reply) { lease = GrantedLease(reply); });
    if (!model->client.PollUntil("a lease grant", kFillTimeoutSeconds, [&] { return lease != 0; }))
      return false;
    PutObjects(model, channel, kEvent, first, std::min(shape.events, first + kEventsPerLease), 1, lease);
  }
  return model->client.ok();
}

}  // namespace

bool FillStore(Model* model) {
  const Shape& shape = model->shape;
  const Channel channel = model->client.AddChannel(0);
  const bool is_filled = PutPods(model, channel) && PutObjects(model, channel, kNode, 0, shape.nodes, 1, 0) &&
                         PutObjects(model, channel, kNodeLease, 0, shape.nodes, 1, 0) &&
                         PutEvents(model, channel) && AwaitPuts(model);
  model->client.Disconnect(channel);
  return is_filled;
}

}  // namespace keyway::kubeload
