// SPDX-License-Identifier: Apache-2.0
#include "host/admission/stand_in_requests.h"

#include <utility>

#include "kernel/base/bytes.h"
#include "keyway/request_arrival.h"

namespace keyway::admission {
namespace {

struct FilteredLeaseQuery {
  static void Finish(kw_request* request, int32_t code, const kw_error* error, kw_reply* reply) {
    const std::unique_ptr<FilteredLeaseQuery> self(static_cast<FilteredLeaseQuery*>(request->ctx));
    if (reply != nullptr) {
      // The kernel has allocated both for this reply alone.
      auto* const lease = const_cast<kw_lease_info*>(reply->lease);
      auto* const keys = const_cast<kw_slice*>(lease->keys);
      const std::span<const kw_slice> allowed = GetLeaseKeys(self->allowed);
      auto next = allowed.begin();
      const auto is_new = [&](kw_slice key) {
        while (next != allowed.end() && IsKeyBefore(*next, key)) ++next;
        return next == allowed.end() || IsKeyBefore(key, *next);
      };
      size_t kept = 0;
      for (size_t i = 0; i < lease->key_count; ++i) {
        if (!is_new(keys[i])) keys[kept++] = keys[i];
      }
      lease->key_count = kept;
    }
    self->original->done(self->original, code, error, reply);
  }

  kw_lease_request copy;
  kw_request* original;
  OwnedReply allowed;
};

struct PlainInspection {
  static void Finish(kw_request* request, int32_t code, const kw_error* error, kw_reply* reply) {
    const std::unique_ptr<PlainInspection> self(static_cast<PlainInspection*>(request->ctx));
    self->original->done(self->original, code, error, reply);
  }

  kw_inspect_request copy;
  kw_request* original;
};

}  // namespace

std::span<const kw_slice> GetLeaseKeys(const OwnedReply& reply) {
  if (reply == nullptr) return {};
  return {reply->lease->keys, reply->lease->key_count};
}

bool IsKeyBefore(kw_slice a, kw_slice b) { return ToView(a) < ToView(b); }

kw_request* MakeFilteredLeaseQuery(kw_request* original, OwnedReply allowed) {
  auto* const query = new FilteredLeaseQuery{*reinterpret_cast<const kw_lease_request*>(original), original,
                                             std::move(allowed)};
  query->copy.req.ctx = query;
  query->copy.req.done = &FilteredLeaseQuery::Finish;
  TakeArrival(original, 0);  // The copy has the time, and the plugin may use the original again.
  return &query->copy.req;
}

kw_request* MakePlainInspection(kw_request* original) {
  auto* const query = new PlainInspection{*reinterpret_cast<const kw_inspect_request*>(original), original};
  query->copy.req.flags |= kPlainViewFlag;
  query->copy.req.ctx = query;
  query->copy.req.done = &PlainInspection::Finish;
  TakeArrival(original, 0);  // The copy has the time, and the plugin may use the original again.
  return &query->copy.req;
}

}  // namespace keyway::admission
