// SPDX-License-Identifier: Apache-2.0
//
// store rewrite: one member's store into another engine, while the member is stopped.
#include "absl/strings/str_cat.h"
#include "commands.h"
#include "offline/keywayd.h"
#include "offline/recovery_report.h"
#include "output/json.h"
#include "host/common/installation.h"
#include "offline/master_keys.h"
#include "output/output.h"
#include "output/result.h"

namespace keyway::ctl {
namespace {

int RunRewrite(const Context& context, protocol::Rewrite work) {
  if (work.plugin_directory.empty()) work.plugin_directory = FindPluginDirectory();
  Keywayd keywayd;
  const absl::StatusOr<std::string> key_file = ShareMasterKeys();
  const absl::Status opened = key_file.ok() ? keywayd.Open({.key_file = *key_file, .work = work}).status() : key_file.status();
  if (!opened.ok()) return Fail(kInvalidInput, MessageOf(opened));
  const absl::StatusOr<protocol::Copied> copied = keywayd.Proceed<protocol::Copied>();
  if (!copied.ok()) return Fail(kError, MessageOf(copied.status()));
  RecordChange(true);
  NoteDamagedCheckpoint(*copied);
  const std::string &source = copied->from.directory, &destination = copied->to.directory;
  protocol::TableSum total;
  for (const protocol::TableSum& table : copied->tables) total = {total.pairs + table.pairs, total.bytes + table.bytes};
  if (context.flags.is_json()) {
    Json tables = Json::array();
    for (uint32_t i = 0; i < copied->tables.size(); ++i) {
      const protocol::TableSum& table = copied->tables[i];
      tables.push_back({{"table", i}, {"pairs", table.pairs}, {"bytes", table.bytes}, {"crc32c", table.crc}});
    }
    PrintJson({{"from", {{"plugin", copied->from.plugins}, {"dir", source}}},
               {"to", {{"plugin", copied->to.plugins}, {"dir", destination}}},
               {"pairs", total.pairs},
               {"bytes", total.bytes},
               {"tables", tables}});
    return kOk;
  }
  Table table({"TABLE", "PAIRS", "BYTES", "CRC32C"});
  for (uint32_t i = 0; i < copied->tables.size(); ++i) {
    const protocol::TableSum& one = copied->tables[i];
    if (one.pairs == 0) continue;
    table.Add({std::to_string(i), std::to_string(one.pairs), std::to_string(one.bytes),
               absl::StrCat(absl::Hex(one.crc, absl::kZeroPad8))});
  }
  Print(context.flags.wants_table(true) ? table.ToString() : table.ToLines());
  PrintLine(std::to_string(total.pairs) + " pairs copied and compared: " + destination + " (" + copied->to.plugins +
            ") is identical to " + source + " (" + copied->from.plugins +
            "). Set plugin and dir in [storage] to the copy before the next start.");
  return kOk;
}

}  // namespace

void AddStoreCommands(Command* root, const Context* context) {
  Command* const store = root->Add("store", "Manage the store of a stopped member");
  auto flags = std::make_shared<protocol::Rewrite>();
  Command* const rewrite =
      store
          ->Add("rewrite", "Copy a store to another storage engine and verify the copy",
                [=](const Arguments&) {
                  if (flags->from.plugin.empty() || flags->from.options.empty() || flags->to.plugin.empty() ||
                      flags->to.options.empty()) {
                    return Fail(kBadArguments,
                                "store rewrite needs --from-plugin, --from, --to-plugin and --to");
                  }
                  return RunRewrite(*context, *flags);
                })
          ->Add("from-plugin", &flags->from.plugin,
                "The current storage plugin, by name or by the path of its library.")
          ->Add("from", &flags->from.options,
                "An option of the current plugin as KEY=VALUE, as in [storage]. dir=PATH is required. Repeat "
                "the "
                "flag for more options. wrapper.plugin=NAME adds a wrapper, and wrapper.KEY=VALUE sets its "
                "options.")
          ->Add("to-plugin", &flags->to.plugin,
                "The new storage plugin, by name or by the path of its library.")
          ->Add(
              "to", &flags->to.options,
              "An option of the new plugin as KEY=VALUE. dir=PATH is required, and must be empty or missing.")
          ->Add("plugin-dir", &flags->plugin_directory,
                "The directory of the plugins. The default is ../lib/keyway/plugins, relative to keywayctl.");
  rewrite->SetOutput(Command::Output::kResult);
  AddKeyFileFlag(rewrite,
                 "Master keys that open an encrypted store. The copy is then encrypted with the first one.");
}

}  // namespace keyway::ctl
