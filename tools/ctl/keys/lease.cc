// SPDX-License-Identifier: Apache-2.0
//
// lease grant, revoke, timetolive, list, keep-alive.
#include <cstdio>
#include <thread>

#include "client/client.h"
#include "commands.h"
#include "client/lease_keeper.h"
#include "output/show.h"

namespace keyway::ctl {
namespace {

std::string LeaseText(int64_t id) { return PaddedHexId(static_cast<uint64_t>(id)); }

// kOk, or the exit code of a reported error.
int ParseLease(const std::string& text, int64_t* id) {
  const std::string why = ParseLeaseId(text, id);
  return why.empty() ? kOk : Fail(kBadArguments, "bad lease ID arg (" + why + "), expecting ID in Hex");
}

int RunGrant(const Context& context, const Arguments& arguments) {
  if (arguments.size() != 1) return Fail(kBadArguments, "lease grant command needs TTL argument");
  int64_t ttl_s = 0;
  const std::string why = ParseInteger(arguments[0], 10, &ttl_s);
  if (!why.empty() && !ParseWithUnit(arguments[0], NumberUnit::kSeconds, &ttl_s)) {
    return Fail(kBadArguments, "bad TTL (" + ExplainBadDuration(arguments[0], why) + ")");
  }
  Client client(context);
  etcdserverpb::LeaseGrantRequest request;
  request.set_ttl(ttl_s);
  etcdserverpb::LeaseGrantResponse response;
  const int code = client.Call(kLeaseGrant, request, &response);
  if (code != kOk) return Fail(code, "failed to grant lease (" + client.ErrorWithSilentMembers() + ")");
  return Show(context, response, [&] {
    PrintLine("lease " + LeaseText(response.id()) + " granted with TTL(" + std::to_string(response.ttl()) +
              "s)");
  });
}

int RunRevoke(const Context& context, const Arguments& arguments) {
  if (arguments.size() != 1) return Fail(kBadArguments, "lease revoke command needs 1 argument");
  etcdserverpb::LeaseRevokeRequest request;
  int64_t id = 0;
  if (const int code = ParseLease(arguments[0], &id); code != kOk) return code;
  request.set_id(id);
  Client client(context);
  etcdserverpb::LeaseRevokeResponse response;
  const int code = client.Call(kLeaseRevoke, request, &response);
  if (code != kOk) return Fail(code, "failed to revoke lease (" + client.ErrorWithSilentMembers() + ")");
  return Show(context, response, [&] { PrintLine("lease " + LeaseText(id) + " revoked"); });
}

int RunTimeToLive(const Context& context, bool with_keys, const Arguments& arguments) {
  if (arguments.size() != 1)
    return Fail(kBadArguments, "lease timetolive command needs lease ID as argument");
  etcdserverpb::LeaseTimeToLiveRequest request;
  int64_t id = 0;
  if (const int code = ParseLease(arguments[0], &id); code != kOk) return code;
  request.set_id(id);
  request.set_keys(with_keys);
  Client client(context);
  etcdserverpb::LeaseTimeToLiveResponse response;
  if (client.Call(kLeaseTimeToLive, request, &response) != kOk) return client.Report(kBadConnection);
  return Show(context, response, [&] {
    if (response.grantedttl() == 0 && response.ttl() == -1) {
      return PrintLine("lease " + LeaseText(id) + " already expired");
    }
    std::string line = "lease " + LeaseText(id) + " granted with TTL(" +
                       std::to_string(response.grantedttl()) + "s), remaining(" +
                       std::to_string(response.ttl()) + "s)";
    if (with_keys) line += ", attached keys([" + Joined(response.keys(), " ") + "])";
    PrintRawLine(line);
  });
}

int RunLeaseList(const Context& context) {
  Client client(context);
  etcdserverpb::LeaseLeasesResponse response;
  const int code = client.Call(kLeaseLeases, etcdserverpb::LeaseLeasesRequest(), &response);
  if (code != kOk) return client.Report(kBadConnection);
  if (context.flags.wants_table(false)) {
    Table table({"LEASE"});
    for (const auto& lease : response.leases()) table.Add({LeaseText(lease.id())});
    Print(table.ToString());
    return kOk;
  }
  return Show(context, response, [&] {
    PrintLine("found " + std::to_string(response.leases_size()) + " leases");
    for (const auto& lease : response.leases()) PrintLine(LeaseText(lease.id()));
  });
}

int PrintKeepAlive(const Context& context, const etcdserverpb::LeaseKeepAliveResponse& response) {
  const int code = Show(context, response, [&] {
    PrintLine("lease " + LeaseText(response.id()) + " keepalived with TTL(" + std::to_string(response.ttl()) +
              ")");
  });
  std::fflush(stdout);
  return code;
}

int RunKeepAlive(const Context& context, bool once, const Arguments& arguments) {
  if (arguments.size() != 1)
    return Fail(kBadArguments, "lease keep-alive command needs lease ID as argument");
  int64_t id = 0;
  if (const int code = ParseLease(arguments[0], &id); code != kOk) return code;
  Client client(context);
  LeaseKeeper keeper(&client, id);
  etcdserverpb::LeaseKeepAliveResponse response;
  while (true) {
    if (keeper.KeepAlive(&response) != kOk) return client.Report(kBadConnection);
    if (response.ttl() <= 0) break;
    if (const int code = PrintKeepAlive(context, response); code != kOk || once) return code;
    std::this_thread::sleep_until(keeper.next());
  }
  if (once) return Fail(kBadConnection, "etcdserver: requested lease not found");
  if (context.flags.write_out.empty() || context.flags.write_out == "simple") {
    PrintLine("lease " + LeaseText(id) + " expired or revoked.");
  }
  return kOk;
}

}  // namespace

void AddLeaseCommands(Command* root, const Context* context) {
  Command* const lease = root->Add("lease", "Manage leases");
  lease->Add("grant <ttl>", "Create a lease with a time to live in seconds",
             [=](const Arguments& words) { return RunGrant(*context, words); });
  lease->Add("revoke <leaseID>", "Revoke a lease and delete its keys",
             [=](const Arguments& words) { return RunRevoke(*context, words); });
  auto with_keys = std::make_shared<bool>(false);
  lease
      ->Add("timetolive <leaseID>", "Show the remaining time of a lease",
            [=](const Arguments& words) { return RunTimeToLive(*context, *with_keys, words); })
      ->Add("keys", with_keys.get(), "Also list the keys attached to the lease.");
  lease->Add("list", "List all leases", [=](const Arguments&) { return RunLeaseList(*context); });
  auto once = std::make_shared<bool>(false);
  lease
      ->Add("keep-alive <leaseID>", "Keep a lease alive until interrupted",
            [=](const Arguments& words) { return RunKeepAlive(*context, *once, words); })
      ->Add("once", once.get(), "Renew the lease once and exit.");
}

}  // namespace keyway::ctl
