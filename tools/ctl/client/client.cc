// SPDX-License-Identifier: Apache-2.0
#include "client/client.h"

#include <poll.h>

#include <algorithm>
#include <future>
#include <map>
#include <optional>

#include "cli/etcd_names.h"
#include "keyway/text_file.hpp"
#include "output/output.h"
#include "cli/password.h"
#include "output/result.h"

namespace keyway::ctl {
namespace {

// The names that clients written in Go show.
const char* CodeName(int code) {
  static constexpr const char* kNames[] = {
      "OK",       "Canceled",       "Unknown",          "InvalidArgument",   "DeadlineExceeded",
      "NotFound", "AlreadyExists",  "PermissionDenied", "ResourceExhausted", "FailedPrecondition",
      "Aborted",  "OutOfRange",     "Unimplemented",    "Internal",          "Unavailable",
      "DataLoss", "Unauthenticated"};
  return code >= 0 && code < static_cast<int>(std::size(kNames)) ? kNames[code] : "Unknown";
}

bool IsOfEtcd(const std::string& text) {
  return text.rfind("etcdserver:", 0) == 0 || text.rfind("auth:", 0) == 0;
}

// Whether it can be for want of members that answer.
bool IsWantOfMajority(const RpcStatus& status) {
  static constexpr const char* kTexts[] = {
      "etcdserver: no leader", "etcdserver: request timed out", "etcdserver: unhealthy cluster",
      "etcdserver: re-configuration failed due to not enough started members"};
  return status.code == RpcStatus::kDeadlineExceeded ||
         std::any_of(std::begin(kTexts), std::end(kTexts),
                     [&](const char* text) { return status.text.rfind(text, 0) == 0; });
}

// Why there is no answer from this member; empty: there is one. Who answers at its URL must be the member itself.
std::string WhySilent(const Context& context, const etcdserverpb::Member& member) {
  std::string why = "has not started yet";
  for (const std::string& url : member.clienturls()) {
    Client client(context, {url});
    etcdserverpb::StatusResponse response;
    const int code = client.Call(kStatus, etcdserverpb::StatusRequest(), &response);
    const int status = client.status().code;
    if (code == kOk && response.header().member_id() == member.id()) return "";
    if (code != kOk && status != RpcStatus::kUnavailable && status != RpcStatus::kDeadlineExceeded) return "";
    why = code == kOk ? "a different member responds at " + url : client.error();
  }
  return (member.name().empty() ? HexId(member.id()) : member.name()) + " (" + why + ")";
}

constexpr std::chrono::seconds kLearnerWaitMax{2};

// Returns the highest commit index of each cluster at the context's endpoints other than `except`.
std::map<uint64_t, uint64_t> QueryCommitIndexes(Context context, const std::string& except) {
  context.dial_timeout = context.command_timeout = kLearnerWaitMax;
  context.waits_for_start_until = {};
  std::map<uint64_t, uint64_t> indexes;
  for (const std::string& endpoint : context.flags.endpoints) {
    etcdserverpb::StatusResponse status;
    if (endpoint == except || Client(context, {endpoint}).Call(kStatus, {}, &status) != kOk) continue;
    uint64_t& index = indexes[status.header().cluster_id()];
    index = std::max<uint64_t>(index, status.raftindex());
  }
  return indexes;
}

// Returns why the learner may miss entries, or an empty string. The other errors of a status are the cluster's alarms.
std::string FindLearnerFault(const etcdserverpb::StatusResponse& status) {
  for (const std::string& error : status.errors()) {
    if (error.starts_with("etcdserver:")) return error;
  }
  return status.leader() == 0 ? "this learner has no leader" : "";
}

}  // namespace

int Client::Connect() {
  while (true) {
    const int code = ConnectOnce();
    if (code != kBadConnection || has_tls_failure_) return code;  // Waiting does not repair a certificate.
    const std::optional<Deadline> next =
        ScheduleRedial(status_, context_.waits_for_start_until, std::chrono::steady_clock::now());
    if (!next.has_value()) return code;
    if (SleepUntil(*next) != kOk) return kInterrupted;
  }
}

int Client::ConnectOnce() {
  const bool was_silent =
      status_.code == RpcStatus::kDeadlineExceeded || status_.code == RpcStatus::kUnavailable;
  if (connection_ != nullptr && connection_->is_usable() && !was_silent) return kOk;
  connection_ = nullptr;
  std::string reasons, login_error;
  RpcStatus login_status;
  has_tls_failure_ = false;
  for (size_t tried = 0; tried < endpoints_.size(); ++tried) {
    const std::string& endpoint = endpoints_[next_];
    next_ = (next_ + 1) % endpoints_.size();
    std::string why;
    bool is_tls_failure = false;
    connection_ = Connection::Open(endpoint, context_, &why, &is_tls_failure);
    has_tls_failure_ = connection_ == nullptr && (has_tls_failure_ || is_tls_failure);
    if (connection_ == nullptr) {
      if (login_status.ok()) endpoint_ = endpoint;
      reasons += (reasons.empty() ? "" : "; ") + endpoint + ": cannot connect: " + why;
      continue;
    }
    endpoint_ = endpoint;
    status_ = {};
    const int code = LogIn(tried + 1 < endpoints_.size());
    if (code == kOk) connection_->WakeAt(wake_);
    if (code == kOk || ClassifyFailure(status_) == FailureKind::kFinal) return code;
    login_status = status_;
    login_error = error_;
  }
  error_ = reasons.empty() ? "no endpoints were given: set --endpoints" : reasons;
  status_ = {RpcStatus::kUnavailable, error_};
  if (!login_status.ok()) {  // A member that responds knows more about the cause.
    status_ = login_status;
    error_ = login_error;
  }
  status_.origin = RpcStatus::Origin::kNoEndpoint;
  return kBadConnection;
}

int Client::LogIn(bool has_alternative) {
  const Flags& flags = context_.flags;
  token_ = flags.token.empty() && !was_token_refused_ ? context_.shared_token : flags.token;
  if (!token_.empty() || flags.user.empty()) return kOk;
  if (IsPasswordToBeAsked(flags)) {
    etcdserverpb::AuthStatusResponse users;
    // That call needs a quorum. Without one, the password is asked for in any case.
    const Deadline brief = std::min(Timeout(), std::chrono::steady_clock::now() + std::chrono::seconds(2));
    const int code = CallOnce(kAuthStatus.path, etcdserverpb::AuthStatusRequest(), &users,
                              context_.allows_local_login ? brief : Timeout());
    const bool wants_none = code == kOk && !users.enabled();
    if (code == kBadConnection) connection_ = nullptr;
    if (wants_none || code == kBadConnection) return code;
  }
  std::string password;
  error_ = PasswordOf(flags, &password);
  if (!error_.empty()) {
    status_ = {RpcStatus::kUnauthenticated, error_};
    connection_ = nullptr;
    return kError;
  }
  if (password.empty()) return kOk;  // A certificate must say who it is.
  etcdserverpb::AuthenticateRequest request;
  request.set_name(flags.user);
  request.set_password(password);
  request.set_allowlocal(context_.allows_local_login);
  etcdserverpb::AuthenticateResponse response;
  int code = CallOnce(kAuthenticate.path, request, &response, Timeout(), has_alternative);
  // A password from a file may have a byte order mark. Earlier releases stored the mark, so it is tried first.
  const bool is_refused = code != kOk && status_.detail() == KW_DETAIL_AUTH_FAILED;
  if (is_refused && NormalizeText(&password).empty() && password != request.password()) {
    request.set_password(password);
    code = CallOnce(kAuthenticate.path, request, &response, Timeout());
  }
  if (code == kOk) {
    token_ = response.token();
    return kOk;
  }
  if (status_.detail() == KW_DETAIL_AUTH_NOT_ENABLED) return kOk;
  connection_ = nullptr;
  return kBadConnection;
}

int Client::CallOnce(const char* path, const google::protobuf::MessageLite& request,
                     google::protobuf::MessageLite* response, Deadline deadline, bool has_alternative) {
  status_ = {};
  is_outcome_unknown_ = false;
  const Flags& flags = context_.flags;
  const int64_t size = static_cast<int64_t>(request.ByteSizeLong());
  if (flags.request_bytes_max > 0 && size > flags.request_bytes_max) {
    error_ = "the request has " + std::to_string(size) +
             " bytes, which exceeds --max-request-bytes=" + std::to_string(flags.request_bytes_max);
    return kError;
  }
  Rpc rpc(connection_, path, token_, deadline, has_alternative);
  rpc.Send(request, true);
  google::protobuf::MessageLite* const into = response;
  const bool has_response = rpc.Receive(into);
  if (has_response && flags.response_bytes_max > 0 &&
      static_cast<int64_t>(response->ByteSizeLong()) > flags.response_bytes_max) {
    error_ = "the response exceeds --max-recv-bytes=" + std::to_string(flags.response_bytes_max);
    return kError;
  }
  if (has_response) return kOk;
  if (!rpc.has_ended()) return KeepInterruption();
  if (rpc.status().ok()) return Keep({RpcStatus::kInternal, "the server ended the call without a response"});
  return Keep(rpc.status());
}

int Client::Call(const char* path, bool is_read, const google::protobuf::MessageLite& request,
                 google::protobuf::MessageLite* response, Deadline deadline) {
  RetryPolicy policy = is_read ? RetryPolicy::Repeatable() : RetryPolicy::AtMostOnce();
  RpcStatus timeout;
  is_outcome_unknown_ = false;
  const Deadline begin = std::chrono::steady_clock::now();
  int code = Connect();
  if (begin < context_.waits_for_start_until && deadline != Deadline::max()) {
    deadline += std::chrono::steady_clock::now() - begin;  // The wait for the server is not the request's time.
  }
  while (code == kOk) {
    code = CallOnce(path, request, response, deadline, HasUntried(policy));
    if (code == kOk) return code;
    is_outcome_unknown_ = !is_read && ClassifyFailure(status_) == FailureKind::kUnknownOutcome;
    // A member's own timeout says more than the end of the time that it left for the next member.
    if (std::chrono::steady_clock::now() >= deadline) return timeout.ok() ? code : Keep(timeout);
    if (status_.detail() == KW_DETAIL_TIMEOUT) timeout = status_;
    code = PrepareRetry(&policy, code);
    if (code == kOk) code = Connect();
  }
  return code;
}

int Client::Retry(RetryPolicy* policy, const std::function<int()>& attempt) {
  while (true) {
    int code = Connect();
    if (code == kOk) code = attempt();
    if (code == kOk) return kOk;
    code = PrepareRetry(policy, code);
    if (code != kOk) return code;
  }
}

int Client::ConfirmCurrent() {
  constexpr std::chrono::seconds kWaitMax{10};  // --command-timeout may be meant for a long download.
  if (const int code = Connect(); code != kOk) return code;
  etcdserverpb::RangeRequest request;
  request.set_key("health");
  request.set_count_only(true);
  etcdserverpb::RangeResponse ignored;
  const Deadline deadline = std::min(Timeout(), std::chrono::steady_clock::now() + kWaitMax);
  const int code = CallOnce(kRange.path, request, &ignored, deadline, /*has_alternative=*/true);
  if (status_.detail() == KW_DETAIL_NOT_SUPPORTED_FOR_LEARNER) return ConfirmLearnerCurrent();
  // A member checks the permission after the quorum has answered.
  return status_.detail() == KW_DETAIL_PERMISSION_DENIED ? kOk : code;
}

int Client::ConfirmLearnerCurrent() {
  constexpr std::chrono::milliseconds kApplyPoll{50};
  const std::map<uint64_t, uint64_t> committed = QueryCommitIndexes(context_, endpoint_);
  const Deadline deadline = std::chrono::steady_clock::now() + kLearnerWaitMax;
  std::optional<uint64_t> wanted;
  while (true) {
    etcdserverpb::StatusResponse status;
    const int code = CallOnce(kStatus.path, etcdserverpb::StatusRequest(), &status,
                              std::chrono::steady_clock::now() + kLearnerWaitMax);
    if (code != kOk) return code;
    error_ = FindLearnerFault(status);
    if (!error_.empty()) return kError;
    const auto others = committed.find(status.header().cluster_id());
    if (!wanted) wanted = std::max<uint64_t>(status.raftindex(), others == committed.end() ? 0 : others->second);
    if (status.raftappliedindex() >= *wanted) return kOk;
    error_ = "this learner is " + std::to_string(*wanted - status.raftappliedindex()) + " log entries behind";
    if (std::chrono::steady_clock::now() >= deadline) return kError;
    if (SleepUntil(std::chrono::steady_clock::now() + kApplyPoll) != kOk) return kInterrupted;
  }
}

int Client::PrepareRetry(RetryPolicy* policy, int code) {
  if (code == kInterrupted) return code;
  const Deadline now = std::chrono::steady_clock::now();
  std::optional<Deadline> next = policy->ScheduleRetry(status_, endpoints_.size(), can_log_in(), now);
  if (!next.has_value() && !has_tls_failure_) next = ScheduleRedial(status_, context_.waits_for_start_until, now);
  if (!next.has_value()) return code;
  Disconnect();  // A new connection also logs in again.
  if (ClassifyFailure(status_) == FailureKind::kExpiredToken) {
    was_token_refused_ = true;
    next_ = (next_ + endpoints_.size() - 1) % endpoints_.size();  // The member itself is fine.
  }
  return SleepUntil(*next);
}

int Client::SleepUntil(Deadline deadline) {
  do {
    const auto left =
        std::chrono::ceil<std::chrono::milliseconds>(deadline - std::chrono::steady_clock::now());
    pollfd polled = {wake_, POLLIN, 0};
    if (poll(&polled, 1, static_cast<int>(std::clamp<int64_t>(left.count(), 0, 1'000'000'000))) > 0) {
      return KeepInterruption();
    }
  } while (std::chrono::steady_clock::now() < deadline);
  return kOk;
}

int Client::KeepInterruption() {
  status_ = {};
  error_ = "context canceled";
  return kInterrupted;
}

int Client::KeepEndOf(const Rpc& stream) {
  if (stream.status().ok()) return Keep({RpcStatus::kUnavailable, "the server ended the stream"});
  return Keep(stream.status());
}

int Client::Keep(const RpcStatus& status) {
  status_ = status;
  if (status.ok()) return kOk;
  if (IsOfEtcd(status.text)) {
    error_ = status.text;
    return kError;
  }
  if (status.code == RpcStatus::kDeadlineExceeded) {
    // A member without a leader gives a write up after some seconds, and says so in gRPC's words.
    error_ = endpoint_ + (status.text.empty() ? ": no answer within " + Duration(context_.command_timeout)
                                              : ": the request timed out on the server: " + status.text);
    return kError;
  }
  if (status.code == RpcStatus::kUnavailable) {
    error_ = endpoint_ + ": " + status.text;
    return kBadConnection;
  }
  error_ = std::string("rpc error: code = ") + CodeName(status.code) + " desc = " + status.text;
  return kError;
}

std::string Client::ErrorWithSilentMembers() const {
  const std::string text = error_ + ListSilentMembers();
  if (!is_outcome_unknown_ || !IsResultPending()) return text;
  return text + ". The outcome is unknown: the change may still take effect. It is safe to run the command again";
}

std::string Client::ListSilentMembers() const {
  if (!IsWantOfMajority(status_) || !ShowsAdvice()) return "";
  Context context = context_;
  context.command_timeout = context.dial_timeout = std::chrono::seconds(1);
  context.waits_for_start_until = {};
  context.flags.user.clear();  // Nobody is asked for a password again.
  context.flags.token = token_;
  Client client(context, {endpoint_});
  etcdserverpb::MemberListResponse list;  // Not linearizable: any member gives it without a majority.
  if (client.Call(kMemberList, etcdserverpb::MemberListRequest(), &list) != kOk) return "";
  std::vector<std::future<std::string>> asked;
  for (const etcdserverpb::Member& member : list.members()) {
    asked.push_back(std::async(std::launch::async, WhySilent, std::cref(context), std::cref(member)));
  }
  std::string silent;
  for (auto& one : asked) {
    const std::string why = one.get();
    if (!why.empty()) silent += (silent.empty() ? "; no answer from " : ", ") + why;
  }
  return silent;
}

}  // namespace keyway::ctl
