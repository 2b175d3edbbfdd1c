// SPDX-License-Identifier: Apache-2.0
#include "toml.h"

#include <algorithm>
#include <iterator>

namespace keyway::etcd_flags {
namespace {

struct Section {
  std::string_view name, kind;
  bool is_list;
  std::string_view plugin;
  bool is_always;  // Also without an option.
};
constexpr Section kSections[] = {
    {"node", "node", false, "", true},
    {"cluster", "cluster", false, "", true},
    {"cluster.members", "cluster.members", false, "", true},
    {"raft", "raft", false, "", false},
    {"limits", "limits", false, "", false},
    {"compaction", "compaction", false, "", false},
    {"check", "check", false, "", false},
    {"auth-password", "auth", true, "auth-password", true},
    {"auth-mtls", "auth", true, "auth-mtls", false},
    {"storage", "storage", false, "", false},
    {"log", "log", false, "log-segmented", false},
    {"transport", "transport", false, "transport-tcp", true},
    {"api", "api", true, "api-etcd", true},
    {"metrics", "metrics", true, "metrics-prometheus", true},
    {"observer", "observer", true, "traces-otlp", false},
};

std::string FormatHeader(std::string_view kind, bool is_list) {
  return (is_list ? "[[" : "[") + std::string(kind) + (is_list ? "]]" : "]");
}

// A source may contain a file name, which must not end the comment or make the file invalid UTF-8.
std::string Comment(std::string source) {
  std::replace_if(source.begin(), source.end(), [](char c) { return c < ' ' || c > '~'; }, '?');
  return source.empty() ? "" : "  # " + source;
}

}  // namespace

std::string Quoted(const std::vector<std::string>& list) {
  std::string out;
  for (const std::string& text : list) out += (out.empty() ? "" : ", ") + Quoted(text);
  return "[" + out + "]";
}

// The base's sections come first, because the order of a list such as [[auth]] matters.
Toml::Toml(const base_config::BaseConfig& base) {
  for (const base_config::Section& section : base.sections) {
    Table table = {"", FormatHeader(section.name, section.is_list), "", &section};
    for (const base_config::Option& option : section.options) {
      table.lines.push_back({option.key, option.literal, section.file, option.line});
    }
    tables_.push_back(std::move(table));
  }
  for (const Section& known : kSections) {
    if (const base_config::Section* const found = base.Find(known.kind, known.is_list ? known.plugin : "")) {
      std::ranges::find(tables_, found, &Table::base)->name = known.name;
    } else {
      tables_.push_back(
          {known.name, FormatHeader(known.kind, known.is_list), known.plugin, nullptr, known.is_always});
    }
  }
}

void Toml::Set(std::string_view section, std::string_view key, std::string literal, std::string_view source) {
  if (source.empty() && BaseHas(section, key) && !Get(section, key).empty()) return;
  Unset(section, key);
  const auto table = std::ranges::find(tables_, section, &Table::name);
  if (table == tables_.end()) return;
  table->lines.push_back({KeyToml(key), std::move(literal), std::string(source)});
}

void Toml::SetDefault(std::string_view section, std::string_view key, std::string literal,
                      std::string_view note) {
  if (Get(section, key).empty()) Set(section, key, std::move(literal), note);
}

void Toml::Unset(std::string_view section, std::string_view key) {
  const auto table = std::ranges::find(tables_, section, &Table::name);
  if (table == tables_.end()) return;
  std::erase_if(table->lines, [&](const Line& line) { return line.key == KeyToml(key); });
}

void Toml::Remove(std::string_view section) {
  std::erase_if(tables_, [&](const Table& table) { return table.name == section; });
}

const base_config::Section* Toml::FindBase(std::string_view section) const {
  const auto table = std::ranges::find(tables_, section, &Table::name);
  return table == tables_.end() ? nullptr : table->base;
}

bool Toml::BaseHas(std::string_view section, std::string_view key) const {
  const base_config::Section* const base = FindBase(section);
  return base != nullptr && base->Find(KeyToml(key)) != nullptr;
}

std::string Toml::Get(std::string_view section, std::string_view key) const {
  const auto table = std::ranges::find(tables_, section, &Table::name);
  if (table == tables_.end()) return "";
  const auto line = std::ranges::find(table->lines, KeyToml(key), &Line::key);
  return line == table->lines.end() ? "" : line->literal;
}

std::string_view Toml::NameOf(const base_config::Section& base) const {
  const auto table = std::ranges::find(tables_, &base, &Table::base);
  return table == tables_.end() ? "" : table->name;
}

std::string Toml::Text(std::map<int64_t, std::string>* base_lines) const {
  std::string text;
  for (const Table& table : tables_) {
    if (table.lines.empty() && !table.is_always) continue;
    const auto add_line = [&](const std::string& line, uint32_t base_line) {
      text += line + "\n";
      if (base_line == 0) return;
      (*base_lines)[std::ranges::count(text, '\n')] = table.base->file + ":" + std::to_string(base_line);
    };
    add_line("\n" + table.header, table.base == nullptr ? 0 : table.base->line);
    if (!table.plugin.empty()) add_line("plugin = " + Quoted(table.plugin), 0);
    for (const Line& line : table.lines) {
      add_line(line.key + " = " + line.literal + Comment(line.source), line.base_line);
    }
  }
  return text;
}

}  // namespace keyway::etcd_flags
