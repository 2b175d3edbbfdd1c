// SPDX-License-Identifier: Apache-2.0
//
// The RPC keywaypb.Recorder.ReadRecords, which merges the answers of all members' recorders. Top uses them too.
#pragma once

#include <cstdint>
#include <string>

#include "calls/call.h"
#include "codec/errors.h"
#include "etcd/flight_record.pb.h"
#include "etcd/recorder.pb.h"

namespace keyway::api_etcd {

// Each member decides by its own users whether the caller is an administrator.
inline constexpr const char* kDeniedByMember =
    "it does not know the caller as an administrator. Either it is catching up, or the role was revoked";

// Returns why a member has sent no report, or nothing.
std::string ExplainMissingReport(const kw_member_report& report);

// Sets the period of `query` from the fields of a request, as recorder.proto describes them.
Status ReadRecordPeriod(const Call& call, int64_t since_ms, int64_t until_ms, keywayrecord::Query* query);
void AskRecorders(const keywayrecord::Query& query, Call* call);
// Returns why the report is no answer of a recorder, or nothing.
std::string ReadRecorderAnswer(const kw_member_report& report, keywayrecord::Answer* out);

Status AskReadRecords(const keywaypb::ReadRecordsRequest& from, Call* call);
void TellReadRecords(const Call& call, keywaypb::ReadRecordsResponse* out);

}  // namespace keyway::api_etcd
