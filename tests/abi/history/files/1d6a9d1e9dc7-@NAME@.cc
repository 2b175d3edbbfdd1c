// SPDX-License-Identifier: Apache-2.0
//
// @NAME@: authenticates clients by token instead of password. A file maps each token to a user:
//
//     # token        user    groups
//     9f2c61d0b7e4   alice
//     51e8a07c33d9   bob     dev,ops
//
// A line with groups names an external identity, which needs no stored user. The option group_roles maps its groups
// to roles. A token that is not in the file goes to the node's next authenticator.
//
// This plugin only identifies the caller. The cluster stores the permissions (`keywayctl user`, `keywayctl
// role`). keyway/authenticator.h describes the other kinds of evidence: certificates and passwords.
#include <cstring>
#include <memory>
#include <sstream>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "keyway/authenticator.h"
#include "keyway/entry.hpp"
#include "keyway/files.hpp"
#include "keyway/plugin.hpp"
#include "keyway/thunk.hpp"

namespace {

using namespace keyway;

constexpr uint64_t kHoldsNs = 60'000'000'000;  // How long the host may cache a result.
constexpr size_t kFileBytesMax = 1 << 20;

struct Token {
  std::string text, user;
  std::vector<std::string> groups;
};

// Returns an error text, or an empty string on success.
std::string ReadTokens(const std::string& path, std::vector<Token>* out) {
  std::string contents;
  const std::string fault = ReadNamedFile(path, kFileBytesMax, &contents);
  if (!fault.empty()) return fault;
  std::istringstream lines(contents);
  std::string line;
  for (int number = 1; std::getline(lines, line); ++number) {
    std::istringstream words(line.substr(0, line.find('#')));
    Token token;
    std::string groups, more;
    if (!(words >> token.text)) continue;
    if (!(words >> token.user) || words >> groups >> more || token.user.size() > sizeof kw_principal().name) {
      return "line " + std::to_string(number) + ": expected TOKEN USER [GROUP,...]";
    }
    std::istringstream list(groups);
    for (std::string group; std::getline(list, group, ',');) token.groups.push_back(group);
    out->push_back(std::move(token));
  }
  return "";
}

// Compares in constant time, so that timing does not reveal a token.
bool IsSame(std::string_view a, std::string_view b) {
  if (a.size() != b.size()) return false;
  unsigned difference = 0;
  for (size_t i = 0; i < a.size(); ++i) difference |= static_cast<unsigned char>(a[i] ^ b[i]);
  return difference == 0;
}

class Tokens {
 public:
  static int32_t Create(const kw_host*, const ConfigReader& config, std::unique_ptr<Tokens>* out, kw_error*) {
    *out = std::make_unique<Tokens>();
    (*out)->path_ = config.String("file");
    return KW_OK;
  }
  static void Check(const OptionCheck& check) {
    std::vector<Token> ignored;
    check.Each("file", [&](const std::string& path) { return ReadTokens(path, &ignored); });
  }
  int32_t Start(kw_error* error) {
    const std::string fault = ReadTokens(path_, &tokens_);
    if (fault.empty()) return KW_OK;
    return Fail(error, KW_INVALID_ARGUMENT, std::string_view(path_), ": ", std::string_view(fault));
  }
  void Stop() {}
  static const void* Get(std::string_view interface_id);

  int32_t Authenticate(const kw_evidence* evidence, kw_principal* out, kw_completion* completion) {
    const Token* found = nullptr;
    for (const Token& token : tokens_) {
      if (IsSame(token.text, View(evidence->primary))) found = &token;
    }
    if (found == nullptr) return Refuse(completion, KW_NOT_FOUND, "other: the token is not in the token file");
    if (!found->groups.empty() && !kw_mark_external(out)) return KW_UNAUTHENTICATED;
    for (const std::string& group : found->groups) out->groups->write(out->groups->self, Slice(group));
    out->len = static_cast<uint32_t>(found->user.size());
    std::memcpy(out->name, found->user.data(), found->user.size());
    out->shown_at = 0;
    out->holds_ns = kHoldsNs;
    return KW_OK;
  }
  int32_t IssueToken(const kw_principal*, kw_slice, kw_credential*, kw_error* error) {
    return Fail(error, KW_FAILED_PRECONDITION, "cannot issue tokens: add them to ", std::string_view(path_));
  }

 private:
  std::string path_;
  std::vector<Token> tokens_;  // Constant after start(), so any thread may read it.
};

constexpr kw_authenticator kTable = {.size = sizeof(kw_authenticator),
                                     .caps = KW_KNOWS(KW_EVIDENCE_TOKEN) | KW_AUTH_CHAINS | KW_AUTH_EXTERNAL,
                                     .authenticate = Thunk<&Tokens::Authenticate>,
                                     .issue_token = Thunk<&Tokens::IssueToken>};
const void* Tokens::Get(std::string_view interface_id) {
  return interface_id == KW_AUTHENTICATOR ? &kTable : nullptr;
}

constexpr kw_config_field kFields[] = {
    {"file", "path", nullptr, "File with one token, its user and optional groups on each line."},
    KW_MAPPING_FIELDS};
constexpr const char* kProvides[] = {KW_AUTHENTICATOR, nullptr};
constexpr const char* kNeeds[] = {nullptr};
constexpr kw_descriptor kDescriptor =
    Describe<Tokens>({"@NAME@", "0.1.0", "Apache-2.0", "alpha"}, kProvides, kNeeds, kFields);

}  // namespace

KEYWAY_PLUGIN(PLUGIN_ID, kDescriptor)
