// SPDX-License-Identifier: Apache-2.0
//
// Ranking keeps the recent load of the heaviest users, addresses and key prefixes in a fixed amount of memory. Its
// reports add the connections, watches and leases that clients hold. It belongs to the core thread.
//
// Each list is a set-associative variant of the Space-Saving algorithm (Metwally, Agrawal and El Abbadi, 2005). A new name
// replaces the name with the lowest score in its set, and inherits that score but not the figures. A heavy consumer
// therefore stays however many light ones there are. Rates cover the current window and the previous one.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <random>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "host/admission/holders.h"
#include "keyway/kernel.h"
#include "keyway/recorder.h"

namespace keyway::admission {

struct Load {
  uint64_t requests = 0, request_bytes = 0, response_bytes = 0, visited_keys = 0;
  uint64_t watch_events = 0, watch_bytes = 0, refused_requests = 0, logins = 0;
  uint64_t connections = 0, watches = 0,
           leases = 0;  // Only a report has these, and they describe its moment.

  void AddScaled(const Load& other, uint64_t factor);
  // Returns the fields in the order of KW_USAGE_.
  [[nodiscard]] std::array<uint64_t, KW_USAGE_END> ToFigures() const;
};

// Returns the key up to its `depth`-th slash, or up to its last one. A leading slash does not count. A key without a slash
// ends after its first colon or before its first digit, so that "user:7" and "key0042" form groups too.
std::string_view CutPrefix(std::string_view key, size_t depth);

class Ranking {
 public:
  static constexpr uint64_t kWindowNs = 3'000'000'000;
  static constexpr size_t kDepthMax = 4;
  static constexpr size_t kRowsPerOrder = 50;

  using Rows = std::vector<std::pair<std::string, Load>>;
  struct Report {
    uint64_t duration_ns = 0;  // The time that the figures cover.
    Load total;
    // The first kRowsPerOrder names by each order that `keywayctl top` offers.
    Rows users, addresses, prefixes;
  };

  // Has the arguments of kw_connection_source.list().
  using ConnectionVisitor = std::function<void(kw_slice user, kw_slice address, uint64_t connection_count)>;

  explicit Ranking(uint64_t now_ns) : window_start_ns_(now_ns) {}

  Holders& holders() { return holders_; }
  void SetConnectionLister(std::function<void(ConnectionVisitor)> list) {
    list_connections_ = std::move(list);
  }

  void AddLoad(const kw_caller& caller, std::string_view key, const Load& load, uint64_t now_ns);
  // `depth` is between 1 and kDepthMax.
  Report BuildReport(size_t depth, uint64_t now_ns);
  // Returns the users and addresses whose recent requests began with a key under `prefix`, and those of `holders`.
  Report BuildPrefixReport(std::string_view prefix, const Holders::Clients& holders, uint64_t now_ns);
  // Returns a short report of the last complete window, with prefixes of depth 2, unless it has been returned before.
  std::optional<Report> TakeFinishedWindow(uint64_t now_ns);

 private:
  static constexpr size_t kNameBytesMax = 256;

  class Table {
   public:
    void AddLoad(std::string_view name, const Load& load, uint64_t factor);
    void AddRowsTo(std::map<std::string_view, Load>* rows) const;
    void Clear() { sets_.fill({}); }

   private:
    static constexpr size_t kSets = 32, kWays = 8;
    struct Set {
      std::array<uint64_t, kWays> hashes, scores;  // A score of 0 marks an unused way.
    };
    struct Entry {
      Load load;
      size_t name_bytes;
      std::array<char, kNameBytesMax> name;
    };
    std::array<Set, kSets> sets_ = {};
    std::array<Entry, kSets * kWays> entries_ = {};
  };
  struct Window {
    Load total;
    uint64_t record_count = 0;
    Table users, addresses;
    std::array<Table, kDepthMax> prefixes;
    Table uses;  // By address, user and deepest prefix, which zero bytes separate.

    void Clear();
  };

  void AdvanceWindow(uint64_t now_ns);
  [[nodiscard]] uint64_t MeasureDuration(uint64_t now_ns) const;
  Report SumWindows(std::initializer_list<const Window*> windows, size_t depth, size_t rows_per_order) const;

  uint64_t window_start_ns_;
  bool has_previous_ = false;
  bool is_previous_taken_ = true;
  Holders holders_;
  std::string use_name_;  // AddLoad() reuses its memory.
  std::function<void(ConnectionVisitor)> list_connections_;
  std::unique_ptr<Window> current_ = std::make_unique<Window>(), previous_ = std::make_unique<Window>();
  std::minstd_rand random_{static_cast<uint32_t>(window_start_ns_)};
};

// Returns the total and all rows, whose names point into `report`.
std::vector<kw_usage> ListUsage(const Ranking::Report& report);

// Returns the members of a JSON object, without braces: "duration_ns", "total", "users", "addresses" and "prefixes". A
// load is an array in the order of Load's fields, and a row is [name in hexadecimal, load].
std::string FormatRankingFields(const Ranking::Report& report);

}  // namespace keyway::admission
