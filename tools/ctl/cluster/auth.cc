// SPDX-License-Identifier: Apache-2.0
//
// auth, user, role.
#include <sstream>

#include "absl/strings/ascii.h"
#include "client/client.h"
#include "commands.h"
#include "keyway/text_file.hpp"
#include "keys/kv.h"
#include "cli/password.h"
#include "output/show.h"

namespace keyway::ctl {
namespace {

// One call, whose success is a line.
template <typename Request, typename Response>
int CallAndSay(const Context& context, const Method<Request, Response>& method, const Request& request,
               const std::string& line, const std::string& new_name = "") {
  Client client(context);
  Response response;
  const int code = client.Call(method, request, &response);
  constexpr size_t kNameBytesMax = 1024;
  if (client.status().detail() == KW_DETAIL_REQUEST_TOO_LARGE && new_name.size() > kNameBytesMax) {
    return Fail(code, client.error() + ": the name has " + std::to_string(new_name.size()) +
                          " bytes, and the limit is " + std::to_string(kNameBytesMax));
  }
  if (client.status().detail() == KW_DETAIL_REQUEST_TOO_LARGE && new_name.empty()) {
    return Fail(code, client.error() + ": a role or user may have 256 KiB. Grant a prefix instead of many keys, or "
                                       "spread the permissions over several roles");
  }
  if (code != kOk) return client.Report(code);
  return Show(context, response, [&] { PrintRawLine(line); });
}

// ---- auth ------------------------------------------------------------------------------------------

int RunAuthStatus(const Context& context) {
  Client client(context);
  etcdserverpb::AuthStatusResponse response;
  const int code = client.Call(kAuthStatus, etcdserverpb::AuthStatusRequest(), &response);
  if (code != kOk) return client.Report(code);
  return Show(context, response, [&] {
    PrintLine(std::string("Authentication Status: ") + (response.enabled() ? "true" : "false"));
    PrintLine("AuthRevision: " + std::to_string(response.authrevision()));
  });
}

// The user root without the role root gets it.
int RunAuthEnable(const Context& context) {
  Client client(context);
  etcdserverpb::AuthEnableResponse response;
  int code = client.Call(kAuthEnable, etcdserverpb::AuthEnableRequest(), &response);
  if (code != kOk && client.error() == "etcdserver: root user does not have root role") {
    etcdserverpb::AuthRoleAddRequest add;
    add.set_name("root");
    etcdserverpb::AuthRoleAddResponse added;
    code = client.Call(kRoleAdd, add, &added);
    etcdserverpb::AuthUserGrantRoleRequest grant;
    grant.set_user("root");
    grant.set_role("root");
    etcdserverpb::AuthUserGrantRoleResponse granted;
    if (code == kOk) code = client.Call(kUserGrantRole, grant, &granted);
    if (code == kOk) code = client.Call(kAuthEnable, etcdserverpb::AuthEnableRequest(), &response);
  }
  if (code != kOk) return client.Report(code);
  IsStdoutReservedForJson() ? PrintJson(ToJson(response)) : PrintLine("Authentication Enabled");
  return kOk;
}

int RunAuthDisable(const Context& context) {
  Client client(context);
  etcdserverpb::AuthDisableResponse response;
  const int code = client.Call(kAuthDisable, etcdserverpb::AuthDisableRequest(), &response);
  if (code != kOk) return client.Report(code);
  IsStdoutReservedForJson() ? PrintJson(ToJson(response)) : PrintLine("Authentication Disabled");
  return kOk;
}

// ---- user ------------------------------------------------------------------------------------------

struct PasswordFlags {
  bool is_interactive = true, has_none = false;
  std::string given;
};

// Twice from a terminal, or once from stdin. kOk, or the exit code of a reported error.
int ReadPassword(const std::string& user, bool is_interactive, std::string* out) {
  if (!is_interactive) {
    // The first word is the password. The next line may hold that of --user.
    for (std::string line; out->empty() && ReadInputLine(&line);) {
      const std::string error = NormalizeText(&line);
      if (!error.empty()) return Fail(kBadArguments, "cannot read the password: " + error);
      std::istringstream(line) >> *out;
    }
    return kOk;
  }
  std::string again;
  std::string why = AskPassword("Password of " + user + ": ", out);
  if (why.empty()) why = NormalizeText(out);
  if (why.empty() && out->empty()) return Fail(kBadArguments, "empty password");
  if (why.empty()) why = AskPassword("Type password of " + user + " again for confirmation: ", &again);
  if (why.empty()) why = NormalizeText(&again);
  if (!why.empty()) return Fail(kBadArguments, "failed to ask password: " + why);
  return *out == again ? static_cast<int>(kOk) : Fail(kBadArguments, "given passwords are different");
}

int RunUserAdd(const Context& context, const PasswordFlags& flags, const Arguments& arguments) {
  if (arguments.size() != 1)
    return Fail(kBadArguments, "user add command requires user name as its argument");
  std::string name = arguments[0], password = flags.given;
  const size_t colon = name.find(':');
  if (!flags.has_none && password.empty()) {
    if (colon == std::string::npos) {
      if (const int code = ReadPassword(name, flags.is_interactive, &password); code != kOk) return code;
    } else {
      password = name.substr(colon + 1);
      name = name.substr(0, colon);
      if (name.empty()) return Fail(kBadArguments, "empty user name is not allowed");
    }
  }
  etcdserverpb::AuthUserAddRequest request;
  request.set_name(name);
  if (!flags.has_none) request.set_password(password);
  request.mutable_options()->set_no_password(flags.has_none);
  return CallAndSay(context, kUserAdd, request, "User " + name + " created", name);
}

int RunUserPassword(const Context& context, bool is_interactive, const Arguments& arguments) {
  if (arguments.size() != 1) {
    return Fail(kBadArguments, "user passwd command requires user name as its argument");
  }
  std::string password;
  if (const int code = ReadPassword(arguments[0], is_interactive, &password); code != kOk) return code;
  etcdserverpb::AuthUserChangePasswordRequest request;
  request.set_name(arguments[0]);
  request.set_password(password);
  return CallAndSay(context, kUserChangePassword, request, "Password updated");
}

void PrintRole(const std::string& name, const etcdserverpb::AuthRoleGetResponse& role);

int RunUserGet(const Context& context, bool with_roles, const Arguments& arguments) {
  if (arguments.size() != 1)
    return Fail(kBadArguments, "user get command requires user name as its argument");
  Client client(context);
  etcdserverpb::AuthUserGetRequest request;
  request.set_name(arguments[0]);
  etcdserverpb::AuthUserGetResponse user;
  int code = client.Call(kUserGet, request, &user);
  if (code != kOk) return client.Report(code);
  if (!with_roles) {
    return Show(context, user, [&] {
      PrintRawLine("User: " + arguments[0]);
      PrintRawLine("Roles:" + (user.roles().empty() ? "" : " " + Joined(user.roles(), " ")));
    });
  }
  IsStdoutReservedForJson() ? PrintJson(ToJson(user)) : PrintRawLine("User: " + arguments[0]);
  for (const std::string& name : user.roles()) {
    if (!IsStdoutReservedForJson()) PrintLine("");
    etcdserverpb::AuthRoleGetRequest role_request;
    role_request.set_role(name);
    etcdserverpb::AuthRoleGetResponse role;
    code = client.Call(kRoleGet, role_request, &role);
    if (code != kOk) return client.Report(code);
    code = Show(context, role, [&] { PrintRole(name, role); });
    if (code != kOk) return code;
  }
  return kOk;
}

template <typename Request, typename Response>
int ChangeRoleOfUser(const Context& context, const Method<Request, Response>& method, Request request,
                     const Arguments& arguments, const char* done) {
  request.set_role(arguments[1]);
  return CallAndSay(context, method, request,
                    "Role " + arguments[1] + " is " + done + " user " + arguments[0]);
}

template <typename Request, typename Response>
int RunNames(const Context& context, const Method<Request, Response>& method, const char* what,
             const Arguments& arguments) {
  if (!arguments.empty())
    return Fail(kBadArguments, std::string(what) + " list command requires no arguments");
  Client client(context);
  Response response;
  const int code = client.Call(method, Request(), &response);
  if (code != kOk) return client.Report(code);
  return Show(context, response, [&] {
    if constexpr (std::is_same_v<Response, etcdserverpb::AuthUserListResponse>) {
      for (const std::string& name : response.users()) PrintRawLine(name);
    } else {
      for (const std::string& name : response.roles()) PrintRawLine(name);
    }
  });
}

// ---- role ------------------------------------------------------------------------------------------

std::string RangeText(const authpb::Permission& right) {
  if (right.range_end().empty()) return right.key();
  const bool is_open = right.range_end() == std::string(1, '\0');
  std::string text = "[" + right.key() + ", " + (is_open ? "<open ended>" : right.range_end() + ")");
  if (!right.key().empty() && PrefixEnd(right.key()) == right.range_end()) {
    text += " (prefix " + right.key() + ")";
  }
  return text;
}

void PrintRole(const std::string& name, const etcdserverpb::AuthRoleGetResponse& role) {
  PrintRawLine("Role " + name);
  for (const auto& [title, other] :
       {std::pair("KV Read:", authpb::Permission::WRITE), std::pair("KV Write:", authpb::Permission::READ)}) {
    PrintLine(title);
    if (name == "root" && role.perm().empty()) PrintLine("\t[, <open ended>");
    for (const authpb::Permission& right : role.perm()) {
      if (right.permtype() != other) PrintRawLine("\t" + RangeText(right));
    }
  }
}

int RunRoleGet(const Context& context, const Arguments& arguments) {
  if (arguments.size() != 1)
    return Fail(kBadArguments, "role get command requires role name as its argument");
  Client client(context);
  etcdserverpb::AuthRoleGetRequest request;
  request.set_role(arguments[0]);
  etcdserverpb::AuthRoleGetResponse response;
  const int code = client.Call(kRoleGet, request, &response);
  if (code != kOk) return client.Report(code);
  return Show(context, response, [&] { PrintRole(arguments[0], response); });
}

struct RightFlags {
  bool prefix = false, from_key = false;

  void AddTo(Command* command) {
    command->Add("prefix", &prefix, "Cover all keys that start with <key>.")
        ->Add("from-key", &from_key, "Cover <key> and all keys after it in byte order.");
  }
  // `words` are the key and maybe the end of its range. Returns an error text.
  std::string Resolve(const Arguments& words, std::string* key, std::string* end) const {
    if (prefix && from_key) return "--from-key and --prefix flags are mutually exclusive";
    if (words.size() > 1 && !words[0].empty()) {
      if (prefix) return "unexpected endkey argument with --prefix flag";
      if (from_key) return "unexpected endkey argument with --from-key flag";
      *end = words[1];
    }
    *key = words[0];
    SetRange(prefix, from_key, key, end);
    if (key->empty()) *key = std::string(1, '\0');
    return "";
  }
};

int RunGrantRight(const Context& context, const RightFlags& flags, const Arguments& arguments) {
  if (arguments.size() < 3) {
    return Fail(kBadArguments,
                "role grant command requires role name, permission type, and key [endkey] as its argument");
  }
  authpb::Permission::Type parsed = authpb::Permission::READ;
  if (!authpb::Permission::Type_Parse(absl::AsciiStrToUpper(arguments[1]), &parsed)) {
    return Fail(kBadArguments, "invalid permission type: " + arguments[1]);
  }
  etcdserverpb::AuthRoleGrantPermissionRequest request;
  request.set_name(arguments[0]);
  request.mutable_perm()->set_permtype(parsed);
  const std::string why =
      flags.Resolve({arguments.begin() + 2, arguments.end()}, request.mutable_perm()->mutable_key(),
                    request.mutable_perm()->mutable_range_end());
  if (!why.empty()) return Fail(kBadArguments, why);
  return CallAndSay(context, kRoleGrantPermission, request, "Role " + arguments[0] + " updated");
}

int RunRevokeRight(const Context& context, const RightFlags& flags, const Arguments& arguments) {
  if (arguments.size() < 2) {
    return Fail(kBadArguments,
                "role revoke-permission command requires role name and key [endkey] as its argument");
  }
  etcdserverpb::AuthRoleRevokePermissionRequest request;
  request.set_role(arguments[0]);
  const std::string why = flags.Resolve({arguments.begin() + 1, arguments.end()}, request.mutable_key(),
                                        request.mutable_range_end());
  if (!why.empty()) return Fail(kBadArguments, why);
  const std::string& end = request.range_end();
  const std::string what = end.empty() ? "key " + arguments[1]
                                       : "range [" + arguments[1] + ", " +
                                             (end == std::string(1, '\0') ? "<open ended>" : end + ")");
  return CallAndSay(context, kRoleRevokePermission, request,
                    "Permission of " + what + " is revoked from role " + arguments[0]);
}

// `run` for so many arguments, else what is missing.
Command::Run Needs(size_t count, const char* missing, Command::Run run) {
  return [=](const Arguments& words) {
    return words.size() == count ? run(words) : Fail(kBadArguments, missing);
  };
}

void AddUserCommands(Command* root, const Context* context) {
  Command* const user = root->Add("user", "Manage users");
  auto flags = std::make_shared<PasswordFlags>();
  user->Add("add <name or name:password>", "Add a user",
            [=](const Arguments& words) { return RunUserAdd(*context, *flags, words); })
      ->Add("interactive", &flags->is_interactive,
            "Ask for the password twice. With --interactive=false, read it once from standard input.")
      ->Add("new-user-password", &flags->given, "Password of the new user.")
      ->Add("no-password", &flags->has_none,
            "Create a user without a password, who authenticates with a client certificate.");
  user->Add("delete <name>", "Delete a user",
            Needs(1, "user delete command requires user name as its argument", [=](const Arguments& words) {
              etcdserverpb::AuthUserDeleteRequest request;
              request.set_name(words[0]);
              return CallAndSay(*context, kUserDelete, request, "User " + words[0] + " deleted");
            }));
  auto with_roles = std::make_shared<bool>(false);
  user->Add("get <name>", "Show a user's roles",
            [=](const Arguments& words) { return RunUserGet(*context, *with_roles, words); })
      ->Add("detail", with_roles.get(), "Also show the permissions of each role.");
  user->Add("list", "List all users",
            [=](const Arguments& words) { return RunNames(*context, kUserList, "user", words); });
  auto is_interactive = std::make_shared<bool>(true);
  user->Add("passwd <name>", "Change a user's password",
            [=](const Arguments& words) { return RunUserPassword(*context, *is_interactive, words); })
      ->Add("interactive", is_interactive.get(),
            "Ask for the password twice. With --interactive=false, read it once from standard input.");
  user->Add("grant-role <name> <role>", "Grant a role to a user",
            Needs(2, "user grant command requires user name and role name as its argument",
                  [=](const Arguments& words) {
                    etcdserverpb::AuthUserGrantRoleRequest request;
                    request.set_user(words[0]);
                    return ChangeRoleOfUser(*context, kUserGrantRole, request, words, "granted to");
                  }));
  user->Add("revoke-role <name> <role>", "Revoke a role from a user",
            Needs(2, "user revoke-role requires user name and role name as its argument",
                  [=](const Arguments& words) {
                    etcdserverpb::AuthUserRevokeRoleRequest request;
                    request.set_name(words[0]);
                    return ChangeRoleOfUser(*context, kUserRevokeRole, request, words, "revoked from");
                  }));
}

void AddRoleCommands(Command* root, const Context* context) {
  Command* const role = root->Add("role", "Manage roles and their permissions (RBAC)");
  role->Add("add <role>", "Add a role",
            Needs(1, "role add command requires role name as its argument", [=](const Arguments& words) {
              etcdserverpb::AuthRoleAddRequest request;
              request.set_name(words[0]);
              return CallAndSay(*context, kRoleAdd, request, "Role " + words[0] + " created", words[0]);
            }));
  role->Add("delete <role>", "Delete a role",
            Needs(1, "role delete command requires role name as its argument", [=](const Arguments& words) {
              etcdserverpb::AuthRoleDeleteRequest request;
              request.set_role(words[0]);
              return CallAndSay(*context, kRoleDelete, request, "Role " + words[0] + " deleted");
            }));
  role->Add("get <role>", "Show a role's permissions",
            [=](const Arguments& words) { return RunRoleGet(*context, words); });
  role->Add("list", "List all roles",
            [=](const Arguments& words) { return RunNames(*context, kRoleList, "role", words); });
  auto grant = std::make_shared<RightFlags>();
  grant->AddTo(role->Add("grant-permission <role> <read, write or readwrite> <key> [endkey]",
                         "Grant a role access to a key or a range of keys",
                         [=](const Arguments& words) { return RunGrantRight(*context, *grant, words); }));
  auto revoke = std::make_shared<RightFlags>();
  revoke->AddTo(role->Add("revoke-permission <role> <key> [endkey]",
                          "Revoke a role's access to a key or a range of keys",
                          [=](const Arguments& words) { return RunRevokeRight(*context, *revoke, words); }));
}

}  // namespace

void AddAuthCommands(Command* root, const Context* context) {
  Command* const auth = root->Add("auth", "Enable or disable authentication");
  const auto add = [&](const char* name, const char* help, int (*run)(const Context&)) {
    auth->Add(name, help, [=](const Arguments& words) {
      if (words.empty()) return run(*context);
      return Fail(kBadArguments, std::string("auth ") + name + " command does not accept any arguments");
    });
  };
  add("enable", "Enable authentication", RunAuthEnable);
  add("disable", "Disable authentication", RunAuthDisable);
  add("status", "Show whether authentication is enabled", RunAuthStatus);
  AddUserCommands(root, context);
  AddRoleCommands(root, context);
}

}  // namespace keyway::ctl
