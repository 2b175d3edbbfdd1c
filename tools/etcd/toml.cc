// SPDX-License-Identifier: Apache-2.0
#include "toml.h"

#include <algorithm>
#include <iterator>

namespace keyway::etcd_flags {
namespace {

struct Section {
  std::string_view name, header, plugin;
  bool is_always;  // Also without an option.
};
constexpr Section kSections[] = {
    {"node", "[node]", "", true},
    {"cluster", "[cluster]", "", true},
    {"cluster.members", "[cluster.members]", "", true},
    {"raft", "[raft]", "", false},
    {"limits", "[limits]", "", false},
    {"compaction", "[compaction]", "", false},
    {"check", "[check]", "", false},
    {"auth-password", "[[auth]]", "auth-password", true},
    {"auth-mtls", "[[auth]]", "auth-mtls", false},
    {"log", "[log]", "log-segmented", false},
    {"transport", "[transport]", "transport-tcp", true},
    {"api", "[[api]]", "api-etcd", true},
    {"metrics", "[[metrics]]", "metrics-prometheus", true},
    {"observer", "[[observer]]", "traces-otlp", false},
};

// A name of letters, digits, _ and - may stand without quotes.
std::string Key(std::string_view key) {
  const bool is_bare = !key.empty() && std::all_of(key.begin(), key.end(), [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_' || c == '-';
  });
  return is_bare ? std::string(key) : Quoted(key);
}

// A source may contain a file name, which must not end the comment or make the file invalid UTF-8.
std::string Comment(std::string source) {
  std::replace_if(source.begin(), source.end(), [](char c) { return c < ' ' || c > '~'; }, '?');
  return source.empty() ? "" : "  # " + source;
}

}  // namespace

std::string Quoted(std::string_view text) {
  constexpr char kHex[] = "0123456789ABCDEF";
  std::string out = "\"";
  for (const char c : text) {
    const auto byte = static_cast<unsigned char>(c);
    if (byte < 0x20 || byte == 0x7f) {
      out += std::string("\\u00") + kHex[byte >> 4] + kHex[byte & 15];
    } else {
      if (c == '"' || c == '\\') out += '\\';
      out += c;
    }
  }
  return out + '"';
}

std::string Quoted(const std::vector<std::string>& list) {
  std::string out;
  for (const std::string& text : list) out += (out.empty() ? "" : ", ") + Quoted(text);
  return "[" + out + "]";
}

Toml::Toml() : sections_(std::size(kSections)) {}

void Toml::Set(std::string_view section, std::string_view key, std::string literal, std::string_view source) {
  for (size_t i = 0; i < std::size(kSections); ++i) {
    if (kSections[i].name != section) continue;
    std::erase_if(sections_[i], [&](const Line& line) { return line.key == key; });
    sections_[i].push_back({std::string(key), std::move(literal), std::string(source)});
  }
}

std::string Toml::Text() const {
  std::string text;
  for (size_t i = 0; i < std::size(kSections); ++i) {
    if (sections_[i].empty() && !kSections[i].is_always) continue;
    text += "\n" + std::string(kSections[i].header) + "\n";
    if (!kSections[i].plugin.empty()) text += "plugin = " + Quoted(kSections[i].plugin) + "\n";
    for (const Line& line : sections_[i]) {
      text += Key(line.key) + " = " + line.literal + Comment(line.source) + "\n";
    }
  }
  return text;
}

}  // namespace keyway::etcd_flags
