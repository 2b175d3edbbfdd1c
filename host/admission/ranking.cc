// SPDX-License-Identifier: Apache-2.0
#include "host/admission/ranking.h"

#include <algorithm>
#include <deque>
#include <functional>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "keyway/admission.hpp"
#include "limits/usage_order.h"

namespace keyway::admission {
namespace {

// After this many records in a window, only a random sample of the cheap records updates the tables.
constexpr uint64_t kExactRecordsPerWindow = 20'000;
constexpr uint64_t kSamplingFactor = 16;
constexpr uint64_t kSampledScoreMax = 16;
constexpr size_t kRecordedDepth = 2, kRecordedRowsPerOrder = 4;

// Returns a rough cost in units of a small request. It is at least 1.
uint64_t ComputeScore(const Load& load) {
  return 1 + (load.request_bytes + load.response_bytes + load.watch_bytes) / 2048 +
         (load.visited_keys + load.watch_events) / 16;
}

Ranking::Rows SelectRows(const std::map<std::string_view, Load>& loads, size_t rows_per_order) {
  std::vector<const std::pair<const std::string_view, Load>*> rows;
  std::vector<std::array<uint64_t, KW_USAGE_END>> figures;
  for (const auto& row : loads) {
    rows.push_back(&row);
    figures.push_back(row.second.ToFigures());
  }
  const auto get_figures = [&figures](size_t i) -> const auto& { return figures[i]; };
  Ranking::Rows selected;
  for (const size_t i : limits::SelectHeaviestRows(rows.size(), rows_per_order, get_figures)) {
    selected.emplace_back(rows[i]->first, rows[i]->second);
  }
  return selected;
}

std::string FormatLoad(const Load& load) {
  return absl::StrCat("[", absl::StrJoin(load.ToFigures(), ","), "]");
}

std::string FormatRows(const Ranking::Rows& rows) {
  std::string json = "[";
  for (const auto& [name, load] : rows) {
    absl::StrAppend(&json, json.size() == 1 ? "[\"" : ",[\"", absl::BytesToHexString(name), "\",",
                    FormatLoad(load), "]");
  }
  return json + "]";
}

}  // namespace

void Load::AddScaled(const Load& other, uint64_t factor) {
  requests += other.requests * factor;
  request_bytes += other.request_bytes * factor;
  response_bytes += other.response_bytes * factor;
  visited_keys += other.visited_keys * factor;
  watch_events += other.watch_events * factor;
  watch_bytes += other.watch_bytes * factor;
  refused_requests += other.refused_requests * factor;
  logins += other.logins * factor;
  connections += other.connections * factor;
  watches += other.watches * factor;
  leases += other.leases * factor;
}

std::array<uint64_t, KW_USAGE_END> Load::ToFigures() const {
  return {requests,         request_bytes, response_bytes, visited_keys, watch_events, watch_bytes,
          refused_requests, logins,        connections,    watches,      leases};
}

std::string_view CutPrefix(std::string_view key, size_t depth) {
  constexpr size_t kSearchedBytesMax = 256;
  if (key == std::string_view("\0", 1)) return {};  // A range of all keys starts here.
  key = key.substr(0, kSearchedBytesMax);
  size_t end = 0;
  for (size_t slash = key.find('/', 1); slash != std::string_view::npos && depth != 0; --depth) {
    end = slash + 1;
    slash = key.find('/', end);
  }
  if (end != 0) return key.substr(0, end);
  const size_t colon = key.find(':');
  return key.substr(0, colon == std::string_view::npos ? key.find_first_of("0123456789") : colon + 1);
}

void Ranking::Table::AddLoad(std::string_view name, const Load& load, uint64_t factor) {
  name = name.substr(0, kNameBytesMax);
  const uint64_t hash = std::hash<std::string_view>()(name);
  Set& set = sets_[hash % kSets];
  auto way = static_cast<size_t>(std::ranges::find(set.hashes, hash) - set.hashes.begin());
  const bool is_new = way == kWays || set.scores[way] == 0;
  if (is_new) way = static_cast<size_t>(std::ranges::min_element(set.scores) - set.scores.begin());
  Entry& entry = entries_[hash % kSets * kWays + way];
  if (is_new) {
    set.hashes[way] = hash;
    entry.load = {};
    entry.name_bytes = name.size();
    std::ranges::copy(name, entry.name.begin());
  }
  set.scores[way] += ComputeScore(load) * factor;
  entry.load.AddScaled(load, factor);
}

void Ranking::Table::AddRowsTo(std::map<std::string_view, Load>* rows) const {
  for (size_t i = 0; i < entries_.size(); ++i) {
    if (sets_[i / kWays].scores[i % kWays] == 0) continue;
    const Entry& entry = entries_[i];
    (*rows)[std::string_view(entry.name.data(), entry.name_bytes)].AddScaled(entry.load, 1);
  }
}

void Ranking::Window::Clear() {
  total = {};
  record_count = 0;
  users.Clear();
  addresses.Clear();
  uses.Clear();
  for (Table& table : prefixes) table.Clear();
}

void Ranking::AdvanceWindow(uint64_t now_ns) {
  if (now_ns < window_start_ns_ + kWindowNs) return;
  const uint64_t window_count = (now_ns - window_start_ns_) / kWindowNs;
  window_start_ns_ += window_count * kWindowNs;
  has_previous_ = true;
  is_previous_taken_ = false;
  std::swap(current_, previous_);
  current_->Clear();
  if (window_count > 1) previous_->Clear();
}

void Ranking::AddLoad(const kw_caller& caller, std::string_view key, const Load& load, uint64_t now_ns) {
  AdvanceWindow(now_ns);
  Window& window = *current_;
  window.total.AddScaled(load, 1);
  const bool is_sampled =
      ++window.record_count > kExactRecordsPerWindow && ComputeScore(load) <= kSampledScoreMax;
  if (is_sampled && random_() % kSamplingFactor != 0) return;
  const uint64_t factor = is_sampled ? kSamplingFactor : 1;
  window.users.AddLoad(ExtractUserName(caller), load, factor);
  window.addresses.AddLoad(ExtractHost(caller), load, factor);
  for (size_t i = 0; i < kDepthMax; ++i) window.prefixes[i].AddLoad(CutPrefix(key, i + 1), load, factor);
  if (key.empty()) return;
  use_name_.assign(ExtractHost(caller)).append(1, '\0');
  use_name_.append(ExtractUserName(caller).substr(0, kNameBytesMax / 2)).append(1, '\0');
  window.uses.AddLoad(use_name_.append(CutPrefix(key, kDepthMax)), load, factor);
}

Ranking::Report Ranking::SumWindows(std::initializer_list<const Window*> windows, size_t depth,
                                    size_t rows_per_order) const {
  Report report;
  std::map<std::string_view, Load> users, addresses, prefixes;
  for (const Window* window : windows) {
    report.total.AddScaled(window->total, 1);
    window->users.AddRowsTo(&users);
    window->addresses.AddRowsTo(&addresses);
    window->prefixes[depth - 1].AddRowsTo(&prefixes);
  }
  const auto add_holdings = [&](std::string_view user, std::string_view host, const Load& held) {
    for (Load* sum : {&report.total, &users[user.substr(0, kNameBytesMax)], &addresses[host]})
      sum->AddScaled(held, 1);
  };
  for (const auto& [client, counts] : holders_.clients()) {
    add_holdings(client.first, client.second, {.watches = counts.watches, .leases = counts.leases});
  }
  std::deque<std::string> names;  // The maps point into these.
  if (list_connections_) {
    list_connections_([&](kw_slice user, kw_slice address, uint64_t count) {
      kw_caller caller = {};
      caller.address = address;
      const std::string& user_name = names.emplace_back(View(user));
      add_holdings(user_name, names.emplace_back(ExtractHost(caller)), {.connections = count});
    });
  }
  report.users = SelectRows(users, rows_per_order);
  report.addresses = SelectRows(addresses, rows_per_order);
  report.prefixes = SelectRows(prefixes, rows_per_order);
  return report;
}

Ranking::Report Ranking::BuildReport(size_t depth, uint64_t now_ns) {
  AdvanceWindow(now_ns);
  Report report = SumWindows({current_.get(), previous_.get()}, depth, kRowsPerOrder);
  report.duration_ns = MeasureDuration(now_ns);
  return report;
}

Ranking::Report Ranking::BuildPrefixReport(std::string_view prefix, const Holders::Clients& holders,
                                           uint64_t now_ns) {
  AdvanceWindow(now_ns);
  // The table knows keys only down to kDepthMax, so a deeper prefix also gets the clients of its neighbors.
  if (const std::string_view cut = CutPrefix(prefix, kDepthMax); cut != CutPrefix(prefix, kDepthMax - 1))
    prefix = cut;
  Report report;
  report.duration_ns = MeasureDuration(now_ns);
  std::map<std::string_view, Load> uses, users, addresses;
  const auto add = [&](std::string_view user, std::string_view host, const Load& load) {
    for (Load* sum : {&report.total, &users[user], &addresses[host]}) sum->AddScaled(load, 1);
  };
  current_->uses.AddRowsTo(&uses);
  previous_->uses.AddRowsTo(&uses);
  for (const auto& [name, load] : uses) {
    const size_t user_start = name.find('\0') + 1, prefix_start = name.find('\0', user_start) + 1;
    if (prefix_start == 0 || !name.substr(prefix_start).starts_with(prefix)) continue;
    add(name.substr(user_start, prefix_start - 1 - user_start), name.substr(0, user_start - 1), load);
  }
  for (const auto& [client, counts] : holders)
    add(client.first, client.second, {.watches = counts.watches, .leases = counts.leases});
  report.users = SelectRows(users, kRowsPerOrder);
  report.addresses = SelectRows(addresses, kRowsPerOrder);
  return report;
}

uint64_t Ranking::MeasureDuration(uint64_t now_ns) const {
  return now_ns - std::min(now_ns, window_start_ns_) + (has_previous_ ? kWindowNs : 0);
}

std::optional<Ranking::Report> Ranking::TakeFinishedWindow(uint64_t now_ns) {
  AdvanceWindow(now_ns);
  if (std::exchange(is_previous_taken_, true)) return std::nullopt;
  Report report = SumWindows({previous_.get()}, kRecordedDepth, kRecordedRowsPerOrder);
  report.duration_ns = kWindowNs;
  return report;
}

std::vector<kw_usage> ListUsage(const Ranking::Report& report) {
  std::vector<kw_usage> list;
  const auto add = [&list](uint32_t subject, std::string_view name, const Load& load) {
    list.push_back({subject, 0, Slice(name), {}});
    std::ranges::copy(load.ToFigures(), list.back().figures);
  };
  add(KW_USAGE_OF_ALL, "", report.total);
  for (const auto& [name, load] : report.users) add(KW_USAGE_OF_USER, name, load);
  for (const auto& [name, load] : report.addresses) add(KW_USAGE_OF_ADDRESS, name, load);
  for (const auto& [name, load] : report.prefixes) add(KW_USAGE_OF_PREFIX, name, load);
  return list;
}

std::string FormatRankingFields(const Ranking::Report& report) {
  return absl::StrCat(R"("duration_ns":)", report.duration_ns, R"(,"total":)", FormatLoad(report.total),
                      R"(,"users":)", FormatRows(report.users), R"(,"addresses":)",
                      FormatRows(report.addresses), R"(,"prefixes":)", FormatRows(report.prefixes));
}

}  // namespace keyway::admission
