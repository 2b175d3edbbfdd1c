// SPDX-License-Identifier: Apache-2.0
#include "migrate/metrics.h"

#include <event2/buffer.h>
#include <event2/event.h>
#include <event2/http.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "absl/strings/numbers.h"

namespace keyway::ctl::migrate {

void LagMeter::AddSample(int64_t primary_revision, Clock::time_point now) {
  constexpr size_t kSamplesMax = 10'000;
  constexpr std::chrono::seconds kRateWindow{5};
  if (primary_revision > last_.revision) {
    // A dropped sample makes its revisions count as younger than they are, which matters little after so long.
    if (unreached_.size() == kSamplesMax) unreached_.pop_back();
    unreached_.push_back({primary_revision, now});
  }
  last_ = {primary_revision, now};
  if (rate_start_.revision == 0) rate_start_ = last_;
  if (now - rate_start_.time < kRateWindow) return;
  const double seconds = std::chrono::duration<double>(now - rate_start_.time).count();
  const auto count = static_cast<double>(primary_revision - rate_start_.revision);
  peak_rate_ = std::max(peak_rate_, static_cast<int64_t>(count / seconds));
  rate_start_ = last_;
}

double LagMeter::MeasureLagSeconds(int64_t copy_revision, Clock::time_point now) {
  while (!unreached_.empty() && unreached_.front().revision <= copy_revision) unreached_.pop_front();
  return unreached_.empty() ? 0 : std::chrono::duration<double>(now - unreached_.front().time).count();
}

std::string FormatMetrics(const TrialMetrics& metrics) {
  std::string page;
  const auto add_head = [&page](const char* name, const char* help) {
    absl::StrAppend(&page, "# HELP keyway_migration_", name, " ", help, "\n# TYPE keyway_migration_", name,
                    " gauge\n");
  };
  const auto add = [&](const char* name, const char* help, const auto& value) {
    add_head(name, help);
    absl::StrAppend(&page, "keyway_migration_", name, " ", +value, "\n");
  };
  add_head("phase", "The phase of the migration, and the cluster that serves.");
  absl::StrAppend(&page, "keyway_migration_phase{phase=\"", std::string(NamePhase(metrics.situation.phase)),
                  "\",primary=\"", metrics.situation.primary == Side::kOld ? "old" : "new", "\"} 1\n");
  add_head("cluster_up", "1 if the cluster responds.");
  for (const Side side : kSides) {
    absl::StrAppend(&page, "keyway_migration_cluster_up{cluster=\"", side == Side::kOld ? "old" : "new",
                    "\"} ", +metrics.is_reachable[side], "\n");
  }
  add("replicating", "1 if this process is replicating.", metrics.is_replicating);
  add("trial_machines", "Machines whose trial reaches both clusters.", metrics.trial_machines);
  add("diverged", "1 if the copy has writes that the primary lacks.", metrics.has_diverged);
  add("overtaken", "1 if the primary has compacted changes that the copy needs.", metrics.is_overtaken);
  add("users_differ", "1 if the users and roles could not be copied.", metrics.users_differ);
  add("primary_revision", "The revision of the cluster that serves.", metrics.primary_revision);
  add("copy_revision", "The revision of the copy.", metrics.copy_revision);
  add("lag_revisions", "Revisions that the copy lacks.",
      std::max<int64_t>(metrics.primary_revision - metrics.copy_revision, 0));
  add("lag_seconds", "Age of the oldest revision that the copy lacks.", metrics.lag_seconds);
  add("verified_revision", "The last revision at which every key was compared.", metrics.verified.value);
  add("verified_timestamp_seconds", "Unix time of that comparison.", metrics.verified.extra);
  add("copy_quota_ratio", "The copy's size divided by its quota, or 0 without a quota.",
      metrics.copy_quota_ratio);
  return page;
}

MetricsServer::MetricsServer()
    : loop_(event_base_new(), event_base_free), http_(evhttp_new(loop_.get()), evhttp_free) {}

absl::Status MetricsServer::Listen(const std::string& address) {
  const size_t colon = address.rfind(':');
  uint32_t port = 0;
  if (colon == std::string::npos || !absl::SimpleAtoi(address.substr(colon + 1), &port) || port == 0 ||
      port > 65535) {
    return absl::InvalidArgumentError("--metrics-address must be HOST:PORT, but is \"" + address + "\"");
  }
  std::string host = colon == 0 ? "0.0.0.0" : address.substr(0, colon);
  if (host.starts_with('[') && host.ends_with(']')) host = host.substr(1, host.size() - 2);
  errno = EADDRNOTAVAIL;  // A failed name lookup sets none.
  if (evhttp_bind_socket(http_.get(), host.c_str(), static_cast<uint16_t>(port)) != 0) {
    return absl::FailedPreconditionError("cannot listen on --metrics-address " + address + ": " +
                                         std::strerror(errno));
  }
  evhttp_set_allowed_methods(http_.get(), EVHTTP_REQ_GET | EVHTTP_REQ_HEAD);
  evhttp_set_max_headers_size(http_.get(), 16 << 10);
  evhttp_set_max_body_size(http_.get(), 0);
  evhttp_set_timeout(http_.get(), 10);
  const auto respond = [](evhttp_request* request, void* argument) {
    auto* const self = static_cast<MetricsServer*>(argument);
    const std::lock_guard lock(self->mutex_);
    evhttp_add_header(evhttp_request_get_output_headers(request), "Content-Type",
                      "text/plain; version=0.0.4");
    evbuffer_add(evhttp_request_get_output_buffer(request), self->page_.data(), self->page_.size());
    evhttp_send_reply(request, HTTP_OK, "OK", nullptr);
  };
  evhttp_set_cb(http_.get(), "/metrics", respond, this);
  const auto stop = [](evutil_socket_t, short, void* loop) {
    event_base_loopbreak(static_cast<event_base*>(loop));
  };
  event_base_once(loop_.get(), worker_.stop_descriptor(), EV_READ, stop, loop_.get(), nullptr);
  worker_.Start({}, [this] {
    event_base_dispatch(loop_.get());
    return false;
  });
  return absl::OkStatus();
}

void MetricsServer::Publish(const TrialMetrics& metrics) {
  std::string page = FormatMetrics(metrics);
  const std::lock_guard lock(mutex_);
  page_.swap(page);
}

}  // namespace keyway::ctl::migrate
