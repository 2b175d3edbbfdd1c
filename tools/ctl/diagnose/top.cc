// SPDX-License-Identifier: Apache-2.0
#include <unistd.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cmath>
#include <cstdint>
#include <cstdio>
#include <memory>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "cluster/rate_limits.h"
#include "diagnose/events.h"
#include "output/quoting.h"
#include "output/show.h"

namespace keyway::ctl {
namespace {

// In the order of keywaypb.TopRequest.Order.
constexpr std::array<std::string_view, 8> kTopOrders = {"requests",    "bytes",   "keys",   "watch",
                                                        "connections", "watches", "leases", "logins"};
constexpr std::chrono::seconds kTopInterval{2};

struct TopFlags {
  std::string sort = "requests";
  int64_t depth = 2;
  int64_t rows = 10;
  bool repeats = false;
  PeriodFlags period;
};

std::string FormatCountRate(double rate) {
  std::array<char, 32> text = {};
  std::snprintf(text.data(), text.size(), "%.*f", rate > 0 && rate < 10 ? 1 : 0, rate);
  return text.data();
}

std::string FormatByteRate(double rate) { return ByteSize(static_cast<uint64_t>(std::llround(rate))); }

using Consumers = google::protobuf::RepeatedPtrField<keywaypb::Consumer>;

std::string FormatConsumerName(const Flags& flags, const keywaypb::Consumer& consumer, const char* unnamed) {
  if (consumer.name().empty()) return unnamed;
  return flags.hex ? HexBytes(consumer.name()) : QuoteForTerminal(consumer.name());
}

void PrintTopTable(const Flags& flags, const std::string& heading, const Table& table) {
  Print(flags.wants_table(true) ? table.ToString() : heading + "\n" + table.ToLines());
}

void PrintLoads(const Flags& flags, const char* heading, const char* unnamed, const Consumers& consumers,
                bool has_peaks) {
  std::vector<std::string> heads = {heading,  "REQUESTS/S", "IN/S",    "OUT/S",
                                    "KEYS/S", "EVENTS/S",   "WATCH/S", "REFUSED/S"};
  if (has_peaks) heads.insert(heads.end(), {"PEAK/S", "PEAK AT"});
  Table table(heads);
  for (const keywaypb::Consumer& consumer : consumers) {
    const keywaypb::Load& load = consumer.load();
    if (load.requests() == 0 && load.watch_events() == 0) continue;  // An idle client is in the last table.
    std::vector<std::string> row = {
        FormatConsumerName(flags, consumer, unnamed), FormatCountRate(load.requests()),
        FormatByteRate(load.request_bytes()),         FormatByteRate(load.response_bytes()),
        FormatCountRate(load.visited_keys()),         FormatCountRate(load.watch_events()),
        FormatByteRate(load.watch_bytes()),           FormatCountRate(load.refused_requests())};
    if (has_peaks) {
      row.insert(row.end(), {FormatCountRate(consumer.peak_requests()),
                             consumer.peak_ms() == 0 ? "" : FormatRecordedTime(consumer.peak_ms())});
    }
    table.Add(std::move(row));
  }
  PrintTopTable(flags, heading, table);
}

void PrintHoldings(const Flags& flags, const keywaypb::TopResponse& top) {
  Table table({"HELD BY", "CONNECTIONS", "WATCHES", "LEASES", "LOGINS/S"});
  const auto add_rows = [&](const std::string& kind, const char* unnamed, const Consumers& consumers) {
    for (const keywaypb::Consumer& consumer : consumers) {
      const keywaypb::Holdings& held = consumer.holdings();
      if (held.ByteSizeLong() == 0 && consumer.load().logins() == 0) continue;
      table.Add({kind + " " + FormatConsumerName(flags, consumer, unnamed),
                 std::to_string(held.connections()), std::to_string(held.watches()),
                 std::to_string(held.leases()), FormatCountRate(consumer.load().logins())});
    }
  };
  add_rows("user", "(anonymous)", top.users());
  add_rows("address", "(unknown)", top.addresses());
  PrintTopTable(flags, "HELD BY", table);
}

void PrintTop(const Flags& flags, const keywaypb::TopResponse& top) {
  const bool is_past = top.until_ms() != 0;
  PrintLoads(flags, "USER", "(anonymous)", top.users(), is_past);
  PrintLoads(flags, "ADDRESS", "(unknown)", top.addresses(), is_past);
  PrintLoads(flags, "PREFIX", "(none)", top.prefixes(), is_past);
  if (top.has_total_holdings()) PrintHoldings(flags, top);
  uint64_t waiting_count = 0;
  for (const keywaypb::MemberLoad& member : top.members()) waiting_count += member.waiting_requests();
  const std::string total = "Total: " + FormatCountRate(top.total().requests()) + " requests/s";
  if (!is_past) {
    PrintLine(total + ". Delayed now: " + std::to_string(waiting_count) + ".");
  } else if (top.since_ms() < top.until_ms()) {
    PrintLine(total + " from " + FormatRecordedTime(top.since_ms()) + " to " +
              FormatRecordedTime(top.until_ms()) + ".");
  } else {
    PrintLine("The members have no record of that period.");
  }
  for (const keywaypb::MemberLoad& member : top.members()) {
    if (!member.error().empty()) PrintLine(FormatMemberName(member) + " is not included: " + member.error());
  }
}

int RunTop(const Context& context, const TopFlags& flags, const Arguments& arguments) {
  if (!arguments.empty()) return Fail(kBadArguments, "top accepts no arguments");
  const auto* const order = std::ranges::find(kTopOrders, flags.sort);
  if (order == kTopOrders.end()) {
    return Fail(kBadArguments,
                "--sort must be requests, bytes, keys, watch, connections, watches, leases or logins, got " +
                    QuoteForTerminal(flags.sort));
  }
  if (flags.depth < 1 || flags.depth > 4) return Fail(kBadArguments, "--depth must be between 1 and 4");
  if (flags.rows < 1 || flags.rows > 50) return Fail(kBadArguments, "--rows must be between 1 and 50");
  keywaypb::TopRequest request;
  request.set_order(static_cast<keywaypb::TopRequest::Order>(order - kTopOrders.begin()));
  request.set_prefix_depth(static_cast<uint32_t>(flags.depth));
  request.set_limit(static_cast<uint32_t>(flags.rows));
  int64_t since_ms = 0, until_ms = 0;
  if (const std::string error = ReadPeriodFlags(flags.period, &since_ms, &until_ms); !error.empty()) {
    return Fail(kBadArguments, error);
  }
  request.set_since_ms(since_ms);
  request.set_until_ms(until_ms);
  Client client(AllowLocalLogin(context));
  while (true) {
    keywaypb::TopResponse top;
    if (const int code = client.Call(kTop, request, &top); code != kOk) return FailLimitsCall(code, client);
    const int code = Show(context, top, [&] {
      if (flags.repeats && isatty(STDOUT_FILENO) != 0) Print("\x1b[H\x1b[2J");  // Clears the screen.
      PrintTop(context.flags, top);
    });
    if (code != kOk || !flags.repeats) return code;
    if (std::fflush(stdout) != 0) return kError;
    std::this_thread::sleep_for(kTopInterval);
  }
}

}  // namespace

void AddTopCommand(Command* root, const Context* context) {
  const auto flags = std::make_shared<TopFlags>();
  Command* const top =
      root->Add("top", "Rank users, addresses and prefixes by their load and by what they hold",
                [=](const Arguments& arguments) { return RunTop(*context, *flags, arguments); });
  AddPeriodFlags(top, &flags->period)
      ->Add("sort", &flags->sort,
            "Order of the rows: requests, bytes, keys, watch (bytes of events), connections, watches, leases "
            "or logins.")
      ->OfferValues(std::vector<std::string>(kTopOrders.begin(), kTopOrders.end()))
      ->Add("depth", &flags->depth, "Number of key segments that form a prefix, from 1 to 4.")
      ->Add("rows", &flags->rows, "Print at most this many rows in each table, up to 50.")
      ->Add("watch", &flags->repeats, "Refresh every two seconds until interrupted.")
      ->Explain(
          "Rates are summed over all members, and cover the last 3 to 6 seconds, or with --since a period of "
          "the last "
          "day.\nIN and OUT are the bytes of requests and responses. KEYS are the keys that requests "
          "visited. EVENTS "
          "and WATCH are\nthe events and bytes sent to watches. The last table includes idle clients. The "
          "command "
          "needs the role root, and\nno leader. See /usr/share/doc/keyway/operate/runaway-client.md.");
}

}  // namespace keyway::ctl
