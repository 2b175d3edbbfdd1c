// SPDX-License-Identifier: Apache-2.0
//
// MemberReports answers KW_REQ_INSPECT_CLUSTER. It asks every member for a report over the peer transport, so it needs
// no leader, no client URL and no credentials of its own. Each member authorizes the caller by its own users, because the
// member that received the request may lag.
//
//   kReportQuery:  u64 query id | u8 asks for the administrator's view | bytes query, as in keyway/member_queries.h |
//                  the caller, as in kernel/base/caller.h
//   kReportAnswer: u64 query id | bytes report, which only API plugins interpret
//
// KW_REQ_REVISION_TIMES travels in the same frames, and the TimeKeeper interprets it.
//
// So do the queries of the recorder plugin, and KW_REQ_CLOSE_CONNECTIONS.
//
// The class belongs to the core thread.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <string_view>

#include "host/admission/gate.h"
#include "host/plugins/connection_sources.h"
#include "host/plugins/recorder_slot.h"
#include "host/reports/node_presenter.h"
#include "host/telemetry/slow_requests.h"
#include "host/telemetry/vitals.h"
#include "host/times/time_keeper.h"
#include "kernel/api/kernel.h"
#include "kernel/base/clock.h"
#include "kernel/base/coding.h"
#include "kernel/base/metrics.h"

namespace keyway::core {

class MemberReports {
 public:
  // Dependencies, not owned. They must outlive this object.
  struct Parts {
    Kernel* kernel;
    const SlowRequests* slow_requests;
    Clock* clock;
    const NodePresenter* presenter;
    const times::TimeKeeper* times;
    admission::Gate* gate;
    const RecorderSlot* recorder;
    const ConnectionSources* connections;
    const Vitals* vitals;
  };
  explicit MemberReports(const Parts& parts) : parts_(parts) {}

  void Start(Answer answer);
  void StartTimes(Answer answer);
  void StartClose(Answer answer);
  // Asks a member whether its store is partial. IsPartial() returns its last answer.
  void AskWhetherPartial(uint64_t member) const;
  [[nodiscard]] bool IsPartial(uint64_t member) const { return partial_members_.contains(member); }
  void OnQuery(uint64_t from, Reader* reader);
  void OnAnswer(uint64_t from, Reader* reader);
  // Answers the requests whose time is up, with the reports that have arrived.
  void Tick();

 private:
  struct Query {
    Answer answer;
    uint64_t deadline_ms = 0;
    std::map<uint64_t, std::string> reports;  // By member. A report is empty until it arrives.
  };

  enum class Rights : uint8_t { kNone, kPlainView, kAdminView };

  [[nodiscard]] Rights FindRights(const kw_caller& caller) const;
  void SendQuery(uint64_t member, uint64_t id, const kw_caller& caller, bool is_for_admin,
                 std::string_view query) const;
  // `spared` is that of kw_close_request.
  void StartQuery(Answer answer, std::string_view prefixes, bool is_local, uint64_t spared = 0);
  // Calls `then` with this member's answer to the query, unless too many reports are being built.
  void AnswerQuery(bool is_for_admin, std::string_view query, uint64_t spared,
                   std::function<void(std::string)> then);
  // Returns the part of an answer that the core thread must not do.
  std::function<std::string()> BeginAnswer(bool is_for_admin, std::string_view query, uint64_t spared) const;
  void AddReport(uint64_t query_id, uint64_t member, std::string report);
  void Finish(Query* query) const;
  // Returns this member's answer, and then those of the others.
  [[nodiscard]] std::vector<std::string_view> ListAnswers(const Query& query) const;
  [[nodiscard]] bool IsComplete(const Query& query) const;
  void FinishTimes(Query* query) const;

  const Parts parts_;
  std::map<uint64_t, Query> queries_;
  std::set<uint64_t> partial_members_;
  uint64_t query_count_ = 0;
  size_t building_count_ = 0;
};

}  // namespace keyway::core
