// SPDX-License-Identifier: Apache-2.0
//
// The named queries that one member can send to all others. A query is the text of kw_inspect_request.metric_prefixes
// and of the frame kReportQuery: a name from this table, followed by its argument. Any other text is a list of metric
// prefixes. A member that does not know a name takes it for such a list, and sends an ordinary report, so no name may be
// the prefix of a metric.
#pragma once

#include <string_view>

namespace keyway {

// The times of revisions, with a binary argument and answer. See host/times/time_keeper.cc.
inline constexpr std::string_view kTimesQuery = "?times";
// Whether the member's store is partial. The answer is "1" or "0".
inline constexpr std::string_view kPartialQuery = "?partial";
// A report with the field "top", for administrators. The argument is the prefix depth as a digit, and
// optionally a key prefix that selects the clients.
inline constexpr std::string_view kTopQuery = "top:";
// A query of the recorder plugin. Its argument and answer are in lib/proto/etcd/flight_record.proto.
inline constexpr std::string_view kRecordQuery = "?record";
// The recorder's answer follows this text. A member without a recorder sends only the text.
inline constexpr std::string_view kRecordAnswer = "!record";
// Closes connections, and is sent only for KW_REQ_CLOSE_CONNECTIONS. The argument is an address, a space and a user.
inline constexpr std::string_view kCloseQuery = "?close";

}  // namespace keyway
