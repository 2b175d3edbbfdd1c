// SPDX-License-Identifier: Apache-2.0
#include "keys/past_revision.h"

#include <algorithm>

#include "absl/strings/str_replace.h"
#include "backup/read/point_in_time.h"
#include "etcd/times.pb.h"
#include "keyway/abi.h"

namespace keyway::ctl {
namespace {

constexpr Method<keywaypb::RevisionTimesRequest, keywaypb::RevisionTimesResponse> kRevisionTimes{
    "/keywaypb.Times/RevisionTimes", true};
// Clocks differ by this much, so a time that is slightly ahead means now.
constexpr int64_t kFutureMsMax = 5000;
constexpr uint64_t kUncertaintyUsMax = 1'000'000;
constexpr size_t kTimesPerRequestMax = 100;

// Returns the microseconds that ParsePointInTime() has cut off. A time without them includes its whole millisecond, so
// the displayed time of a revision selects that revision.
uint64_t ReadMicroseconds(const std::string& text) {
  const size_t point = text.find_first_of(".,");
  if (point == std::string::npos) return 999;
  const size_t end = std::min(text.find_first_not_of("0123456789", point + 1), text.size());
  const std::string digits = text.substr(point + 1, end - point - 1);
  return digits.size() <= 3 ? 999 : std::stoull((digits + "00").substr(3, 3));
}

}  // namespace

std::string RenameTimeFlag(std::string_view message, std::string_view flag) {
  return absl::StrReplaceAll(std::string(message), {{"--time", std::string(flag)}});
}

Fault ParsePastTime(const std::string& text, uint64_t* time_us, std::string_view flag) {
  const int64_t now_ms = ReadWallClockMs();
  int64_t time_ms = 0;
  if (const std::string error = ParsePointInTime(text, now_ms, &time_ms); !error.empty())
    return {kBadArguments, RenameTimeFlag(error, flag)};
  if (time_ms > now_ms + kFutureMsMax) {
    return {kBadArguments, std::string(flag) + ": " + FormatPointInTime(time_ms) +
                               " is in the future. It is now " + FormatPointInTime(now_ms) +
                               ", so check the time zone"};
  }
  *time_us = (static_cast<uint64_t>(time_ms) * 1000) + ReadMicroseconds(text);
  return {};
}

std::string FormatTimeUs(uint64_t time_us) { return FormatPointInTime(static_cast<int64_t>(time_us / 1000)); }

Fault FindPastRevision(Client* client, uint64_t time_us, bool is_local, PastRevision* out) {
  keywaypb::RevisionTimesRequest request;
  request.set_time_us(time_us);
  request.set_serializable(is_local);
  keywaypb::RevisionTimesResponse response;
  if (const int code = client->Call(kRevisionTimes, request, &response); code != kOk) {
    if (client->status().code != KW_UNIMPLEMENTED) return {code, client->ErrorWithSilentMembers()};
    *out = {0, client->endpoint() + " keeps no times of revisions, because it runs etcd"};
    return {};
  }
  *out = {response.revision(), "", response.oldest_us()};
  const uint64_t until_us = response.current_until_us();
  if (response.revision() == 0) {
    out->doubt = "the cluster knows no revision for " + FormatTimeUs(time_us);
    if (response.oldest_us() != 0) out->doubt += ": its times begin at " + FormatTimeUs(response.oldest_us());
  } else if (until_us + kUncertaintyUsMax <
             std::min(time_us, static_cast<uint64_t>(ReadWallClockMs()) * 1000)) {
    out->doubt = "no reachable member knows the exact revision at " + FormatTimeUs(time_us) + ". Revision " +
                 std::to_string(response.revision()) + " may lack changes that were made " +
                 (until_us == 0 ? "before that time" : "after " + FormatTimeUs(until_us));
  }
  return {};
}

Fault ReadWriteTimes(Client* client, std::span<const int64_t> revisions, WriteTimes* times) {
  while (!revisions.empty()) {
    const std::span<const int64_t> batch = revisions.first(std::min(revisions.size(), kTimesPerRequestMax));
    revisions = revisions.subspan(batch.size());
    keywaypb::RevisionTimesRequest request;
    request.mutable_revisions()->Add(batch.begin(), batch.end());
    keywaypb::RevisionTimesResponse response;
    if (const int code = client->Call(kRevisionTimes, request, &response); code != kOk) {
      if (client->status().code == KW_UNIMPLEMENTED) return {};
      return {code, client->ErrorWithSilentMembers()};
    }
    for (const keywaypb::RevisionTime& each : response.times()) {
      if (each.latest_us() == 0) continue;
      const bool is_exact = each.latest_us() <= each.earliest_us() + kUncertaintyUsMax;
      WriteTime& time = (*times)[each.revision()];
      if (is_exact || time.time_us == 0) time = {each.latest_us(), is_exact};
    }
  }
  return {};
}

int SetRevisionByTime(Client* client, const std::string& time, etcdserverpb::RangeRequest* request) {
  if (request->revision() != 0)
    return Fail(kBadArguments, "`--time` and `--rev` cannot be set at the same time, choose one");
  uint64_t time_us = 0;
  PastRevision past;
  Fault fault = ParsePastTime(time, &time_us);
  if (fault.code == kOk) fault = FindPastRevision(client, time_us, request->serializable(), &past);
  if (fault.code != kOk) return Fail(fault.code, fault.text);
  if (past.revision == 0) {
    return Fail(kError, past.doubt +
                            ". `keywayctl rewind --from FOLDER_OR_URL --to-prefix` can copy older keys from "
                            "the backups");
  }
  if (!past.doubt.empty()) {
    return Fail(kError, past.doubt + ". To read that revision anyway, replace --time with --rev " +
                            std::to_string(past.revision));
  }
  request->set_revision(past.revision);
  return kOk;
}

}  // namespace keyway::ctl
