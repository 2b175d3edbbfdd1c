// SPDX-License-Identifier: Apache-2.0
#include "keys/kv.h"

#include <algorithm>
#include <cstdio>
#include <iostream>
#include <iterator>
#include <thread>

#include "absl/strings/ascii.h"
#include "client/client.h"
#include "commands.h"
#include "cli/etcd_names.h"
#include "keys/past_revision.h"
#include "backup/read/point_in_time.h"
#include "keyway/ask.hpp"
#include "output/show.h"

namespace keyway::ctl {
namespace {

const std::string kZeroByte(1, '\0');

// A list in pieces, joined.
int CallStream(Client* client, const etcdserverpb::RangeRequest& request,
               etcdserverpb::RangeResponse* response) {
  RetryPolicy policy = RetryPolicy::Repeatable();
  return client->Retry(&policy, [&] {
    response->Clear();
    const auto rpc = client->Start(kRangeStream, client->Timeout());
    rpc->Send(request, true);
    etcdserverpb::RangeStreamResponse piece;
    while (rpc->Receive(&piece)) response->MergeFrom(piece.range_response());
    return client->Keep(rpc->status());
  });
}

// A table cell shows text with control characters or invalid UTF-8 in quotes, so that each row stays on one line.
std::string ShownInCell(const std::string& bytes, bool hex) {
  if (hex) return HexBytes(bytes);
  const std::string quoted = Quoted(bytes);
  const auto escaped = std::ranges::count_if(bytes, [](char c) { return c == '"' || c == '\\'; });
  return quoted.size() == bytes.size() + 2 + static_cast<size_t>(escaped) ? bytes : quoted;
}

void PrintTable(const etcdserverpb::RangeResponse& response, bool hex) {
  Table table({"KEY", "VALUE", "CREATE REVISION", "MOD REVISION", "VERSION", "LEASE"});
  for (const auto& pair : response.kvs()) {
    table.Add({ShownInCell(pair.key(), hex), ShownInCell(pair.value(), hex),
               std::to_string(pair.create_revision()), std::to_string(pair.mod_revision()),
               std::to_string(pair.version()),
               pair.lease() == 0 ? "" : HexId(static_cast<uint64_t>(pair.lease()))});
  }
  Print(table.ToString());
}

// Applies --range-end, which is another way to give the second argument. An empty key then starts at the first key.
Fault ApplyRangeEnd(const std::string& range_end, std::string* key, std::string* end) {
  if (range_end.empty()) return {};
  if (!end->empty()) {
    return {kBadArguments,
            "`--range-end` cannot be combined with a range_end argument, `--prefix` or `--from-key`"};
  }
  *end = range_end;
  if (key->empty()) *key = kZeroByte;
  return {};
}

// `maybe_time` is the value of --time, if that is set.
int RunGet(const Context& context, const GetFlags& flags, const std::string* maybe_time,
           const Arguments& arguments) {
  const std::string split_time = maybe_time == nullptr ? "" : CheckTimeIsWhole(*maybe_time, arguments);
  if (!split_time.empty()) return Fail(kBadArguments, split_time);
  etcdserverpb::RangeRequest request;
  const Fault fault = flags.Make(arguments, &request);
  if (fault.code != kOk) return Fail(fault.code, fault.text);
  const bool is_simple = context.flags.write_out.empty() || context.flags.write_out == "simple";
  if (flags.values_only && !is_simple) {
    return Fail(kBadArguments, "print-value-only is only for `--write-out=simple`");
  }
  Client client(context);
  if (maybe_time != nullptr) {
    if (const int code = SetRevisionByTime(&client, *maybe_time, &request); code != kOk) return code;
  }
  etcdserverpb::RangeResponse response;
  const int code =
      flags.stream ? CallStream(&client, request, &response) : client.Call(kRange, request, &response);
  if (code != kOk && maybe_time != nullptr && client.status().detail() == KW_DETAIL_COMPACTED) {
    return Fail(code, client.error() + ": that time is revision " + std::to_string(request.revision()) +
                          ". `keywayctl rewind --from FOLDER_OR_URL --to-prefix` can copy keys from the backups");
  }
  if (code != kOk) return client.Report(code);
  if (context.flags.wants_table(false) && !flags.count_only) {
    PrintTable(response, context.flags.hex);
    return kOk;
  }
  return Show(context, response, [&] { PrintSimple(response, flags, context.flags.hex); });
}

int RunPut(const Context& context, const PutFlags& flags, const Arguments& arguments) {
  etcdserverpb::PutRequest request;
  const Fault fault = flags.Make(arguments, &request);
  if (fault.code != kOk) return Fail(fault.code, fault.text);
  Client client(context);
  etcdserverpb::PutResponse response;
  const int code = client.Call(kPut, request, &response);
  if (code != kOk) return client.Report(code);
  return Show(context, response, [&] { PrintSimple(response, context.flags.hex); });
}

int RunDelete(const Context& context, const DeleteFlags& flags, const Arguments& arguments) {
  etcdserverpb::DeleteRangeRequest request;
  const Fault fault = flags.Make(arguments, &request);
  if (fault.code != kOk) return Fail(fault.code, fault.text);
  Client client(context);
  etcdserverpb::DeleteRangeResponse response;
  const int code = client.Call(kDeleteRange, request, &response);
  if (code != kOk) return client.Report(code);
  return Show(context, response, [&] { PrintSimple(response, context.flags.hex); });
}

int RunCompact(const Context& context, bool is_physical, const Arguments& arguments) {
  if (arguments.size() != 1) return Fail(kBadArguments, "compaction command needs 1 argument");
  int64_t revision = 0;
  const std::string why = ParseInteger(arguments[0], 10, &revision);
  if (!why.empty()) return Fail(kError, why);
  Client client(context);
  etcdserverpb::CompactionRequest request;
  request.set_revision(revision);
  request.set_physical(is_physical);
  etcdserverpb::CompactionResponse response;
  const int code = client.Call(kCompact, request, &response);
  if (code != kOk) return client.Report(code);
  IsStdoutReservedForJson() ? PrintJson(ToJson(response)) : PrintLine("compacted revision " + std::to_string(revision));
  return kOk;
}

Fault SetSort(const std::string& target, const std::string& order, etcdserverpb::RangeRequest* out) {
  using Request = etcdserverpb::RangeRequest;
  const std::string by = absl::AsciiStrToUpper(target), direction = absl::AsciiStrToUpper(order);
  if (direction == "DESCEND") {
    out->set_sort_order(Request::DESCEND);
  } else if (direction == "ASCEND") {
    out->set_sort_order(Request::ASCEND);
  } else if (!direction.empty()) {
    return {kBadFeature, "bad sort order " + order};
  }
  if (by == "CREATE") {
    out->set_sort_target(Request::CREATE);
  } else if (by == "MODIFY" || (by == "MOD" && !RunsAsEtcdTool())) {
    out->set_sort_target(Request::MOD);
  } else if (by == "VALUE") {
    out->set_sort_target(Request::VALUE);
  } else if (by == "VERSION") {
    out->set_sort_target(Request::VERSION);
  } else if (!by.empty() && by != "KEY") {
    return {kBadFeature, "bad sort target " + target};
  }
  return {};
}

}  // namespace

std::string PrefixEnd(const std::string& prefix) { return EndOfPrefix(prefix); }

void SetRange(bool prefix, bool from_key, std::string* key, std::string* end) {
  if (!prefix && !from_key) return;
  *end = prefix && !key->empty() ? PrefixEnd(*key) : kZeroByte;
  if (key->empty()) *key = kZeroByte;
}

Fault CheckConsistency(const std::string& consistency) {
  if (consistency == "l" || consistency == "s") return {};
  return {kBadFeature, "unknown consistency flag " + Quoted(consistency)};
}

void GetFlags::AddTo(Command* command) {
  command
      ->Add("consistency", &consistency,
            "Read consistency: l (linearizable) or s (serializable, which may be stale).")
      ->OfferValues({"l", "s"})
      ->Add("serializable", &serializable,
            "Read the member's local data, which may be stale. The same as --consistency=s.")
      ->Add("order", &order, "Sort order: ASCEND or DESCEND.")
      ->OfferValues({"ASCEND", "DESCEND"})
      ->Add("sort-by", &sort_by, "Sort field: CREATE, KEY, MODIFY, VALUE or VERSION.")
      ->OfferValues({"CREATE", "KEY", "MODIFY", "VALUE", "VERSION"})
      ->Add("limit", &limit, "Return at most this many keys. 0 means no limit.")
      ->Add("prefix", &prefix, "Read all keys that start with <key>.")
      ->Add("from-key", &from_key, "Read <key> and all keys after it in byte order.")
      ->Add("range-end", &range_end, "Read the keys from <key> up to, but not including, this key.")
      ->Add("rev", &revision, "Read at this revision. 0 means the latest.")
      ->Add("keys-only", &keys_only, "Return keys without their values.")
      ->Add("count-only", &count_only, "Return only the number of keys.")
      ->Add("print-value-only", &values_only, "Print only the values. Requires --write-out=simple.")
      ->Add("min-create-rev", &create_revision_min,
            "Return only keys created at or after this revision. 0 means no bound.")
      ->Add("max-create-rev", &create_revision_max,
            "Return only keys created at or before this revision. 0 means no bound.")
      ->Add("min-mod-rev", &mod_revision_min,
            "Return only keys modified at or after this revision. 0 means no bound.")
      ->Add("max-mod-rev", &mod_revision_max,
            "Return only keys modified at or before this revision. 0 means no bound.")
      ->Add("stream", &stream, "Receive the result in chunks, with the RangeStream RPC.");
}

Fault GetFlags::Make(const Arguments& arguments, etcdserverpb::RangeRequest* out) const {
  if (arguments.empty()) {
    return {kBadArguments, "get command needs one argument as key and an optional argument as range_end"};
  }
  if (prefix && from_key) {
    return {kBadArguments, "`--prefix` and `--from-key` cannot be set at the same time, choose one"};
  }
  if (keys_only && count_only) {
    return {kBadArguments, "`--keys-only` and `--count-only` cannot be set at the same time, choose one"};
  }
  if (arguments.size() > 1 && (prefix || from_key)) {
    return {kBadArguments,
            "too many arguments, only accept one argument when `--prefix` or `--from-key` is set"};
  }
  if (const Fault fault = CheckConsistency(consistency); fault.code != kOk) return fault;
  if (const Fault fault = SetSort(sort_by, order, out); fault.code != kOk) return fault;
  out->set_key(arguments[0]);
  if (arguments.size() > 1) out->set_range_end(arguments[1]);
  SetRange(prefix, from_key, out->mutable_key(), out->mutable_range_end());
  if (out->key().empty() && !out->range_end().empty()) out->set_key(kZeroByte);
  out->set_serializable(serializable || consistency == "s");
  out->set_limit(limit);
  out->set_revision(std::max<int64_t>(revision, 0));
  out->set_keys_only(keys_only);
  out->set_count_only(count_only);
  out->set_min_create_revision(create_revision_min);
  out->set_max_create_revision(create_revision_max);
  out->set_min_mod_revision(mod_revision_min);
  out->set_max_mod_revision(mod_revision_max);
  return ApplyRangeEnd(range_end, out->mutable_key(), out->mutable_range_end());
}

void PutFlags::AddTo(Command* command) {
  command->Add("lease", &lease, "Attach the key to the lease with this hexadecimal ID. 0 means no lease.")
      ->Add("prev-kv", &prev_kv, "Print the previous key and value.")
      ->Add("ignore-value", &ignore_value, "Keep the key's current value.")
      ->Add("ignore-lease", &ignore_lease, "Keep the key's current lease.");
}

Fault PutFlags::Make(const Arguments& arguments, etcdserverpb::PutRequest* out) const {
  const Fault wrong_count = {kBadArguments,
                             "put command needs 1 argument and input from stdin or 2 arguments"};
  if (arguments.empty()) return wrong_count;
  if (ignore_value && arguments.size() > 1) {
    return {kBadArguments, "put command needs only 1 argument when 'ignore-value' is set"};
  }
  out->set_key(arguments[0]);
  if (arguments.size() > 1) {
    out->set_value(arguments[1]);
  } else if (!ignore_value) {
    out->set_value(std::string(std::istreambuf_iterator<char>(std::cin), {}));
    if (out->value().empty()) return wrong_count;
  }
  int64_t id = 0;
  const std::string why = ParseLeaseId(lease, &id);
  if (!why.empty()) return {kBadArguments, "bad lease ID (" + why + "), expecting ID in Hex"};
  out->set_lease(id);
  out->set_prev_kv(prev_kv);
  out->set_ignore_value(ignore_value);
  out->set_ignore_lease(ignore_lease);
  return {};
}

void DeleteFlags::AddTo(Command* command) {
  command->Add("prefix", &prefix, "Delete all keys that start with <key>.")
      ->Add("from-key", &from_key, "Delete <key> and all keys after it in byte order.")
      ->Add("range-end", &range_end, "Delete the keys from <key> up to, but not including, this key.")
      ->Add("prev-kv", &prev_kv, "Print the deleted keys and values.")
      ->Add("range", &range,
            "Skip the warning and the 2-second delay before a range_end argument takes effect.");
}

Fault DeleteFlags::Make(const Arguments& arguments, etcdserverpb::DeleteRangeRequest* out) const {
  if (arguments.empty() || arguments.size() > 2) {
    return {kBadArguments, "del command needs one argument as key and an optional argument as range_end"};
  }
  if (prefix && from_key) {
    return {kBadArguments, "`--prefix` and `--from-key` cannot be set at the same time, choose one"};
  }
  if (arguments.size() > 1 && (prefix || from_key)) {
    return {kBadArguments,
            "too many arguments, only accept one argument when `--prefix` or `--from-key` is set"};
  }
  out->set_key(arguments[0]);
  if (arguments.size() > 1) {
    out->set_range_end(arguments[1]);
    if (!range && range_end.empty()) {
      std::fprintf(
          stderr,
          "Warning: Keys between %s and %s will be deleted. Please interrupt the command within next 2 "
          "seconds to cancel. You can provide `--range` flag to avoid the delay.\n",
          Quoted(arguments[0]).c_str(), Quoted(arguments[1]).c_str());
      std::this_thread::sleep_for(std::chrono::seconds(2));  // The time the warning promises.
    }
  }
  SetRange(prefix, from_key, out->mutable_key(), out->mutable_range_end());
  out->set_prev_kv(prev_kv);
  return ApplyRangeEnd(range_end, out->mutable_key(), out->mutable_range_end());
}

void PrintSimple(const mvccpb::KeyValue& pair, bool hex) {
  PrintRawLine(Shown(pair.key(), hex));
  PrintRawLine(Shown(pair.value(), hex));
}

void PrintSimple(const etcdserverpb::RangeResponse& response, const GetFlags& flags, bool hex) {
  if (flags.count_only) return PrintLine(std::to_string(response.count()));
  for (const auto& pair : response.kvs()) {
    flags.values_only ? PrintRawLine(Shown(pair.value(), hex)) : PrintSimple(pair, hex);
  }
}

void PrintSimple(const etcdserverpb::PutResponse& response, bool hex) {
  PrintLine("OK");
  if (response.has_prev_kv()) PrintSimple(response.prev_kv(), hex);
}

void PrintSimple(const etcdserverpb::DeleteRangeResponse& response, bool hex) {
  PrintLine(std::to_string(response.deleted()));
  for (const auto& pair : response.prev_kvs()) PrintSimple(pair, hex);
}

void AddKvCommands(Command* root, const Context* context) {
  auto get_flags = std::make_shared<GetFlags>();
  // A get in a transaction has no --time, so the flag is not in GetFlags.
  auto time = std::make_shared<std::string>();
  auto get = std::make_shared<Command*>();
  *get = root->Add("get <key> [range_end]", "Read a key or a range of keys", [=](const Arguments& words) {
    return RunGet(*context, *get_flags, (*get)->IsSet("time") ? time.get() : nullptr, words);
  });
  get_flags->AddTo(*get);
  (*get)->Add("time", time.get(), "Read the keys as they were at this time. " + std::string(kTimeHelp));
  auto put_flags = std::make_shared<PutFlags>();
  Command* const put = root->Add("put <key> <value>", "Write a key",
                                 [=](const Arguments& words) { return RunPut(*context, *put_flags, words); });
  put->Explain(
      "Without <value>, the value is read from standard input. Put \"--\" before a value that starts with "
      "'-':\n\n"
      "  put <key> -- <value>");
  put_flags->AddTo(put);
  auto delete_flags = std::make_shared<DeleteFlags>();
  delete_flags->AddTo(
      root->Add("del <key> [range_end]", "Delete a key or a range of keys",
                [=](const Arguments& words) { return RunDelete(*context, *delete_flags, words); }));
  auto is_physical = std::make_shared<bool>(false);
  root->Add("compaction <revision>", "Permanently discard the key history before a revision",
            [=](const Arguments& words) { return RunCompact(*context, *is_physical, words); })
      ->Add("physical", is_physical.get(),
            "Wait until the old versions are removed from the storage engine.");
}

}  // namespace keyway::ctl
