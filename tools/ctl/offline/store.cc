// SPDX-License-Identifier: Apache-2.0
//
// store rewrite: one member's store into another engine, while the member is stopped.
#include "absl/strings/str_cat.h"
#include "commands.h"
#include "output/json.h"
#include "host/common/installation.h"
#include "keyway/key_source.hpp"
#include "offline/master_keys.h"
#include "offline/member_files.h"
#include "output/output.h"
#include "offline/rewrite.h"

namespace keyway::ctl {
namespace {

struct RewriteFlags {
  std::string from_plugin, to_plugin, plugin_directory;
  std::vector<std::string> from, to;
};

int RunRewrite(const Context& context, const RewriteFlags& flags) {
  const std::string directory =
      flags.plugin_directory.empty() ? FindPluginDirectory() : flags.plugin_directory;
  StoreEngine from, to;
  const kw_keys* keys = nullptr;
  std::string error = GetMasterKeys(&keys);
  if (error.empty()) error = MessageOf(from.Load(directory, flags.from_plugin, flags.from, keys));
  if (error.empty()) error = FinishInterruptedSwap("", from.data_directory(), "");
  if (error.empty() && keys == nullptr && IsEncryptedDirectory(from.data_directory())) {
    error = ExplainMissingKey(from.data_directory());
  }
  if (error.empty()) error = MessageOf(to.Load(directory, flags.to_plugin, flags.to, keys));
  if (!error.empty()) return Fail(kInvalidInput, error);
  const std::string source = from.data_directory(), destination = to.data_directory();
  StoreSum sum;
  error = RewriteStore(&from, &to, &sum);
  if (!error.empty()) return Fail(kError, error);
  const TableSum total = sum.Total();
  if (context.flags.is_json()) {
    Json tables = Json::array();
    for (uint32_t i = 0; i < KW_KV_TABLE_COUNT; ++i) {
      const TableSum& table = sum.tables[i];
      tables.push_back({{"table", i}, {"pairs", table.pairs}, {"bytes", table.bytes}, {"crc32c", table.crc}});
    }
    PrintJson({{"from", {{"plugin", from.id()}, {"dir", source}}},
               {"to", {{"plugin", to.id()}, {"dir", destination}}},
               {"pairs", total.pairs},
               {"bytes", total.bytes},
               {"tables", tables}});
    return kOk;
  }
  Table table({"TABLE", "PAIRS", "BYTES", "CRC32C"});
  for (uint32_t i = 0; i < KW_KV_TABLE_COUNT; ++i) {
    const TableSum& one = sum.tables[i];
    if (one.pairs == 0) continue;
    table.Add({std::to_string(i), std::to_string(one.pairs), std::to_string(one.bytes),
               absl::StrCat(absl::Hex(one.crc, absl::kZeroPad8))});
  }
  Print(context.flags.wants_table(true) ? table.ToString() : table.ToLines());
  PrintLine(std::to_string(total.pairs) + " pairs copied and compared: " + destination + " (" + to.id() +
            ") is identical to " + source + " (" + from.id() +
            "). Set plugin and dir in [storage] to the copy before the next start.");
  return kOk;
}

}  // namespace

void AddStoreCommands(Command* root, const Context* context) {
  Command* const store = root->Add("store", "Manage the store of a stopped member");
  auto flags = std::make_shared<RewriteFlags>();
  Command* const rewrite =
      store
          ->Add("rewrite", "Copy a store to another storage engine and verify the copy",
                [=](const Arguments&) {
                  if (flags->from_plugin.empty() || flags->from.empty() || flags->to_plugin.empty() ||
                      flags->to.empty()) {
                    return Fail(kBadArguments,
                                "store rewrite needs --from-plugin, --from, --to-plugin and --to");
                  }
                  return RunRewrite(*context, *flags);
                })
          ->Add("from-plugin", &flags->from_plugin,
                "The current storage plugin, by name or by the path of its library.")
          ->Add("from", &flags->from,
                "An option of the current plugin as KEY=VALUE, as in [storage]. dir=PATH is required. Repeat "
                "the "
                "flag for more options. wrapper.plugin=NAME adds a wrapper, and wrapper.KEY=VALUE sets its "
                "options.")
          ->Add("to-plugin", &flags->to_plugin,
                "The new storage plugin, by name or by the path of its library.")
          ->Add(
              "to", &flags->to,
              "An option of the new plugin as KEY=VALUE. dir=PATH is required, and must be empty or missing.")
          ->Add("plugin-dir", &flags->plugin_directory,
                "The directory of the plugins. The default is ../lib/keyway/plugins, relative to keywayctl.");
  AddKeyFileFlag(rewrite,
                 "Master keys that open an encrypted store. The copy is then encrypted with the first one.");
}

}  // namespace keyway::ctl
