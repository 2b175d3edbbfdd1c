// SPDX-License-Identifier: Apache-2.0
#include "keys/txn_text.h"

#include <algorithm>
#include <charconv>
#include <cstdio>
#include <functional>
#include <istream>
#include <type_traits>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "keys/kv.h"
#include "output/output.h"

namespace keyway::ctl {
namespace {

constexpr size_t kItemsMax = 65536;

constexpr char kSpace[] = " \t\n\v\f\r";

// Reads an escape of Go at line[*at], the character after the backslash. False: there is no such escape.
bool ReadEscape(std::string_view line, size_t* at, std::string* out) {
  static constexpr std::string_view kLetters = "abfnrtv\\\"", kMeanings = "\a\b\f\n\r\t\v\\\"";
  if (*at >= line.size()) return false;
  const char c = line[*at];
  if (const size_t letter = kLetters.find(c); letter != std::string_view::npos) {
    out->push_back(kMeanings[letter]);
    ++*at;
    return true;
  }
  const bool is_octal = c >= '0' && c <= '7';
  const size_t digits = is_octal ? 3 : c == 'x' ? 2 : c == 'u' ? 4 : c == 'U' ? 8 : 0;
  const size_t begin = *at - 1;
  if (!is_octal) ++*at;
  if (digits == 0 || line.size() - *at < digits) return false;
  uint32_t number = 0;
  const char* const start = line.data() + *at;
  if (std::from_chars(start, start + digits, number, is_octal ? 8 : 16).ptr != start + digits) return false;
  *at += digits;
  std::string bytes;  // Go's escapes have a fixed length, and otherwise mean the same as those of C.
  const bool is_valid = absl::CUnescape(std::string(line.substr(begin, *at - begin)), &bytes);
  out->append(bytes);
  return is_valid;
}

void SkipSpace(std::string_view line, size_t* at) {
  *at = std::min(line.find_first_not_of(kSpace, *at), line.size());
}

// Reads a text in double quotes at line[*at]. False: there is none, or it is not closed, or has an unknown escape.
bool ReadQuoted(std::string_view line, size_t* at, std::string* out) {
  if (*at >= line.size() || line[*at] != '"') return false;
  ++*at;
  while (*at < line.size() && line[*at] != '"') {
    if (line[*at] != '\\') {
      out->push_back(line[(*at)++]);
    } else if (!ReadEscape(line, &++*at, out)) {
      return false;
    }
  }
  return *at < line.size() && line[(*at)++] == '"';
}

bool SetTarget(std::string_view target, const std::string& value, etcdserverpb::Compare* out) {
  using Compare = etcdserverpb::Compare;
  int64_t number = 0;
  if (target == "value" || target == "val") {
    out->set_target(Compare::VALUE);
    out->set_value(value);
    return true;
  }
  if (!ParseInteger(value, target == "lease" ? 16 : 10, &number).empty()) return false;
  if (target == "version" || target == "ver") {
    out->set_target(Compare::VERSION);
    out->set_version(number);
  } else if (target == "create" || target == "c") {
    out->set_target(Compare::CREATE);
    out->set_create_revision(number);
  } else if (target == "mod" || target == "m") {
    out->set_target(Compare::MOD);
    out->set_mod_revision(number);
  } else if (target == "lease") {
    out->set_target(Compare::LEASE);
    out->set_lease(number);
  } else {
    return false;
  }
  return true;
}

// Parses `words` by the flags of a command and makes its request.
template <typename Flags, typename Request>
std::string MakeOperation(const std::vector<std::string>& words, const std::string& line, Request* out) {
  Flags flags;
  Command command(words[0]);
  flags.AddTo(&command);
  Command* ignored = nullptr;
  Arguments arguments;
  std::string why = command.Parse({words.begin() + 1, words.end()}, &ignored, &arguments);
  if constexpr (std::is_same_v<Flags, PutFlags>) {
    if (why.empty() && arguments.size() < 2 && !flags.ignore_value) why = "put needs a value";
  }
  if (why.empty()) why = flags.Make(arguments, out).text;
  return why.empty() ? "" : "invalid txn request: " + line + " (" + why + ")";
}

// Lets `parse` read each line up to an empty one, without which the input may have been cut.
std::string ReadBlock(std::istream* input, const std::function<std::string(const std::string& line)>& parse) {
  std::string line;
  for (size_t count = 0; count <= kItemsMax; ++count) {
    if (!std::getline(*input, line) || input->eof())
      return "EOF: the transaction is incomplete and was not run. End each of its three blocks with an empty "
             "line";
    absl::StripAsciiWhitespace(&line);
    if (line.empty()) return "";
    if (const std::string error = parse(line); !error.empty()) return error;
  }
  return "a block of the transaction has more than " + std::to_string(kItemsMax) + " lines";
}

}  // namespace

bool SplitWords(std::string_view line, std::vector<std::string>* words) {
  size_t at = 0;
  while (true) {
    SkipSpace(line, &at);
    if (at == line.size()) return true;
    std::string word;
    if (line[at] == '"') {
      if (!ReadQuoted(line, &at, &word)) return false;
    } else if (line[at] == '\'') {
      const size_t end = line.find('\'', at + 1);
      if (end == std::string_view::npos) return false;
      word = line.substr(at + 1, end - at - 1);
      at = end + 1;
    } else {
      const size_t end = std::min(line.find_first_of(kSpace, at), line.size());
      word = line.substr(at, end - at);
      at = end;
    }
    words->push_back(std::move(word));
  }
}

std::string ParseCompare(const std::string& line, etcdserverpb::Compare* out) {
  using Compare = etcdserverpb::Compare;
  const std::string malformed = "malformed comparison: " + line;
  size_t at = 0;
  SkipSpace(line, &at);
  const size_t open = line.find('(', at);
  if (open == std::string::npos) return malformed;
  const std::string target = line.substr(at, open - at);
  at = open + 1;
  SkipSpace(line, &at);
  std::string key, value;
  if (!ReadQuoted(line, &at, &key) || key.empty() || at >= line.size() || line[at++] != ')') return malformed;
  SkipSpace(line, &at);
  const size_t relation_end = line.find_first_of(" \t\"", at);
  if (relation_end == std::string::npos) return malformed;
  const std::string relation = line.substr(at, relation_end - at);
  at = relation_end;
  SkipSpace(line, &at);
  if (!ReadQuoted(line, &at, &value)) return malformed;
  SkipSpace(line, &at);
  if (at != line.size()) return malformed;
  out->set_key(key);
  if (relation == "=") {
    out->set_result(Compare::EQUAL);
  } else if (relation == "!=") {
    out->set_result(Compare::NOT_EQUAL);
  } else if (relation == "<") {
    out->set_result(Compare::LESS);
  } else if (relation == ">") {
    out->set_result(Compare::GREATER);
  } else {
    return malformed;
  }
  return SetTarget(target, value, out) ? "" : malformed;
}

std::string ParseOperation(const std::string& line, etcdserverpb::RequestOp* out) {
  std::vector<std::string> words;
  if (!SplitWords(line, &words)) return "unclosed quote or unknown escape sequence in request: " + line;
  if (words.empty()) return "empty request";
  if (words[0] == "get") return MakeOperation<GetFlags>(words, line, out->mutable_request_range());
  if (words[0] == "put") return MakeOperation<PutFlags>(words, line, out->mutable_request_put());
  if (words[0] == "del") return MakeOperation<DeleteFlags>(words, line, out->mutable_request_delete_range());
  return "unknown request \"" + words[0] + "\": expected get, put or del";
}

std::string ParseTxn(std::istream* input, bool is_interactive, etcdserverpb::TxnRequest* out) {
  const auto ask = [&](const char* what) {
    if (is_interactive) PrintLine(what);
  };
  ask("compares:");
  std::string error =
      ReadBlock(input, [out](const std::string& line) { return ParseCompare(line, out->add_compare()); });
  if (!error.empty()) return error;
  ask("success requests (get, put, del):");
  error =
      ReadBlock(input, [out](const std::string& line) { return ParseOperation(line, out->add_success()); });
  if (!error.empty()) return error;
  ask("failure requests (get, put, del):");
  return ReadBlock(input,
                   [out](const std::string& line) { return ParseOperation(line, out->add_failure()); });
}

}  // namespace keyway::ctl
