// SPDX-License-Identifier: Apache-2.0
#include "cluster/quota.h"

#include <algorithm>
#include <cstdint>
#include <cstdio>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "cli/flag_values.h"
#include "client/client.h"
#include "client/methods.h"
#include "client/own_calls.h"
#include "cluster/affected_clients.h"
#include "cluster/checked_change.h"
#include "etcd/quotas.pb.h"
#include "keyway/abi.h"
#include "output/quoting.h"
#include "output/result.h"
#include "output/show.h"
#include "text/ambiguous_value.h"

namespace keyway::ctl {
namespace {

constexpr Method<keywaypb::ListQuotasRequest, keywaypb::ListQuotasResponse> kListQuotas{
    "/keywaypb.Quotas/ListQuotas", true};
constexpr Method<keywaypb::SetQuotaRequest, keywaypb::SetQuotaResponse> kSetQuota{
    "/keywaypb.Quotas/SetQuota"};
constexpr Method<keywaypb::RemoveQuotaRequest, keywaypb::RemoveQuotaResponse> kRemoveQuota{
    "/keywaypb.Quotas/RemoveQuota"};

struct QuotaFlags {
  int64_t keys = 0;
  std::string bytes;
  bool is_for_each_child = false;
  bool is_report_only = false;
  int64_t children = 10;
  bool is_confirmed = false;
};

int FailQuotaCall(int code, const Client& client) {
  return FailOwnCall(code, client, "has no quotas by prefix");
}

std::string ShowQuotaPrefix(const std::string& prefix) {
  return prefix.empty() ? "\"\"" : QuoteForTerminal(prefix);
}

std::string DescribeQuotaScope(const std::string& prefix, bool is_for_each_child) {
  return (is_for_each_child ? "each child of " : "") + ShowQuotaPrefix(prefix);
}

std::string ShowQuotaBytes(int64_t bytes) { return ByteSize(static_cast<uint64_t>(bytes)); }

const keywaypb::Quota* FindQuota(const keywaypb::ListQuotasResponse& list, const std::string& prefix,
                                 bool is_for_each_child) {
  for (const keywaypb::Quota& quota : list.quotas()) {
    if (quota.prefix() == prefix && quota.each_child() == is_for_each_child) return &quota;
  }
  return nullptr;
}

// A failed read proves nothing, and must not keep the change from being sent.
bool IsQuotaInForce(Client* client, const keywaypb::SetQuotaRequest& wanted) {
  keywaypb::ListQuotasResponse list;
  if (client->Call(kListQuotas, keywaypb::ListQuotasRequest(), &list) != kOk) return false;
  const keywaypb::Quota* const quota = FindQuota(list, wanted.prefix(), wanted.each_child());
  return quota != nullptr && quota->keys_max() == wanted.keys_max() &&
         quota->bytes_max() == wanted.bytes_max() && quota->report_only() == wanted.report_only();
}

int RunQuotaSet(const Context& context, const QuotaFlags& flags, const Arguments& arguments) {
  if (arguments.size() != 1) {
    return Fail(kBadArguments,
                "quota set needs one prefix, as in `quota set /app/ --keys 10000 --bytes 100MiB`");
  }
  int64_t bytes = 0;
  if (!flags.bytes.empty() && !ParseByteSize(flags.bytes, &bytes)) {
    return Fail(kBadArguments,
                "--bytes needs a size such as 4096, 500MB or 2GiB, got " + QuoteForTerminal(flags.bytes));
  }
  if (const auto reason = FindAmbiguousSize(flags.bytes, bytes, kBareRuleBytesMin))
    return Fail(kBadArguments, "--bytes: " + *reason);
  if (flags.keys < 0) return Fail(kBadArguments, "--keys must not be negative");
  if (flags.keys == 0 && bytes == 0) {
    return Fail(kBadArguments,
                "quota set needs --keys or --bytes above 0. To lift a quota, use `quota remove`");
  }
  if (context.flags.write_out == "fields") return FailForm(context.flags);
  if (!ConfirmLiteralWildcard(arguments[0], "Use --each-child to limit each child of a prefix",
                              flags.is_confirmed))
    return Fail(kError, kUnconfirmedText);
  keywaypb::SetQuotaRequest request;
  request.set_prefix(arguments[0]);
  request.set_each_child(flags.is_for_each_child);
  request.set_report_only(flags.is_report_only);
  request.set_keys_max(flags.keys);
  request.set_bytes_max(bytes);
  keywaypb::SetQuotaResponse response;
  Client client(context);
  keywaypb::LimitSelector selector;
  selector.set_prefix(arguments[0]);
  const auto show = [&] { ShowAffectedClients(context, selector); };
  int code = client.Connect();
  const bool is_new = code == kOk && !IsQuotaInForce(&client, request);
  if (is_new) code = CallChecked(&client, kSetQuota, request, &response, flags.is_confirmed, show);
  if (code != kOk) return FailQuotaCall(code, client);
  RecordChange(is_new);
  std::vector<std::string> limits;
  if (flags.keys != 0) limits.push_back(std::to_string(flags.keys) + (flags.keys == 1 ? " key" : " keys"));
  if (bytes != 0) limits.push_back(ShowQuotaBytes(bytes));
  return Show(context, response, [&] {
    const std::string scope = DescribeQuotaScope(arguments[0], flags.is_for_each_child);
    PrintLine((is_new ? "Set the quota of " + scope + " to " : "The quota of " + scope + " is already ") +
              Joined(limits, " and ") + (flags.is_report_only ? ", report-only." : "."));
  });
}

int RunQuotaRemove(const Context& context, const QuotaFlags& flags, const Arguments& arguments) {
  if (arguments.size() != 1) return Fail(kBadArguments, "quota remove needs one argument, the prefix");
  if (context.flags.write_out == "fields") return FailForm(context.flags);
  keywaypb::RemoveQuotaRequest request;
  request.set_prefix(arguments[0]);
  request.set_each_child(flags.is_for_each_child);
  keywaypb::RemoveQuotaResponse response;
  Client client(context);
  keywaypb::ListQuotasResponse list;
  const auto remove = [&] {
    return CallChecked(&client, kRemoveQuota, request, &response, flags.is_confirmed);
  };
  const auto read_exists = [&](bool* exists) {
    const int code = client.Call(kListQuotas, keywaypb::ListQuotasRequest(), &list);
    *exists = FindQuota(list, arguments[0], flags.is_for_each_child) != nullptr;
    return code;
  };
  bool has_changed = false;
  if (const int code = RemoveRule(&client, remove, read_exists, &has_changed); code != kOk)
    return FailQuotaCall(code, client);
  RecordChange(has_changed);
  if (!has_changed && FindQuota(list, arguments[0], !flags.is_for_each_child) != nullptr) {
    std::fprintf(stderr, "Warning: the quota of %s stays. To remove it, %s --each-child.\n",
                 DescribeQuotaScope(arguments[0], !flags.is_for_each_child).c_str(),
                 flags.is_for_each_child ? "omit" : "add");
  }
  return Show(context, response, [&] {
    const std::string scope = DescribeQuotaScope(arguments[0], flags.is_for_each_child);
    PrintLine(has_changed ? "Removed the quota of " + scope + "."
                          : "There is no quota for " + scope + ". `keywayctl quota list` shows the rules.");
  });
}

void AddQuotaRow(const keywaypb::Quota& quota, const std::string& prefix, const std::string& scope,
                 int64_t keys, int64_t bytes, int64_t history_bytes, Table* table) {
  const auto find_percent = [](int64_t usage, int64_t limit) { return limit == 0 ? 0 : usage * 100 / limit; };
  const int64_t percent =
      std::max(find_percent(keys, quota.keys_max()), find_percent(bytes, quota.bytes_max()));
  table->Add(
      {ShowQuotaPrefix(prefix), scope,
       std::to_string(keys) + (quota.keys_max() == 0 ? "" : " of " + std::to_string(quota.keys_max())),
       ShowQuotaBytes(bytes) + (quota.bytes_max() == 0 ? "" : " of " + ShowQuotaBytes(quota.bytes_max())),
       std::to_string(percent) + "%", quota.report_only() ? "report-only" : "enforced", quota.id(),
       ShowQuotaBytes(history_bytes)});
}

int RunQuotaList(const Context& context, const QuotaFlags& flags, const Arguments& arguments) {
  constexpr int64_t kChildrenMax = 10'000;
  if (!arguments.empty()) return Fail(kBadArguments, "quota list accepts no arguments");
  if (flags.children < 0 || flags.children > kChildrenMax) {
    return Fail(kBadArguments, "--children must be between 0 and " + std::to_string(kChildrenMax));
  }
  keywaypb::ListQuotasRequest request;
  request.set_children_max(static_cast<uint32_t>(flags.children));
  request.set_history(true);
  keywaypb::ListQuotasResponse list;
  Client client(context);
  if (const int code = client.Call(kListQuotas, request, &list); code != kOk)
    return FailQuotaCall(code, client);
  return Show(context, list, [&] {
    Table table({"PREFIX", "SCOPE", "KEYS", "BYTES", "USED", "MODE", "RULE", "HISTORY"});
    for (const keywaypb::Quota& quota : list.quotas()) {
      const std::string scope =
          quota.each_child() ? "each child (" + std::to_string(quota.child_count()) + ")" : "prefix";
      AddQuotaRow(quota, quota.prefix(), scope, quota.keys(), quota.bytes(), quota.history_bytes(), &table);
      for (const keywaypb::ChildUsage& child : quota.children()) {
        AddQuotaRow(quota, child.prefix(), "child", child.keys(), child.bytes(), child.history_bytes(),
                    &table);
      }
    }
    Print(context.flags.wants_table(true) ? table.ToString() : table.ToLines());
  });
}

}  // namespace

std::optional<keywaypb::ListQuotasResponse> ReadQuotaRules(const Context& context) {
  keywaypb::ListQuotasResponse list;
  Client client(LimitQuorumWait(context));
  if (client.Call(kListQuotas, keywaypb::ListQuotasRequest(), &list) != kOk) return std::nullopt;
  return list;
}

void WarnAboutWildcard(const std::string& prefix, const char* advice) {
  if (prefix.find('*') == std::string::npos) return;
  std::fprintf(stderr, "Warning: the * in %s is not a wildcard, and matches only itself. %s.\n",
               QuoteForTerminal(prefix).c_str(), advice);
}

bool ConfirmLiteralWildcard(const std::string& prefix, const char* advice, bool is_confirmed) {
  return prefix.find('*') == std::string::npos ||
         ConfirmWarning("the * in " + prefix + " is not a wildcard, and matches only itself. " + advice + ".",
                        is_confirmed, WithoutTerminal::kRefuse);
}

void AddQuotaCommands(Command* root, const Context* context) {
  const auto flags = std::make_shared<QuotaFlags>();
  Command* const quota = root->Add("quota", "Limit the keys and bytes under a prefix");
  AddYesFlag(quota->Add("set <prefix>", "Add or replace the storage quota of a prefix",
                        [=](const Arguments& arguments) { return RunQuotaSet(*context, *flags, arguments); }),
             &flags->is_confirmed)
      ->SetOutput(Command::Output::kResult)
      ->Add("keys", &flags->keys, "Most live keys. 0 means no limit.")
      ->Add("bytes", &flags->bytes,
            "Most live bytes, such as 500MiB. History is not counted. 0 means no limit.")
      ->Add("each-child", &flags->is_for_each_child,
            "Limit each child of the prefix separately. A child ends with the next \"/\".")
      ->Add("report-only", &flags->is_report_only,
            "Report the usage in metrics and alerts, but refuse no write.")
      ->Explain(
          "A full prefix refuses new keys, but accepts deletes, and updates within a margin. The command "
          "needs "
          "the\nrole root. See /usr/share/doc/keyway/operate/quotas.md.");
  quota
      ->Add("list", "List the storage quotas with their usage",
            [=](const Arguments& arguments) { return RunQuotaList(*context, *flags, arguments); })
      ->Add("children", &flags->children,
            "Number of children to show for each --each-child rule, fullest first.")
      ->Explain(
          "The row of an --each-child rule shows the highest figures of any child. HISTORY estimates the old "
          "versions\nthat a compaction can remove. Without the role root, only your own prefixes are "
          "listed.");
  AddYesFlag(
      quota->Add("remove <prefix>", "Remove the storage quota of a prefix",
                 [=](const Arguments& arguments) { return RunQuotaRemove(*context, *flags, arguments); }),
      &flags->is_confirmed)
      ->SetOutput(Command::Output::kResult)
      ->Add("each-child", &flags->is_for_each_child, "Remove the rule that was set with --each-child.");
}

}  // namespace keyway::ctl
