// SPDX-License-Identifier: Apache-2.0
//
// The parts of Command that guide a user: help, shell completion and suggestions for misspelt names.
#include <algorithm>
#include <map>
#include <string_view>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/str_split.h"
#include "cli/command.h"
#include "host/config/schema.h"

namespace keyway::ctl {
namespace {

struct HelpGroup {
  const char* title;
  const char* names;
};
// A top-level command that no group names is listed under "Other commands".
constexpr HelpGroup kHelpGroups[] = {
    {"Key", "get put del ls find diff history watch txn lease lock elect"},
    {"Diagnosis", "doctor endpoint events top usage console check support-bundle"},
    {"Cluster", "cluster member move-leader site settings reload"},
    {"Backup", "snapshot restore rewind hashkv make-mirror"},
    {"Maintenance", "compaction defrag alarm store"},
    {"Access control", "auth user role quota limit disconnect"},
    {"Migration", "migrate prefix import export downgrade"},
    {"Development", "demo test-server plugin dist"}};

constexpr char kHelpExamples[] = R"(
Examples:
  keywayctl put greeting hello                  # Write a key on the local member.
  keywayctl --endpoints=10.0.0.1:2379 doctor    # Check a cluster.
  keywayctl snapshot save backup.db             # Take a backup.
)";

// The words that people know from other tools, each with a command that does the job.
constexpr std::pair<std::string_view, const char*> kCommandSynonyms[] = {
    {"status", "endpoint status"},
    {"status", "doctor"},
    {"cluster status", "endpoint status --cluster"},
    {"cluster status", "doctor"},
    {"cluster health", "doctor"},
    {"health", "endpoint health"},
    {"backup", "snapshot save"},
    {"snapshot create", "snapshot save"},
    {"delete", "del"},
    {"remove", "del"},
    {"rm", "del"},
    {"list", "ls"},
    {"member delete", "member remove"},
    {"lease delete", "lease revoke"}};

const char* ValuePlaceholder(const Command::Flag& flag) {
  if (std::holds_alternative<int64_t*>(flag.value)) return "=NUMBER";
  if (std::holds_alternative<std::chrono::nanoseconds*>(flag.value)) return "=DURATION";
  return flag.takes_value() ? "=VALUE" : "";
}

std::string FormatFlagLine(const Command::Flag& flag) {
  std::string line = flag.letter == 0 ? "      --" : std::string("  -") + flag.letter + ", --";
  line += flag.name + ValuePlaceholder(flag);
  line.resize(std::max<size_t>(line.size() + 2, 36), ' ');
  return line + flag.help + (flag.default_text.empty() ? "" : " (default " + flag.default_text + ")") + "\n";
}

// `lines` holds the line of each top-level command, by its name.
std::string FormatOverview(std::map<std::string, std::string> lines,
                           const std::vector<Command::Flag>& flags) {
  std::string out = kHelpExamples;
  for (const HelpGroup& group : kHelpGroups) {
    out.append("\n").append(group.title).append(" commands:\n");
    for (const auto& name : absl::StrSplit(group.names, ' '))
      out += std::exchange(lines[std::string(name)], "");
  }
  out += "\nOther commands:\n";
  for (const auto& [name, line] : lines) out += line;
  out += "\nConnection flags:\n";
  constexpr std::string_view kShown[] = {"endpoints", "user", "cacert", "cert", "key"};
  for (const Command::Flag& flag : flags) {
    if (std::ranges::count(kShown, flag.name) != 0) out += FormatFlagLine(flag);
  }
  return out +
         "\nRun 'keywayctl COMMAND --help' for details, and 'keywayctl options' for all global flags.\n";
}

}  // namespace

std::string Command::FlagsText() const {
  std::string out;
  for (const Flag& flag : flags_) out += FormatFlagLine(flag);
  return out;
}

std::string Command::HelpText() const {
  std::string out = help_ + "\n\nUsage:\n  " + path();
  if (usage_.find(' ') != std::string::npos) out += usage_.substr(usage_.find(' '));
  if (!commands_.empty()) out += " COMMAND";
  std::string flags;
  for (const Command* at = this; at->parent_ != nullptr; at = at->parent_) flags += at->FlagsText();
  if (!flags.empty()) out += " [flags]";
  out += "\n";
  if (!explanation_.empty()) out += "\n" + explanation_ + "\n";
  if (can_run() && output() == Output::kResult) out += "\nThe result is changed, unchanged or not applied.\n";
  if (can_run() && output() == Output::kText) out += "\nThe command has no JSON output.\n";
  std::map<std::string, std::string> lines;
  for (const auto& command : commands_) {
    if (command->help_.empty()) continue;  // A command without help is hidden.
    std::string line = "  " + command->name();
    line.resize(std::max<size_t>(line.size() + 2, 22), ' ');
    lines[command->name()] = line + command->help_ + "\n";
  }
  if (parent_ == nullptr) return out + FormatOverview(lines, flags_);
  if (!commands_.empty()) out += "\nCommands:\n";
  for (const auto& command : commands_) out += lines[command->name()];
  if (!flags.empty()) out += "\nFlags:\n" + flags;
  return out;
}

std::vector<std::string> Command::ListNames(bool with_flags) const {
  std::vector<std::string> names;
  for (const auto& each : commands_) {
    if (!each->help_.empty()) names.push_back(each->name());
  }
  for (const Command* at = this; with_flags && at != nullptr; at = at->parent_) {
    for (const Flag& flag : at->flags_) names.push_back("--" + flag.name);
  }
  return names;
}

std::vector<std::string> Command::Suggestions() const {
  constexpr size_t kDistanceMax = 2;  // The same as in etcdctl.
  if (unknown_word_.empty()) return {};
  std::vector<std::string> names;
  const std::string typed = parent_ == nullptr ? unknown_word_ : name() + " " + unknown_word_;
  for (const auto& [synonym, command] : kCommandSynonyms) {
    if (synonym == typed) names.push_back(std::string("keywayctl ") + command);
  }
  if (!names.empty()) return names;
  // The name of the group may be missing, as in `save` for `snapshot save`.
  for (const auto& group : commands_) {
    if (std::ranges::count(group->ListNames(false), unknown_word_) != 0)
      names.push_back(group->path() + " " + unknown_word_);
  }
  if (!names.empty()) return names;
  names = ListNames(unknown_word_.starts_with("--"));
  const std::string lower = absl::AsciiStrToLower(unknown_word_);
  std::erase_if(names, [&](const std::string& name) {
    return !name.starts_with(unknown_word_) && MeasureEditDistance(lower, name) > kDistanceMax;
  });
  // In `set KEY VALUE`, the first word is an abbreviation of `settings`.
  if (names.empty() && name() == "settings" && !unknown_word_.starts_with('-'))
    names.emplace_back("keywayctl put");
  return names;
}

std::vector<std::string> Command::Candidates(Arguments words) {
  std::string last = words.empty() ? "" : words.back();
  if (!words.empty()) words.pop_back();
  // Bash passes "--flag=value" as three words. Other shells pass one word, and expect it back whole.
  std::string prefix;
  if (last == "=") last.clear();
  std::erase(words, "=");
  if (const size_t equals = last.find('='); last.starts_with('-') && equals != std::string::npos) {
    prefix = last.substr(0, equals + 1);
    words.push_back(last.substr(0, equals));
  }
  Command* command = this;
  Arguments arguments;
  Parse(words, &command, &arguments);
  const Flag* const flag = words.empty() ? nullptr : command->FindFlagOfWord(words.back());
  const bool is_value = flag != nullptr && flag->takes_value();
  std::vector<std::string> names = is_value ? flag->choices : command->ListNames(!last.empty());
  if (!is_value && arguments.empty())
    names.insert(names.end(), command->first_arguments_.begin(), command->first_arguments_.end());
  for (std::string& name : names) name.insert(0, prefix);
  std::erase_if(names, [&](const std::string& name) { return !name.starts_with(last); });
  return names;
}

}  // namespace keyway::ctl
