// SPDX-License-Identifier: Apache-2.0
//
// @NAME@: clients show a token instead of a password. A file has the tokens, each with the user who it stands for:
//
//   # token         user
//   9f2c61d0b7e4    alice
//
// Who a client is, is said here; what he may do, the cluster keeps (keywayctl user, role). keyway/authenticator.h says what
// else an authenticator can know: certificates and passwords.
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

constexpr uint64_t kHoldsNs = 60'000'000'000;  // Whoever asks may keep an answer for so long.
constexpr size_t kFileBytesMax = 1 << 20;

struct Token {
  std::string text, user;
};

// Returns what is wrong with the file; an empty text: nothing.
std::string ReadTokens(const std::string& path, std::vector<Token>* out) {
  std::string contents;
  const std::string fault = ReadNamedFile(path, kFileBytesMax, &contents);
  if (!fault.empty()) return fault;
  std::istringstream lines(contents);
  std::string line;
  for (int number = 1; std::getline(lines, line); ++number) {
    std::istringstream words(line.substr(0, line.find('#')));
    Token token;
    std::string more;
    if (!(words >> token.text)) continue;
    if (!(words >> token.user) || words >> more || token.user.size() > sizeof kw_principal().name) {
      return "line " + std::to_string(number) + " is not a token and a user";
    }
    out->push_back(std::move(token));
  }
  return "";
}

// Takes as long whether they differ in the first byte or in the last.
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

  int32_t Authenticate(const kw_evidence* evidence, kw_principal* out, kw_completion*) {
    const Token* found = nullptr;
    for (const Token& token : tokens_) {
      if (IsSame(token.text, View(evidence->primary))) found = &token;
    }
    if (found == nullptr) return KW_UNAUTHENTICATED;
    out->len = static_cast<uint32_t>(found->user.size());
    std::memcpy(out->name, found->user.data(), found->user.size());
    out->shown_at = 0;
    out->holds_ns = kHoldsNs;
    return KW_OK;
  }
  int32_t IssueToken(const kw_principal*, kw_slice, kw_credential*, kw_error* error) {
    return Fail(error, KW_FAILED_PRECONDITION, "tokens are given out in ", std::string_view(path_), " alone");
  }

 private:
  std::string path_;
  std::vector<Token> tokens_;  // Constant from the start on, so that any thread may read it.
};

constexpr kw_authenticator kTable = {.size = sizeof(kw_authenticator),
                                     .caps = KW_KNOWS(KW_EVIDENCE_TOKEN),
                                     .authenticate = Thunk<&Tokens::Authenticate>,
                                     .issue_token = Thunk<&Tokens::IssueToken>};
const void* Tokens::Get(std::string_view interface_id) {
  return interface_id == KW_AUTHENTICATOR ? &kTable : nullptr;
}

constexpr kw_config_field kFields[] = {
    {"file", "path", nullptr, "The tokens: a line each, with a user behind it."}};
constexpr const char* kProvides[] = {KW_AUTHENTICATOR, nullptr};
constexpr const char* kNeeds[] = {nullptr};
constexpr kw_descriptor kDescriptor =
    Describe<Tokens>({"@NAME@", "0.1.0", "Apache-2.0", "alpha"}, kProvides, kNeeds, kFields);

}  // namespace

KEYWAY_PLUGIN(PLUGIN_ID, kDescriptor)
