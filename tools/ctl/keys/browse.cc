// SPDX-License-Identifier: Apache-2.0
//
// ls and find: list one level of a prefix, and search keys and values on the server.
#include <algorithm>
#include <cstdint>
#include <cstdio>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/strings/escaping.h"
#include "client/client.h"
#include "client/own_calls.h"
#include "commands.h"
#include "etcd/inspect.pb.h"
#include "keyway/abi.h"
#include "output/json.h"
#include "output/output.h"
#include "output/quoting.h"

namespace keyway::ctl {
namespace {

constexpr Method<keywaypb::FindKeysRequest, keywaypb::KeysResponse> kFindKeys{"/keywaypb.Keys/FindKeys",
                                                                              true};
// These are the server's limits for one request.
constexpr int64_t kPageEntriesMax = 1000;
constexpr int64_t kPageBudgetMax = 100'000;

struct BrowseFlags {
  std::string prefix, separator = "/", target = "keys", start;
  int64_t limit = 0, budget = 0;
  bool ignores_case = false, is_serializable = false;
};

// A token is printed in hexadecimal, so that a shell can pass it back whatever its bytes are.
std::string EncodeToken(std::string_view bytes) { return absl::BytesToHexString(std::string(bytes)); }

bool DecodeToken(const std::string& text, std::string* bytes) {
  if (text.size() % 2 != 0 || text.find_first_not_of("0123456789abcdef") != std::string::npos) return false;
  for (size_t at = 0; at < text.size(); at += 2) {
    bytes->push_back(static_cast<char>(std::stoi(text.substr(at, 2), nullptr, 16)));
  }
  return true;
}

std::string ShowKey(const Flags& flags, const std::string& key) {
  return flags.hex ? HexBytes(key) : QuoteForTerminal(key);
}

void PrintEntryLines(const Flags& flags, const keywaypb::KeysResponse& page, bool has_totals) {
  for (const keywaypb::KeyEntry& entry : page.entries()) {
    char totals[64] = "";
    if (has_totals) {
      std::snprintf(totals, sizeof totals, "%9lld  %7s  ", static_cast<long long>(entry.count()),
                    ByteSize(static_cast<uint64_t>(entry.size())).c_str());
    }
    PrintLine(totals + ShowKey(flags, entry.key()));
  }
  std::fflush(stdout);
}

void PrintEntryTable(const Flags& flags, const keywaypb::KeysResponse& all, bool has_totals) {
  using Cells = std::vector<std::string>;
  Table table(has_totals ? Cells{"KEY", "KEYS", "SIZE"} : Cells{"KEY", "MOD REVISION", "FOUND IN"});
  for (const keywaypb::KeyEntry& entry : all.entries()) {
    const std::string key = ShowKey(flags, entry.key());
    if (has_totals) {
      table.Add({key, std::to_string(entry.count()), ByteSize(static_cast<uint64_t>(entry.size()))});
      continue;
    }
    const char* const place = !entry.value_matches() ? "key" : entry.key_matches() ? "key, value" : "value";
    table.Add({key, std::to_string(entry.mod_revision()), place});
  }
  Print(table.ToString());
}

// The list is present even if it is empty, and `next` is the value for --start.
Json FormatEntriesJson(const keywaypb::KeysResponse& all) {
  Json json = ToJson(all);
  if (all.entries().empty()) json["entries"] = Json::array();
  for (int i = 0; i < all.entries_size(); ++i)
    json["entries"][i]["key_text"] = QuoteForTerminal(all.entries(i).key());
  if (!all.next().empty()) json["next"] = EncodeToken(all.next());
  return json;
}

// Requests page after page until the prefix, the limit or the budget ends.
template <typename Request>
int PrintPages(const Context& context, const BrowseFlags& flags,
               const Method<Request, keywaypb::KeysResponse>& method, Request request) {
  constexpr bool kIsSearch = requires { request.set_budget(0); };
  const Flags& global = context.flags;
  if (flags.limit < 0 || flags.budget < 0)
    return Fail(kBadArguments, "--limit and --budget must not be negative");
  if (global.write_out == "fields") return Fail(kBadFeature, "this command does not support -w fields");
  if (!DecodeToken(flags.start, request.mutable_start())) {
    return Fail(kBadArguments, "--start must be a token that an earlier run has printed");
  }
  const bool prints_lines = global.write_out.empty() || global.write_out == "simple";
  request.set_serializable(flags.is_serializable);
  Client client(context);
  keywaypb::KeysResponse all;
  int64_t entries_left = flags.limit == 0 ? INT64_MAX : flags.limit;
  int64_t budget_left = flags.budget == 0 ? INT64_MAX : flags.budget;
  do {
    request.set_limit(static_cast<uint32_t>(std::min(entries_left, kPageEntriesMax)));
    if constexpr (kIsSearch) request.set_budget(static_cast<uint32_t>(std::min(budget_left, kPageBudgetMax)));
    keywaypb::KeysResponse page;
    if (const int code = client.Call(method, request, &page); code != kOk) {
      if (client.status().code != KW_UNIMPLEMENTED) return client.Report(code);
      return Fail(code, client.endpoint() + " cannot list or search keys, because it runs etcd");
    }
    entries_left -= page.entries_size();
    budget_left -= page.examined();
    request.set_start(page.next());
    *all.mutable_header() = page.header();
    all.set_examined(all.examined() + page.examined());
    prints_lines ? PrintEntryLines(global, page, !kIsSearch)
                 : all.mutable_entries()->MergeFrom(page.entries());
  } while (!request.start().empty() && entries_left > 0 && budget_left > 0 && std::ferror(stdout) == 0);
  all.set_next(request.start());
  if (global.is_json()) PrintJson(FormatEntriesJson(all));
  if (global.write_out == "protobuf") Print(all.SerializeAsString());
  if (global.write_out == "table") PrintEntryTable(global, all, !kIsSearch);
  if (std::fflush(stdout) != 0 || std::ferror(stdout) != 0) return Fail(kError, "cannot write to stdout");
  if (!all.next().empty()) {
    std::fprintf(stderr, "There are more keys. To continue, add --start=%s\n",
                 EncodeToken(all.next()).c_str());
  }
  return kOk;
}

int RunLs(const Context& context, const BrowseFlags& flags, const Arguments& arguments) {
  if (arguments.size() > 1) return Fail(kBadArguments, "ls takes at most one prefix");
  if (flags.separator.empty()) return Fail(kBadArguments, "--separator must not be empty");
  keywaypb::ListKeysRequest request;
  if (!arguments.empty()) request.set_prefix(arguments[0]);
  request.set_separator(flags.separator);
  return PrintPages(context, flags, kListKeys, std::move(request));
}

int RunFind(const Context& context, const BrowseFlags& flags, const Arguments& arguments) {
  if (arguments.size() != 1) {
    return Fail(kBadArguments,
                "find takes one search text. Quote a text with spaces, and give a prefix with --prefix.");
  }
  keywaypb::FindKeysRequest request;
  if (flags.target == "values") {
    request.set_target(keywaypb::FindKeysRequest::VALUES);
  } else if (flags.target == "both") {
    request.set_target(keywaypb::FindKeysRequest::KEYS_AND_VALUES);
  } else if (flags.target != "keys") {
    return Fail(kBadArguments, "--in must be keys, values or both");
  }
  request.set_text(arguments[0]);
  request.set_prefix(flags.prefix);
  request.set_ignore_case(flags.ignores_case);
  return PrintPages(context, flags, kFindKeys, std::move(request));
}

}  // namespace

void AddBrowseCommands(Command* root, const Context* context) {
  constexpr char kLimitHelp[] = "Print at most this many entries. 0 prints all.";
  constexpr char kStartHelp[] = "Continue at the token that an earlier run has printed.";
  constexpr char kLocalHelp[] =
      "Read the member's local data, which works without a quorum and may be stale.";
  auto flags = std::make_shared<BrowseFlags>();
  Command* const ls =
      root->Add("ls [prefix]", "List one level of a prefix, with key counts and sizes",
                [=](const Arguments& arguments) { return RunLs(*context, *flags, arguments); });
  ls->Add("separator", &flags->separator, "Separator between key segments.")
      ->Add("limit", &flags->limit, kLimitHelp)
      ->Add("start", &flags->start, kStartHelp)
      ->Add("serializable", &flags->is_serializable, kLocalHelp);
  ls->Explain(
      "Each line has the number of keys, their size and the name. End the prefix with the separator to list "
      "what "
      "is below it.\nOnly keys that you may read are listed and counted. Names with unprintable bytes are "
      "quoted.");
  Command* const find =
      root->Add("find <text>", "Search keys or values for a text",
                [=](const Arguments& arguments) { return RunFind(*context, *flags, arguments); });
  find->Add("prefix", &flags->prefix, "Search only keys with this prefix.")
      ->Add("in", &flags->target, "Where to search: keys, values or both.")
      ->OfferValues({"keys", "values", "both"})
      ->Add("ignore-case,i", &flags->ignores_case, "Ignore the case of ASCII letters.")
      ->Add("limit", &flags->limit, kLimitHelp)
      ->Add("budget", &flags->budget, "Examine at most this many keys. 0 examines all.")
      ->Add("start", &flags->start, kStartHelp)
      ->Add("serializable", &flags->is_serializable, kLocalHelp);
  find->Explain(
      "The text is literal. The search runs on the server, covers only keys that you may read, and prints "
      "their "
      "names.\nNames with unprintable bytes are quoted.");
}

}  // namespace keyway::ctl
