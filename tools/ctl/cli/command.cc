// SPDX-License-Identifier: Apache-2.0
#include "cli/command.h"

#include <algorithm>

#include "cli/context.h"
#include "cli/flag_values.h"
#include "output/output.h"

namespace keyway::ctl {
namespace {

// A negative number is an argument, because no flag has a digit as its short form.
bool IsFlagWord(const std::string& word) {
  return word.size() > 1 && word[0] == '-' && (word[1] < '0' || word[1] > '9');
}

std::string DefaultOf(const Command::Flag& flag) {
  struct {
    std::string operator()(const bool* value) const { return *value ? "true" : ""; }
    std::string operator()(const int64_t* value) const { return *value == 0 ? "" : std::to_string(*value); }
    std::string operator()(const std::string* value) const { return *value; }
    std::string operator()(const std::vector<std::string>* value) const { return Joined(*value); }
    std::string operator()(const std::chrono::nanoseconds* value) const {
      return std::to_string(value->count() / 1'000'000'000) + "s";
    }
  } text;
  return std::visit(text, flag.value);
}

}  // namespace

Command* Command::Add(std::string usage, std::string help, Run run) {
  commands_.push_back(std::make_unique<Command>(std::move(usage), std::move(help), std::move(run)));
  commands_.back()->parent_ = this;
  return commands_.back().get();
}

Command* Command::Add(const std::string& name, Value value, std::string help) {
  const size_t comma = name.find(',');
  const char letter = comma == std::string::npos ? '\0' : name[comma + 1];
  flags_.push_back({name.substr(0, comma), letter, value, std::move(help)});
  flags_.back().default_text = DefaultOf(flags_.back());
  return this;
}

Command* Command::Find(const std::string& word) const {
  std::vector<Command*> matches, preferred;
  for (const auto& command : commands_) {
    const std::string name = command->name();
    if (name == word) return command.get();
    if (word.empty() || !name.starts_with(word)) continue;
    matches.push_back(command.get());
    if (std::ranges::count(preferred_, name) != 0) preferred.push_back(command.get());
  }
  if (!preferred.empty()) matches = preferred;
  return matches.size() == 1 ? matches[0] : nullptr;
}

Command::Flag* Command::FindFlag(const std::string& name, char letter) {
  for (Flag& flag : flags_) {
    if (letter == 0 ? flag.name == name : flag.letter == letter) return &flag;
  }
  return parent_ == nullptr ? nullptr : parent_->FindFlag(name, letter);
}

std::string Command::Set(Flag* flag, const std::string& text) {
  const bool is_again = std::exchange(flag->is_set, true);
  const std::string invalid = "invalid argument \"" + text + "\" for \"--" + flag->name + "\" flag: ";
  if (auto* const value = std::get_if<bool*>(&flag->value)) {
    const std::string why = ParseBool(text, *value);
    if (!why.empty()) return invalid + why;
  } else if (auto* const number = std::get_if<int64_t*>(&flag->value)) {
    const std::string why = ParseIntegerLiteral(text, *number);
    if (!why.empty() && !ParseWithUnit(text, flag->unit, *number))
      return invalid + (flag->unit == NumberUnit::kSeconds ? ExplainBadDuration(text, why) : why);
  } else if (auto* const duration = std::get_if<std::chrono::nanoseconds*>(&flag->value)) {
    if (!ParseDuration(text, *duration))
      return invalid + ExplainBadDuration(text, "time: invalid duration " + Quoted(text));
  } else if (auto* const texts = std::get_if<std::vector<std::string>*>(&flag->value)) {
    if (!is_again) (*texts)->clear();  // The default.
    (*texts)->push_back(text);
  } else {
    *std::get<std::string*>(flag->value) = text;
  }
  return "";
}

// Reads the flag, or the letters, at words[*at], and its value, which may be the next word.
std::string Command::ParseFlag(const Arguments& words, size_t* at) {
  const std::string& word = words[*at];
  const auto take_next = [&](Flag* flag) {
    if (*at + 1 == words.size()) return "flag needs an argument: " + word;
    return Set(flag, words[++*at]);
  };
  if (word[1] == '-') {
    const size_t equals = word.find('=');
    Flag* const flag = FindFlag(word.substr(2, equals == std::string::npos ? equals : equals - 2), 0);
    if (flag == nullptr) {
      unknown_word_ = word.substr(0, equals);
      return "unknown flag: " + unknown_word_ + unknown_flag_hint_;
    }
    if (equals != std::string::npos) return Set(flag, word.substr(equals + 1));
    return flag->takes_value() ? take_next(flag) : Set(flag, "true");
  }
  for (size_t i = 1; i < word.size(); ++i) {
    Flag* const flag = FindFlag("", word[i]);
    if (flag == nullptr)
      return "unknown shorthand flag: '" + word.substr(i, 1) + "' in " + word + unknown_flag_hint_;
    if (!flag->takes_value() && (i + 1 == word.size() || word[i + 1] != '=')) {
      Set(flag, "true");
      continue;
    }
    if (i + 1 == word.size()) return take_next(flag);
    return Set(flag, word.substr(i + (word[i + 1] == '=' ? 2 : 1)));
  }
  return "";
}

Command::Flag* Command::FindFlagOfWord(const std::string& word) {
  if (word.starts_with("--")) return FindFlag(word.substr(2), 0);
  return word.size() == 2 && word[0] == '-' ? FindFlag("", word[1]) : nullptr;
}

bool Command::TakesNextWord(const std::string& word) {
  if (const Flag* const flag = FindFlagOfWord(word)) return flag->takes_value();
  return std::ranges::any_of(commands_, [&](const auto& command) { return command->TakesNextWord(word); });
}

std::string Command::FindCommand(const Arguments& words, Command** command, Arguments* rest) {
  *command = this;
  size_t at = 0;
  for (; at < words.size() && words[at] != "--" && !(*command)->commands_.empty(); ++at) {
    const std::string& word = words[at];
    if (IsFlagWord(word)) {
      rest->push_back(word);
      if (at + 1 < words.size() && (*command)->TakesNextWord(word)) rest->push_back(words[++at]);
    } else if (Command* const found = (*command)->Find(word)) {
      *command = found;
    } else {
      (*command)->unknown_word_ = word;
      return "unknown command \"" + word + "\" for \"" + (*command)->path() + "\"";
    }
  }
  rest->insert(rest->end(), words.begin() + static_cast<std::ptrdiff_t>(at), words.end());
  return "";
}

std::string Command::Parse(const Arguments& words, Command** command, Arguments* arguments) {
  // The command is found first, because its flags may stand in front of its name.
  Arguments rest;
  std::string unknown_command = FindCommand(words, command, &rest);
  size_t dash_at = std::string::npos;
  for (size_t at = 0; at < rest.size(); ++at) {
    const std::string& word = rest[at];
    if (dash_at == std::string::npos && word == "--") {
      dash_at = arguments->size();
    } else if (dash_at == std::string::npos && IsFlagWord(word)) {
      // The value of an unknown flag looks like an unknown command, so the flag is reported first.
      std::string error = (*command)->ParseFlag(rest, &at);
      if (!error.empty()) return error;
    } else {
      arguments->push_back(word);
    }
  }
  if (!unknown_command.empty()) return unknown_command;
  (*command)->dash_at_ = std::min(dash_at, arguments->size());
  return "";
}

}  // namespace keyway::ctl
