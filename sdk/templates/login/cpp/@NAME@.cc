// SPDX-License-Identifier: Apache-2.0
//
// @NAME@: checks a name and a password. The host issues the session, and maps the groups to roles with the option
// group_roles. A file of clear-text passwords stands in for a directory, so replace FindUser() before you deploy this:
//
//     # name  password         groups
//     bob     password-of-bob  dev,ops
//
// Each login reads the member's own copy of the file. The host does not ask again during a session, so a deleted user, an old
// password or a removed group keeps its access until the session ends. Sessions therefore last one minute, after which
// clients log in again. A longer lifetime means fewer logins and a slower revocation.
//
// Test it with: keywayctl plugin test build/@NAME@.so --login bob:password-of-bob
#include <chrono>
#include <memory>
#include <optional>
#include <sstream>
#include <string>
#include <string_view>

#include "keyway/authenticator.h"
#include "keyway/entry.hpp"
#include "keyway/plugin.hpp"
#include "keyway/text_file.hpp"
#include "keyway/thunk.hpp"

namespace {

using namespace keyway;  // NOLINT(google-build-using-namespace)

constexpr std::chrono::nanoseconds kSessionLifetime = std::chrono::minutes(1);
constexpr size_t kFileBytesMax = 1 << 20;

struct User {
  std::string name, password, groups;
};

std::optional<User> FindUser(const std::string& file_contents, std::string_view name) {
  std::istringstream lines(file_contents);
  for (std::string line; std::getline(lines, line);) {
    std::istringstream words(line);
    User user;
    words >> user.name >> user.password >> user.groups;
    if (user.name == name && !user.password.empty() && !user.name.starts_with('#')) return user;
  }
  return std::nullopt;
}

// Compares in constant time, so that timing does not reveal a password.
bool IsSame(std::string_view a, std::string_view b) {
  if (a.size() != b.size()) return false;
  unsigned difference = 0;
  for (size_t i = 0; i < a.size(); ++i) difference |= static_cast<unsigned char>(a[i] ^ b[i]);
  return difference == 0;
}

class Directory {
 public:
  static int32_t Create(const kw_host*, const ConfigReader& config, std::unique_ptr<Directory>* out,
                        kw_error*) {
    *out = std::make_unique<Directory>();
    (*out)->path_ = config.String("file");
    return KW_OK;
  }
  static void Check(const OptionCheck& check) {
    std::string ignored;
    check.Each("file", [&](const std::string& path) { return ReadTextFile(path, kFileBytesMax, &ignored); });
  }
  // Do not connect here: the member must start while the directory is down.
  int32_t Start(kw_error*) { return KW_OK; }
  void Stop() {}
  static const void* Get(std::string_view interface_id);

  // Runs on several threads of the host at once, and may block. Give network calls login->timeout_ns as their limit.
  int32_t Login(const kw_login* login, kw_login_result* out, kw_error* error) {
    std::string contents;
    const std::string fault = ReadTextFile(path_, kFileBytesMax, &contents);
    if (!fault.empty())
      return Fail(error, KW_UNAVAILABLE, std::string_view(path_), ": ", std::string_view(fault));

    const std::optional<User> user = FindUser(contents, View(login->name));
    if (!user) return Fail(error, KW_NOT_FOUND, "unknown user");
    if (!IsSame(user->password, View(login->password)))
      return Fail(error, KW_UNAUTHENTICATED, "wrong password");

    out->name->write(out->name->self, Slice(user->name));
    std::istringstream groups(user->groups);
    for (std::string group; std::getline(groups, group, ',');)
      out->groups->write(out->groups->self, Slice(group));
    out->lifetime_ns = kSessionLifetime.count();
    return KW_OK;
  }

 private:
  std::string path_;
};

constexpr kw_authenticator kTable = {
    .size = sizeof(kw_authenticator), .caps = KW_AUTH_LOGIN, .login = Thunk<&Directory::Login>};
const void* Directory::Get(std::string_view interface_id) {
  return interface_id == KW_AUTHENTICATOR ? &kTable : nullptr;
}

constexpr kw_config_field kFields[] = {
    {"file", "path", nullptr, "File with a name, a password and optional groups on each line."},
    KW_LOGIN_FIELDS};
constexpr const char* kProvides[] = {KW_AUTHENTICATOR, nullptr};
constexpr const char* kNeeds[] = {nullptr};
constexpr kw_descriptor kDescriptor = [] {
  kw_descriptor descriptor =
      Describe<Directory>({"@NAME@", "0.1.0", "Apache-2.0", "alpha"}, kProvides, kNeeds, kFields);
  descriptor.abi_minor = 5;  // Earlier hosts do not call login().
  return descriptor;
}();

}  // namespace

KEYWAY_PLUGIN(PLUGIN_ID, kDescriptor)
