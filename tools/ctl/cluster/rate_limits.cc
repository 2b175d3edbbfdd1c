// SPDX-License-Identifier: Apache-2.0
#include "cluster/rate_limits.h"

#include <algorithm>
#include <array>
#include <chrono>
#include <cstdint>
#include <cstdio>
#include <map>
#include <memory>
#include <optional>
#include <string_view>
#include <vector>

#include "cli/flag_values.h"
#include "client/methods.h"
#include "client/own_calls.h"
#include "cluster/affected_clients.h"
#include "cluster/checked_change.h"
#include "cluster/quota.h"
#include "keyway/abi.h"
#include "keyway/detail.h"
#include "limits/rule.h"
#include "output/quoting.h"
#include "output/result.h"
#include "output/show.h"
#include "text/ambiguous_value.h"

namespace keyway::ctl {
namespace {

constexpr Method<keywaypb::ListLimitsRequest, keywaypb::ListLimitsResponse> kListLimits{
    "/keywaypb.Limits/ListLimits", true};
constexpr Method<keywaypb::SetLimitRequest, keywaypb::SetLimitResponse> kSetLimit{
    "/keywaypb.Limits/SetLimit"};
constexpr Method<keywaypb::RemoveLimitRequest, keywaypb::RemoveLimitResponse> kRemoveLimit{
    "/keywaypb.Limits/RemoveLimit"};
constexpr Method<keywaypb::CloseConnectionsRequest, keywaypb::CloseConnectionsResponse> kCloseConnections{
    "/keywaypb.Limits/CloseConnections"};

// In the order of keywaypb.Limit.Priority.
constexpr std::array<std::string_view, 4> kLimitPriorities = {"", "low", "normal", "high"};

constexpr uint32_t kTopUsersChecked = 50;

struct LimitFlags {
  std::string user, address, prefix;
  int64_t requests = 0;
  std::string bytes, priority;
  bool is_exempt = false, is_blocking = false, is_confirmed = false;
  int64_t queue = 0;
  std::chrono::nanoseconds expires{0};
  bool includes_expired = false;
  Command *set = nullptr, *remove = nullptr, *disconnect = nullptr;  // They know which flags were given.
};

// Returns an error text.
std::string ReadSelectorFlags(const LimitFlags& flags, const Arguments& arguments,
                              keywaypb::LimitSelector* out) {
  if (!arguments.empty() || (flags.user.empty() && flags.address.empty() && flags.prefix.empty())) {
    return "select the requests with --for-user, --address or --prefix, and give no other arguments. --user "
           "is your "
           "own login";
  }
  out->set_user(flags.user);
  out->set_address(flags.address);
  out->set_prefix(flags.prefix);
  return {};
}

// A shell variable that is not set gives a flag an empty value, which the server cannot tell from a missing flag.
bool ConfirmEmptySelectors(const LimitFlags& flags, Command* command) {
  std::vector<std::string> names;
  if (flags.user.empty() && command->IsSet("for-user")) names.emplace_back("--for-user");
  if (flags.address.empty() && command->IsSet("address")) names.emplace_back("--address");
  if (flags.prefix.empty() && command->IsSet("prefix")) names.emplace_back("--prefix");
  return names.empty() || ConfirmWarning(Joined(names, " and ") + (names.size() == 1 ? " is" : " are") +
                                             " empty, which selects everything. Is a variable not set?",
                                         flags.is_confirmed, WithoutTerminal::kRefuse);
}

std::string DescribeSelector(const keywaypb::LimitSelector& selector) {
  std::vector<std::string> parts;
  if (!selector.user().empty()) parts.push_back("user " + QuoteForTerminal(selector.user()));
  if (!selector.address().empty()) parts.push_back("address " + QuoteForTerminal(selector.address()));
  if (!selector.prefix().empty()) parts.push_back("prefix " + QuoteForTerminal(selector.prefix()));
  return Joined(parts, " and ");
}

// Returns the members' queues, and warns about members that ignore the rules. It has no rows if the call fails.
keywaypb::TopResponse CheckEnforcement(Client* client) {
  keywaypb::TopRequest request;
  request.set_limit(kTopUsersChecked);
  keywaypb::TopResponse top;
  if (client->Call(kTop, request, &top) != kOk) return {};
  std::fflush(stdout);
  for (const keywaypb::MemberLoad& member : top.members()) {
    if (!member.error().empty() || member.enforces_limits()) continue;
    std::fprintf(
        stderr, "Warning: member %s does not enforce limits: its plugin rate-limit is missing or disabled.\n",
        FormatMemberName(member).c_str());
  }
  return top;
}

// Returns why a rule for `user`, which is empty for all users, may miss the intended requests, or nothing. Users with a
// certificate or an external identity need no account, so this cannot be an error.
std::string FindUserMistake(const std::string& user, const keywaypb::TopResponse& top, Client* client) {
  const bool is_plausible = user.empty()
                                ? client->context().flags.user.empty()
                                : std::ranges::count(top.users(), user, &keywaypb::Consumer::name) != 0;
  if (is_plausible) return {};
  etcdserverpb::AuthStatusResponse auth;
  if (client->Call(kAuthStatus, etcdserverpb::AuthStatusRequest(), &auth) != kOk) return {};
  if (user.empty()) {
    return auth.enabled()
               ? ""
               : "this limit applies to all users. --user is your own login, and --for-user selects a user";
  }
  if (!auth.enabled()) {
    return "authentication is disabled, so only a client certificate can match user " +
           QuoteForTerminal(user) + ". Select other clients with --address or --prefix";
  }
  etcdserverpb::AuthUserGetRequest request;
  request.set_name(user);
  etcdserverpb::AuthUserGetResponse account;
  if (client->Call(kUserGet, request, &account) == kOk ||
      client->status().detail() != KW_DETAIL_USER_NOT_FOUND)
    return {};
  return "user " + QuoteForTerminal(user) +
         " has no account and is not among the busiest users. Check the name in `keywayctl top`";
}

// Reads the rule with this selector linearizably, even if it has expired. Returns the result of the call.
int ReadLimit(Client* client, keywaypb::LimitSelector selector, std::optional<keywaypb::Limit>* found) {
  if (const auto network = limits::ParseNetwork(selector.address()))
    selector.set_address(limits::FormatNetwork(*network));
  keywaypb::ListLimitsRequest request;
  request.set_include_expired(true);
  keywaypb::ListLimitsResponse list;
  const int code = client->Call(kListLimits, request, &list);
  for (const keywaypb::Limit& limit : list.limits()) {
    if (limit.selector().SerializeAsString() == selector.SerializeAsString()) *found = limit;
  }
  return code;
}

// A failed read proves nothing, and must not keep the change from being sent. Each --expires sets a later time.
bool IsLimitInForce(Client* client, const keywaypb::SetLimitRequest& request) {
  std::optional<keywaypb::Limit> stored;
  if (request.expires_in_ms() != 0 || ReadLimit(client, request.limit().selector(), &stored) != kOk ||
      !stored)
    return false;
  stored->clear_id();
  *stored->mutable_selector() = request.limit().selector();
  return stored->SerializeAsString() == request.limit().SerializeAsString();
}

// A block is sent only after its clients have been shown and it has been confirmed.
int SendLimit(Client* client, const keywaypb::SetLimitRequest& request, bool is_confirmed,
              keywaypb::SetLimitResponse* response) {
  const keywaypb::LimitSelector& selector = request.limit().selector();
  const auto show = [&] { ShowAffectedClients(client->context(), selector); };
  if (!request.limit().block()) return CallChecked(client, kSetLimit, request, response, is_confirmed, show);
  // The server warns of a block for all clients, and reports an invalid address.
  const std::optional<limits::Network> network = limits::ParseNetwork(selector.address());
  const bool is_narrow_address =
      network.has_value() && (network->bits != 0 || network->family == limits::Network::Family::kUnix);
  if (selector.user().empty() && !is_narrow_address)
    return CallChecked(client, kSetLimit, request, response, is_confirmed, show);
  show();
  const std::string period = request.expires_in_ms() == 0
                                 ? "until the rule is removed"
                                 : "for " + Duration(std::chrono::milliseconds(request.expires_in_ms()));
  if (!ConfirmWarning("This blocks " + DescribeSelector(selector) + " " + period +
                          ". The matching watches end, and the leases expire.",
                      is_confirmed)) {
    return client->Keep({KW_FAILED_PRECONDITION, kCanceledText});
  }
  return CallChecked(client, kSetLimit, request, response, /*is_confirmed=*/true);
}

int RunLimitSet(const Context& context, const LimitFlags& flags, Command* command,
                const Arguments& arguments) {
  keywaypb::SetLimitRequest request;
  keywaypb::Limit* const limit = request.mutable_limit();
  if (const std::string error = ReadSelectorFlags(flags, arguments, limit->mutable_selector());
      !error.empty()) {
    return Fail(kBadArguments, error);
  }
  int64_t bytes = 0;
  if (!flags.bytes.empty() && !ParseByteSize(flags.bytes, &bytes)) {
    return Fail(kBadArguments,
                "--bytes needs a size such as 4096, 500kB or 2MiB, got " + QuoteForTerminal(flags.bytes));
  }
  if (const auto reason = FindAmbiguousSize(flags.bytes, bytes, kBareRuleBytesMin))
    return Fail(kBadArguments, "--bytes: " + *reason);
  const auto* const priority = std::ranges::find(kLimitPriorities, flags.priority);
  if (priority == kLimitPriorities.end()) {
    return Fail(kBadArguments,
                "--priority must be low, normal or high, got " + QuoteForTerminal(flags.priority));
  }
  if (flags.requests < 0 || bytes < 0 || flags.queue < 0 || flags.expires.count() < 0) {
    return Fail(kBadArguments, "--requests, --bytes, --queue and --expires must not be negative");
  }
  if (context.flags.write_out == "fields") return FailForm(context.flags);
  if (!ConfirmEmptySelectors(flags, command)) return Fail(kError, kUnconfirmedText);
  if (!ConfirmLiteralWildcard(flags.prefix, "A prefix already matches all keys that begin with it",
                              flags.is_confirmed))
    return Fail(kError, kUnconfirmedText);
  limit->set_requests_per_second(static_cast<uint64_t>(flags.requests));
  limit->set_bytes_per_second(static_cast<uint64_t>(bytes));
  limit->set_priority(static_cast<keywaypb::Limit::Priority>(priority - kLimitPriorities.begin()));
  limit->set_exempt(flags.is_exempt);
  limit->set_block(flags.is_blocking);
  limit->set_queue_requests(static_cast<uint64_t>(flags.queue));
  request.set_expires_in_ms(std::chrono::ceil<std::chrono::milliseconds>(flags.expires).count());
  keywaypb::SetLimitResponse response;
  Client client(context);
  int code = client.Connect();
  const bool is_new = code == kOk && !IsLimitInForce(&client, request);
  if (is_new) code = SendLimit(&client, request, flags.is_confirmed, &response);
  if (code != kOk) return FailLimitsCall(code, client);
  RecordChange(is_new);
  code = Show(context, response, [&] {
    PrintLine((is_new ? "Set the limit for " : "The cluster already has this limit for ") +
              DescribeSelector(limit->selector()) + ".");
  });
  const std::string mistake = FindUserMistake(flags.user, CheckEnforcement(&client), &client);
  if (!mistake.empty()) std::fprintf(stderr, "Warning: %s.\n", mistake.c_str());
  return code;
}

int RunLimitRemove(const Context& context, const LimitFlags& flags, Command* command,
                   const Arguments& arguments) {
  keywaypb::RemoveLimitRequest request;
  if (const std::string error = ReadSelectorFlags(flags, arguments, request.mutable_selector());
      !error.empty()) {
    return Fail(kBadArguments, error);
  }
  if (context.flags.write_out == "fields") return FailForm(context.flags);
  if (!ConfirmEmptySelectors(flags, command)) return Fail(kError, kUnconfirmedText);
  const std::string selected = DescribeSelector(request.selector());
  keywaypb::RemoveLimitResponse response;
  Client client(context);
  const auto remove = [&] { return client.Call(kRemoveLimit, request, &response); };
  const auto read_exists = [&](bool* exists) {
    std::optional<keywaypb::Limit> stored;
    const int code = ReadLimit(&client, request.selector(), &stored);
    *exists = stored.has_value();
    return code;
  };
  bool has_changed = false;
  if (const int code = RemoveRule(&client, remove, read_exists, &has_changed); code != kOk)
    return FailLimitsCall(code, client);
  RecordChange(has_changed);
  return Show(context, response, [&] {
    PrintLine(has_changed
                  ? "Removed the limit for " + selected + "."
                  : "There is no limit for " + selected + ". `keywayctl limit list --all` shows the rules.");
  });
}

// Returns a text such as "45s", "12m30s" or "3h5m".
std::string FormatRemainingTime(int64_t remaining_ms) {
  const int64_t seconds = remaining_ms / 1000, minutes = seconds / 60;
  if (minutes >= 60) return std::to_string(minutes / 60) + "h" + std::to_string(minutes % 60) + "m";
  return (minutes == 0 ? "" : std::to_string(minutes) + "m") + std::to_string(seconds % 60) + "s";
}

std::vector<std::string> FormatLimitRow(const keywaypb::Limit& limit, uint64_t waiting_count) {
  const auto show = [](const std::string& text) { return text.empty() ? "-" : QuoteForTerminal(text); };
  std::vector<std::string> traits;
  if (limit.priority() > 0 && static_cast<size_t>(limit.priority()) < kLimitPriorities.size()) {
    traits.emplace_back(kLimitPriorities[static_cast<size_t>(limit.priority())]);
  }
  if (limit.exempt()) traits.emplace_back("exempt");
  if (limit.block()) traits.emplace_back("blocked");
  const std::string expiry =
      limit.is_expired() ? "expired" : "in " + FormatRemainingTime(limit.remaining_ms());
  return {show(limit.selector().user()),
          show(limit.selector().address()),
          show(limit.selector().prefix()),
          limit.requests_per_second() == 0 ? "-" : std::to_string(limit.requests_per_second()),
          limit.bytes_per_second() == 0 ? "-" : ByteSize(limit.bytes_per_second()),
          traits.empty() ? "-" : Joined(traits, " "),
          limit.expires_ms() == 0 ? "never" : expiry,
          std::to_string(waiting_count)};
}

int RunLimitList(const Context& context, const LimitFlags& flags, const Arguments& arguments) {
  if (!arguments.empty()) return Fail(kBadArguments, "limit list accepts no arguments");
  keywaypb::ListLimitsRequest request;
  request.set_include_expired(flags.includes_expired);
  keywaypb::ListLimitsResponse list;
  Client client(context);
  if (Client brief(LimitQuorumWait(context)); brief.Call(kListLimits, request, &list) != kOk) {
    // Any error that has another cause than a missing leader occurs again here.
    request.set_serializable(true);
    if (const int code = client.Call(kListLimits, request, &list); code != kOk)
      return FailLimitsCall(code, client);
    std::fprintf(stderr,
                 "Note: no leader confirmed this list. It shows the rules that %s has, which may be stale.\n",
                 client.endpoint().c_str());
  }
  const keywaypb::TopResponse top =
      list.limits().empty() ? keywaypb::TopResponse() : CheckEnforcement(&client);
  std::map<uint64_t, uint64_t> waiting_by_id;
  for (const keywaypb::LimitQueue& queue : top.queues()) waiting_by_id[queue.id()] = queue.waiting_requests();
  return Show(context, list, [&] {
    Table table({"USER", "ADDRESS", "PREFIX", "REQUESTS/S", "BYTES/S", "PRIORITY", "EXPIRES", "WAITING"});
    for (const keywaypb::Limit& limit : list.limits())
      table.Add(FormatLimitRow(limit, waiting_by_id[limit.id()]));
    Print(context.flags.wants_table(true) ? table.ToString() : table.ToLines());
  });
}

int RunDisconnect(const Context& context, const LimitFlags& flags, const Arguments& arguments) {
  // An empty value, as from a variable that is not set, would widen the selection.
  const bool has_empty_value = (flags.user.empty() && flags.disconnect->IsSet("for-user")) ||
                               (flags.address.empty() && flags.disconnect->IsSet("address"));
  if (!arguments.empty() || has_empty_value || (flags.user.empty() && flags.address.empty())) {
    return Fail(kBadArguments,
                "select the connections with --for-user, --address or both, whose values must not be empty. "
                "--user is your own login");
  }
  keywaypb::LimitSelector selector;
  selector.set_user(flags.user);
  selector.set_address(flags.address);
  ShowAffectedClients(AllowLocalLogin(context), selector);
  if (!ConfirmWarning("This closes the connections of " + DescribeSelector(selector) +
                          ". Their requests in flight fail, and their watches end.",
                      flags.is_confirmed)) {
    return Fail(kError, kCanceledText);
  }
  keywaypb::CloseConnectionsRequest request;
  request.set_user(flags.user);
  request.set_address(flags.address);
  keywaypb::CloseConnectionsResponse response;
  Client client(AllowLocalLogin(context));
  if (const int code = client.Call(kCloseConnections, request, &response); code != kOk) {
    return FailOwnCall(code, client, "cannot close connections");
  }
  uint64_t closed_count = 0;
  std::vector<std::string> errors;
  for (const keywaypb::CloseConnectionsResponse::Member& member : response.members()) {
    closed_count += member.closed_connections();
    if (member.error().empty()) continue;
    errors.push_back("member " + FormatMemberName(member) + " did not confirm: " + member.error());
  }
  RecordChange(closed_count != 0);
  const int code = Show(context, response, [&] {
    PrintLine("Closed " + std::to_string(closed_count) +
              (closed_count == 1 ? " connection." : " connections."));
  });
  std::fflush(stdout);
  return errors.empty() ? code : Fail(kError, Joined(errors, "; "));
}

Command* AddSelectorFlags(Command* command, LimitFlags* flags) {
  return AddYesFlag(command, &flags->is_confirmed)
      ->SetOutput(Command::Output::kResult)
      ->Add("for-user", &flags->user, "Match the requests of this user.")
      ->Add("address", &flags->address,
            "Match clients at this IP address or network, such as 10.0.0.0/8, or unix.")
      ->Add("prefix", &flags->prefix, "Match requests for keys with this prefix.");
}

}  // namespace

int FailLimitsCall(int code, const Client& client) {
  return FailOwnCall(code, client, "has no ranking and no rate limits");
}

std::optional<keywaypb::ListLimitsResponse> ReadLimitRules(const Context& context) {
  keywaypb::ListLimitsRequest request;
  request.set_include_expired(true);
  request.set_serializable(true);
  keywaypb::ListLimitsResponse list;
  if (Client(context).Call(kListLimits, request, &list) != kOk) return std::nullopt;
  return list;
}

void AddDisconnectCommand(Command* root, const Context* context) {
  const auto flags = std::make_shared<LimitFlags>();
  flags->disconnect =
      root->Add("disconnect", "Close a client's connections on all members",
                [=](const Arguments& words) { return RunDisconnect(*context, *flags, words); });
  AddYesFlag(flags->disconnect, &flags->is_confirmed)
      ->SetOutput(Command::Output::kResult)
      ->Add("for-user", &flags->user, "Close the connections of this user.")
      ->Add("address", &flags->address,
            "Close the connections from this IP address or network, such as 10.0.0.0/8, or unix.")
      ->Explain(
          "A connection must match both flags if both are given. Its watches end, and its leases stay until "
          "they "
          "expire.\nThe client may connect again, unless `keywayctl limit set --block` refuses its requests. "
          "The "
          "command needs the\nrole root, and no leader. See "
          "/usr/share/doc/keyway/operate/runaway-client.md.");
}

void AddLimitCommands(Command* root, const Context* context) {
  const auto flags = std::make_shared<LimitFlags>();
  Command* const limit = root->Add("limit", "Manage rate limits and priorities of clients");
  flags->set =
      limit->Add("set", "Slow down, block or prioritize a user, an address or a prefix",
                 [=](const Arguments& words) { return RunLimitSet(*context, *flags, flags->set, words); });
  AddSelectorFlags(flags->set, flags.get())
      ->Add("requests", &flags->requests, "Requests per second on each member. 0 means no limit.")
      ->Add("bytes", &flags->bytes,
            "Request and response bytes per second on each member, such as 10MB. 0 means no limit.")
      ->Add("priority", &flags->priority, "Share of an overloaded member's time: low, normal or high.")
      ->OfferValues({"low", "normal", "high"})
      ->Add("exempt", &flags->is_exempt,
            "Exempt the matching requests from the rates of other rules, except narrower ones.")
      ->Add("block", &flags->is_blocking, "Refuse the matching requests, logins and watches.")
      ->Add("queue", &flags->queue,
            "Requests that may wait on each member before more are refused. 0 means 10000.")
      ->Add("expires", &flags->expires,
            "Time after which the rule stops applying, such as 30m or 1d. 0 means never.")
      ->Explain(
          "A request must match all of --for-user, --address and --prefix that are given. The rule replaces "
          "one with "
          "the\nsame three values. Lease renewals, health checks and administrative changes are never "
          "delayed. The "
          "command "
          "needs\nthe role root. See /usr/share/doc/keyway/operate/runaway-client.md.");
  limit
      ->Add("list", "List the limits, with the number of requests that wait for each",
            [=](const Arguments& words) { return RunLimitList(AllowLocalLogin(*context), *flags, words); })
      ->Add("all", &flags->includes_expired, "Include expired rules.");
  flags->remove = limit->Add(
      "remove", "Remove a limit, and release the requests that wait for it",
      [=](const Arguments& words) { return RunLimitRemove(*context, *flags, flags->remove, words); });
  AddSelectorFlags(flags->remove, flags.get());
}

}  // namespace keyway::ctl
