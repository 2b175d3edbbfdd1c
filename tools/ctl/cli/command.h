// SPDX-License-Identifier: Apache-2.0
//
// Command: a command of the tool with its flags and subcommands. A line is read as etcdctl reads it (Go's cobra and
// pflag): flags anywhere, as --name=value or --name value, -w json or -wjson; a flag that is a bool takes a value
// only behind a '='; behind "--" are no flags; a command may be cut as long as it is clear which one is meant.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "cli/flag_values.h"

namespace keyway::ctl {

using Arguments = std::vector<std::string>;

class Command {
 public:
  using Run = std::function<int(const Arguments& arguments)>;  // Returns the exit code.
  using Value =
      std::variant<bool*, int64_t*, std::string*, std::vector<std::string>*, std::chrono::nanoseconds*>;
  // What a script can read from the command.
  enum class Output : uint8_t {
    kText,    // Prose only, so `-w json` is refused.
    kJson,    // The command handles `-w json` itself.
    kResult,  // It changes something, and reports that through output/result.h.
  };
  struct Flag {
    std::string name;  // Without dashes.
    char letter = 0;   // 0: it has no short form.
    Value value;       // What is there before is the default. Must live as long as the command.
    std::string help;
    bool is_set = false;
    std::string default_text = {};          // The default as help shows it; empty for false, 0 and "".
    std::vector<std::string> choices = {};  // The values that shell completion offers.
    NumberUnit unit = NumberUnit::kNone;    // A number with a unit may be written as a size or duration.

    bool takes_value() const { return !std::holds_alternative<bool*>(value); }
  };

  // `usage` begins with the name: "get <key> [range_end]".
  explicit Command(std::string usage, std::string help = "", Run run = nullptr)
      : usage_(std::move(usage)), help_(std::move(help)), run_(std::move(run)) {}

  // A subcommand. Without `run` it is there for its own subcommands.
  Command* Add(std::string usage, std::string help, Run run = nullptr);
  // `name` is "write-out" or "write-out,w". Subcommands take the flag as well.
  Command* Add(const std::string& name, Value value, std::string help);
  // Sets the values that shell completion offers for the flag that was added last.
  Command* OfferValues(std::vector<std::string> values) {
    flags_.back().choices = std::move(values);
    return this;
  }
  // Sets the unit of the integer flag that was added last.
  Command* SetUnit(NumberUnit unit) {
    flags_.back().unit = unit;
    return this;
  }
  // Subcommands inherit this, unless they set their own.
  Command* SetOutput(Output output) {
    output_ = output;
    return this;
  }
  Output output() const { return output_ ? *output_ : parent_ != nullptr ? parent_->output() : Output::kJson; }
  // Sets the values that shell completion offers for the first argument.
  void OfferFirstArguments(std::vector<std::string> values) { first_arguments_ = std::move(values); }
  // Sets a sentence that follows the error about an unknown flag.
  void SetUnknownFlagHint(const std::string& text) { unknown_flag_hint_ = ". " + text; }
  // Lets the named subcommands win when an abbreviation also matches others.
  void PreferInAbbreviations(std::vector<std::string> names) { preferred_ = std::move(names); }
  // More to read in --help.
  void Explain(std::string text) { explanation_ = std::move(text); }

  // Reads the words behind the name. Returns an error text; else `*command` is the one that was named.
  std::string Parse(const Arguments& words, Command** command, Arguments* arguments);
  int Execute(const Arguments& arguments) const { return run_(arguments); }

  std::string name() const { return usage_.substr(0, usage_.find(' ')); }
  const std::string& usage() const { return usage_; }
  std::string path() const { return parent_ == nullptr ? name() : parent_->path() + " " + name(); }
  bool can_run() const { return run_ != nullptr; }
  std::string HelpText() const;
  std::string FlagsText() const;
  std::vector<Flag>& flags() { return flags_; }
  Command* parent() const { return parent_; }
  // Returns whether the flag was given, even with an empty value.
  bool IsSet(const std::string& name) { return FindFlag(name, 0)->is_set; }
  // Returns an error text.
  static std::string Set(Flag* flag, const std::string& text);
  // How many arguments stood before "--"; all of them if there was none.
  size_t dash_at() const { return dash_at_; }
  // What could stand behind these words, the last of which may be half written.
  std::vector<std::string> Candidates(Arguments words);
  // After Parse() failed at this command, returns the commands or flags that resemble the unknown word.
  std::vector<std::string> Suggestions() const;

 private:
  Command* Find(const std::string& word) const;
  Flag* FindFlag(const std::string& name, char letter);
  std::string ParseFlag(const Arguments& words, size_t* at);
  // Returns the flag that `word` names if `word` is "--name" or "-n", and null otherwise.
  Flag* FindFlagOfWord(const std::string& word);
  // Returns whether `word`, a flag in front of a subcommand, takes the next word as its value.
  bool TakesNextWord(const std::string& word);
  // Follows the names of subcommands in `words`, and leaves all other words in `rest`. Returns an error text.
  std::string FindCommand(const Arguments& words, Command** command, Arguments* rest);
  // Returns the names of the visible subcommands, and on request those of the flags too.
  std::vector<std::string> ListNames(bool with_flags) const;

  const std::string usage_, help_;
  const Run run_;
  std::string explanation_, unknown_word_, unknown_flag_hint_;
  Command* parent_ = nullptr;
  std::vector<std::unique_ptr<Command>> commands_;
  std::vector<Flag> flags_;
  std::vector<std::string> preferred_, first_arguments_;
  std::optional<Output> output_;
  size_t dash_at_ = 0;
};

}  // namespace keyway::ctl
