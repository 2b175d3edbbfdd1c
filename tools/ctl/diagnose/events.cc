// SPDX-License-Identifier: Apache-2.0
#include "diagnose/events.h"

#include <algorithm>
#include <array>
#include <cstdio>
#include <memory>
#include <string_view>
#include <vector>

#include "backup/read/point_in_time.h"
#include "cli/flag_values.h"
#include "client/own_calls.h"
#include "cluster/rate_limits.h"
#include "etcd/recorder.pb.h"
#include "output/quoting.h"
#include "output/show.h"
#include "text/calendar_time.h"

namespace keyway::ctl {
namespace {

constexpr Method<keywaypb::ReadRecordsRequest, keywaypb::ReadRecordsResponse> kReadRecords{
    "/keywaypb.Recorder/ReadRecords", true};
constexpr std::array<std::string_view, 7> kEventKinds = {"election", "restart", "alarm", "member",
                                                         "setting",  "finding", "health"};

struct EventsFlags {
  PeriodFlags period;
  std::string kinds;
};

// An age is sent as such, so that the clock of this machine does not matter.
std::string ReadPeriodFlag(const std::string& name, const std::string& text, Command* command,
                           int64_t* time_ms) {
  if (!command->IsSet(name)) return "";
  const int64_t now_ms = ReadWallClockMs();
  if (std::string error = ParsePointInTime(text, now_ms, time_ms); !error.empty()) {
    return "--" + name + error.substr(std::min(error.find(':'), error.size()));
  }
  *time_ms = IsAge(text) ? std::min<int64_t>(*time_ms - now_ms, -1) : std::max<int64_t>(*time_ms, 1);
  return "";
}

void PrintEvents(const Flags& flags, const keywaypb::ReadRecordsResponse& records) {
  Table table({"TIME", "RECORDED BY", "KIND", "EVENT"});
  for (const keywaypb::RecordedEvent& event : records.events()) {
    table.Add({FormatRecordedTime(event.time_ms()), QuoteForTerminal(Joined(event.members(), " ")),
               QuoteForTerminal(event.kind()), QuoteForTerminal(event.text())});
  }
  Print(flags.wants_table(true) ? table.ToString() : table.ToLines());
}

int RunEvents(const Context& context, const EventsFlags& flags, const Arguments& arguments) {
  if (!arguments.empty()) {
    return Fail(kBadArguments, "events accepts no arguments. Put a time that has a space in quotes");
  }
  int64_t since_ms = 0, until_ms = 0;
  if (const std::string error = ReadPeriodFlags(flags.period, &since_ms, &until_ms); !error.empty()) {
    return Fail(kBadArguments, error);
  }
  const std::vector<std::string> kinds = SplitList(flags.kinds);
  for (const std::string& kind : kinds) {
    if (std::ranges::count(kEventKinds, kind) != 0) continue;
    return Fail(kBadArguments,
                "--kind must be one of " + Joined(kEventKinds, ", ") + ", got " + QuoteForTerminal(kind));
  }
  keywaypb::ReadRecordsRequest request;
  request.set_since_ms(since_ms);
  request.set_until_ms(until_ms);
  keywaypb::ReadRecordsResponse records;
  Client client(AllowLocalLogin(context));
  if (const int code = client.Call(kReadRecords, request, &records); code != kOk) {
    return FailOwnCall(code, client, "keeps no record of events");
  }
  const auto is_unwanted = [&kinds](const keywaypb::RecordedEvent& event) {
    return !kinds.empty() && std::ranges::count(kinds, event.kind()) == 0;
  };
  auto& events = *records.mutable_events();
  events.erase(std::remove_if(events.begin(), events.end(), is_unwanted), events.end());
  const int code = Show(context, records, [&] { PrintEvents(context.flags, records); });
  std::fflush(stdout);
  bool has_record = false;
  for (const keywaypb::MemberRecord& member : records.members()) {
    has_record = has_record || member.error().empty();
    if (member.error().empty()) continue;
    std::fprintf(stderr, "Warning: the events of member %s are missing: %s.\n",
                 FormatMemberName(member).c_str(), member.error().c_str());
  }
  return has_record ? code : Fail(kError, "no member has sent its record");
}

}  // namespace

Command* AddPeriodFlags(Command* command, PeriodFlags* flags) {
  flags->command = command;
  return command
      ->Add("since", &flags->since,
            "Start of the period: an age such as 30m, or a timestamp such as 2026-12-30T14:05:00Z.")
      ->Add("until", &flags->until, "End of the period, as an age or a timestamp. The default is now.");
}

std::string ReadPeriodFlags(const PeriodFlags& flags, int64_t* since_ms, int64_t* until_ms) {
  const std::string error = ReadPeriodFlag("since", flags.since, flags.command, since_ms);
  return error.empty() ? ReadPeriodFlag("until", flags.until, flags.command, until_ms) : error;
}

std::string FormatRecordedTime(int64_t time_ms) {
  return FormatCalendarTime("%Y-%m-%dT%H:%M:%SZ", time_ms / 1000);
}

void AddEventsCommand(Command* root, const Context* context) {
  const auto flags = std::make_shared<EventsFlags>();
  Command* const events =
      root->Add("events", "List the elections, restarts, alarms, changes and findings of the last day",
                [=](const Arguments& arguments) { return RunEvents(*context, *flags, arguments); });
  AddPeriodFlags(events, &flags->period)
      ->Add(
          "kind", &flags->kinds,
          "List only these kinds, separated by commas: election, restart, alarm, member, setting, finding or "
          "health.")
      ->Explain(
          "The command merges the records of all members, and needs no leader. Times are in UTC, by each "
          "member's "
          "clock.\nSettings and the details of findings need the role root. See "
          "/usr/share/doc/keyway/operate/flight-recorder.md.");
}

}  // namespace keyway::ctl
