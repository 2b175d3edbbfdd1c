// SPDX-License-Identifier: Apache-2.0
#include "host/telemetry/quota_metrics.h"

#include <algorithm>
#include <cstddef>
#include <functional>
#include <string>
#include <string_view>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "kernel/base/bytes.h"

namespace keyway {
namespace {

constexpr size_t kPublishedQuotasMax = 100;
constexpr uint64_t kQuotaPauseMinNs = 500'000'000;
constexpr uint64_t kQuotaPauseMaxNs = 60'000'000'000;

double FindUsedRatio(const kw_quota& quota) {
  const auto divide = [](int64_t usage, int64_t limit) {
    return limit == 0 ? 0 : static_cast<double>(usage) / static_cast<double>(limit);
  };
  return std::max(divide(quota.usage.keys, quota.keys_max), divide(quota.usage.bytes, quota.bytes_max));
}

// A prefix can be long and binary, so it is cut and percent-encoded.
std::string MakePrefixLabel(std::string_view prefix) {
  constexpr size_t kLabelBytesMax = 128;
  constexpr std::string_view kPlainSigns = "/._:-";
  std::string label;
  for (const char character : prefix.substr(0, kLabelBytesMax)) {
    const auto byte = static_cast<unsigned char>(character);
    if (absl::ascii_isalnum(byte) || kPlainSigns.find(character) != std::string_view::npos) {
      label.push_back(character);
    } else {
      absl::StrAppend(&label, "%", absl::Hex(byte, absl::kZeroPad2));
    }
  }
  return label;
}

}  // namespace

QuotaMetrics::QuotaMetrics(MetricsRegistry* registry, LiveConfig* live) : registry_(registry) {
  collector_ = registry->AddCollector([this](MetricSink& sink) { Collect(&sink); });
  live->SubscribeToRules(KW_RULE_QUOTA, [this](const auto& rules) { has_rules_.store(!rules.empty()); });
}

QuotaMetrics::~QuotaMetrics() {
  registry_->RemoveCollector(collector_);
  if (kw_reply* const reply = reply_.load(); reply != nullptr) reply->release(reply);
}

void QuotaMetrics::Poll(core::MemberHandle* node, uint64_t now_ns) {
  if (is_measuring_.load()) return;
  if (kw_reply* const reply = reply_.exchange(nullptr); reply != nullptr) {
    Publish(*reply);
    // Measuring millions of children takes seconds, and must not keep the core busy. The time between two polls is no
    // part of that cost.
    const uint64_t elapsed_ns = now_ns - started_ns_;
    const uint64_t cost_ns = elapsed_ns - std::min(elapsed_ns, kQuotaPauseMinNs / 2);
    next_start_ns_ = now_ns + std::clamp(20 * cost_ns, kQuotaPauseMinNs, kQuotaPauseMaxNs);
    reply->release(reply);
  }
  if (!has_rules_.load()) {
    const std::lock_guard lock(mutex_);
    rows_.clear();
    return;
  }
  if (now_ns < next_start_ns_) return;
  started_ns_ = now_ns;
  next_start_ns_ = now_ns + kQuotaPauseMinNs;
  request_ = {};
  kw_request* const request = &request_.req;
  request->size = sizeof request_;
  request->kind = KW_REQ_QUOTA_USAGE;
  request->flags = KW_REQ_SERIALIZABLE;
  request->caller.kind = KW_CALLER_INTERNAL;
  request->ctx = this;
  request->done = [](kw_request* self, int32_t /*code*/, const kw_error* /*error*/, kw_reply* reply) {
    auto* const metrics = static_cast<QuotaMetrics*>(self->ctx);
    metrics->reply_.store(reply);
    metrics->is_measuring_.store(false);
  };
  is_measuring_.store(true);
  node->Submit(&request, 1);
}

void QuotaMetrics::Publish(const kw_reply& reply) {
  std::vector<kw_quota> quotas(reply.quotas, reply.quotas + reply.quota_count);
  std::ranges::stable_sort(quotas, std::greater<>(), FindUsedRatio);
  quotas.resize(std::min(quotas.size(), kPublishedQuotasMax));
  // Metrics need no login, and a prefix often names a tenant.
  const bool shows_prefixes = reply.auth->is_enabled == 0;
  std::vector<Row> rows;
  for (const kw_quota& quota : quotas) {
    MetricLabels labels = {{"mode", (quota.flags & KW_QUOTA_REPORT_ONLY) != 0 ? "report-only" : "enforced"},
                           {"prefix", shows_prefixes ? MakePrefixLabel(ToView(quota.usage.prefix)) : ""},
                           {"rule", absl::StrCat(absl::Hex(quota.id))},
                           {"scope", (quota.flags & KW_QUOTA_EACH_CHILD) != 0 ? "each-child" : "prefix"}};
    rows.push_back({std::move(labels), quota});
  }
  const std::lock_guard lock(mutex_);
  rows_ = std::move(rows);
}

void QuotaMetrics::Collect(MetricSink* sink) {
  const std::lock_guard lock(mutex_);
  for (const auto& [labels, quota] : rows_) {
    sink->Gauge(
        "keyway_prefix_quota_used_ratio",
        "The used fraction of a storage quota, by keys or by bytes, whichever is higher. The 100 fullest "
        "quotas have metrics.",
        FindUsedRatio(quota), labels);
    sink->Gauge("keyway_prefix_quota_keys",
                "Live keys under a storage quota's prefix, or in its largest child.",
                static_cast<double>(quota.usage.keys), labels);
    sink->Gauge("keyway_prefix_quota_bytes",
                "Live bytes under a storage quota's prefix, or in its largest child.",
                static_cast<double>(quota.usage.bytes), labels);
    sink->Gauge("keyway_prefix_quota_keys_max", "A storage quota's limit of keys. 0 means no limit.",
                static_cast<double>(quota.keys_max), labels);
    sink->Gauge("keyway_prefix_quota_bytes_max", "A storage quota's limit of bytes. 0 means no limit.",
                static_cast<double>(quota.bytes_max), labels);
    sink->Counter("keyway_prefix_quota_violations_total",
                  "Writes over a storage quota's limit. They were refused, unless the quota is report-only.",
                  static_cast<double>(quota.violations), labels);
  }
}

}  // namespace keyway
