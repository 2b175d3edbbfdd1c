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
// The plugin follows the file without a restart. A deleted token stops working within two seconds, also on open
// connections. A missing file has no tokens, and a malformed line is logged and skipped. Either one stops the next start,
// so correct it at once. Each member reads its own file, so
// change it on all of them. Tokens never expire, and cross the network in clear text unless the client port has TLS.
//
// This plugin only identifies the caller. The cluster stores the permissions (`keywayctl user`, `keywayctl
// role`). keyway/authenticator.h describes the other kinds of evidence: certificates and passwords.
#include <chrono>
#include <condition_variable>
#include <cstring>
#include <memory>
#include <mutex>
#include <optional>
#include <sstream>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "keyway/authenticator.h"
#include "keyway/entry.hpp"
#include "keyway/plugin.hpp"
#include "keyway/text_file.hpp"
#include "keyway/thunk.hpp"

namespace {

using namespace keyway;

constexpr uint64_t kHoldsNs = 1'000'000'000;  // How long a connection may cache a result.
constexpr std::chrono::milliseconds kPollInterval{250};
constexpr size_t kFileBytesMax = 1 << 20;

struct Token {
  std::string text, user;
  std::vector<std::string> groups;
};

struct FileContents {
  std::string text, fault;
  bool operator==(const FileContents&) const = default;
};

FileContents ReadFile(const std::string& path) {
  FileContents file;
  file.fault = ReadTextFile(path, kFileBytesMax, &file.text);
  if (!file.fault.empty()) file.text.clear();
  return file;
}

// Adds the valid lines to `out`. Returns the first fault, or an empty string.
std::string ParseTokens(const FileContents& file, std::vector<Token>* out) {
  std::string fault = file.fault, line;
  std::istringstream lines(file.text);
  for (int number = 1; std::getline(lines, line); ++number) {
    std::istringstream words(line.substr(0, line.find('#')));
    Token token;
    std::string groups, more;
    if (!(words >> token.text)) continue;
    if (!(words >> token.user) || words >> groups >> more || token.user.size() > sizeof kw_principal().name) {
      if (fault.empty()) fault = "line " + std::to_string(number) + ": expected TOKEN USER [GROUP,...]";
      continue;
    }
    std::istringstream list(groups);
    for (std::string group; std::getline(list, group, ',');) token.groups.push_back(group);
    out->push_back(std::move(token));
  }
  return fault;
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
  static int32_t Create(const kw_host* host, const ConfigReader& config, std::unique_ptr<Tokens>* out,
                        kw_error*) {
    *out = std::make_unique<Tokens>();
    (*out)->host_ = host;
    (*out)->path_ = config.String("file");
    return KW_OK;
  }
  static void Check(const OptionCheck& check) {
    std::vector<Token> ignored;
    check.Each("file", [&](const std::string& path) { return ParseTokens(ReadFile(path), &ignored); });
  }
  int32_t Start(kw_error* error) {
    const FileContents file = ReadFile(path_);
    const std::string fault = ParseTokens(file, &tokens_);
    if (!fault.empty()) return Fail(error, KW_INVALID_ARGUMENT, std::string_view(path_), ": ", std::string_view(fault));
    follower_ = std::jthread([this, file](const std::stop_token& stop) { FollowFile(file, stop); });
    return KW_OK;
  }
  void Stop() { follower_ = {}; }
  static const void* Get(std::string_view interface_id);

  int32_t Authenticate(const kw_evidence* evidence, kw_principal* out, kw_completion* completion) {
    const std::optional<Token> found = FindToken(View(evidence->primary));
    if (!found) return Refuse(completion, KW_NOT_FOUND, "other: the token is not in the token file");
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
  std::optional<Token> FindToken(std::string_view shown) {
    const std::lock_guard lock(mutex_);
    std::optional<Token> found;
    for (const Token& token : tokens_) {
      if (IsSame(token.text, shown)) found = token;
    }
    return found;
  }

  // This has its own thread, because authenticate() must not wait for the disk.
  void FollowFile(const FileContents& loaded, const std::stop_token& stop) {
    ChangeFinder<FileContents> changes(loaded);  // It skips a file that is still being written.
    std::condition_variable_any stopped;
    std::mutex sleep_mutex;
    std::unique_lock sleep_lock(sleep_mutex);
    while (!stopped.wait_for(sleep_lock, stop, kPollInterval, [&] { return stop.stop_requested(); })) {
      const FileContents file = ReadFile(path_);
      if (!changes.HasSettled(file)) continue;
      std::vector<Token> tokens;
      const std::string fault = ParseTokens(file, &tokens);
      const size_t count = tokens.size();
      {
        const std::lock_guard lock(mutex_);
        tokens_.swap(tokens);
      }
      if (!fault.empty()) Logger(host_).Error("token_file_invalid", {{"file", path_}, {"error", fault}});
      Logger(host_).Info("token_file_loaded", {{"file", path_}, {"tokens", count}});
    }
  }

  const kw_host* host_ = nullptr;
  std::string path_;
  std::mutex mutex_;
  std::vector<Token> tokens_;  // Guarded by mutex_.
  std::jthread follower_;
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
constexpr const char* kNeeds[] = {KW_LOG, nullptr};
constexpr kw_descriptor kDescriptor =
    Describe<Tokens>({"@NAME@", "0.1.0", "Apache-2.0", "alpha"}, kProvides, kNeeds, kFields);

}  // namespace

KEYWAY_PLUGIN(PLUGIN_ID, kDescriptor)
