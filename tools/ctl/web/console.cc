// SPDX-License-Identifier: Apache-2.0
//
// console: serves the web console on loopback, with the credentials of the command.
//
// Other local users can connect to the port, so every call must carry a random secret. The secret is printed to standard
// output and nowhere else. It is never an argument, which `ps` would show, nor a cookie, which other ports would receive.
#include <openssl/rand.h>

#include <algorithm>
#include <cerrno>
#include <cstdint>
#include <cstdio>
#include <cstring>
#include <memory>
#include <string>
#include <system_error>
#include <vector>

#include "absl/strings/escaping.h"
#include "client/client.h"
#include "commands.h"
#include "console/site.h"
#include "console/sso.h"
#include "output/output.h"
#include "text/host_port.h"
#include "web/console_server.h"

namespace keyway::ctl {
namespace {

struct ConsoleFlags {
  std::string listen = "127.0.0.1:0";
  console::SiteOptions site;
};

// Opens the listening socket, and sets `authority` to its HOST:PORT. Returns kOk, or the exit code of a reported error.
int ListenOnLoopback(const std::string& text, ConsoleServer* server, std::string* authority) {
  const HostPort given = SplitHostPort(std::string_view(text).substr(0, text.find_last_not_of('/') + 1));
  if (!given.port.has_value() || !given.IsLoopback()) {
    return Fail(kBadArguments,
                "--listen must be a loopback address with a port, such as 127.0.0.1:8080, not " +
                    Quoted(text) + ". Use an SSH tunnel to reach the console from another machine.");
  }
  const std::string host(given.host == "localhost" ? "127.0.0.1" : given.host);
  const int bound = server->Bind(given.HasBrackets() ? "::1" : host, *given.port);
  if (bound < 0) return Fail(kError, "cannot listen on " + text + ": " + std::strerror(errno));
  *authority = host + ":" + std::to_string(bound);
  return kOk;
}

int RunConsole(const Context& context, ConsoleFlags flags, const Arguments& arguments) {
  if (!arguments.empty()) return Fail(kBadArguments, "console takes no arguments");
  if (const std::vector<console::SsoFault> faults = console::FindSsoFaults(flags.site.sso); !faults.empty()) {
    std::string flag = std::string("--").append(faults.front().option);
    std::ranges::replace(flag, '_', '-');
    return Fail(kBadArguments, flag.append(": ").append(faults.front().text));
  }
  if (const std::string warning(console::FindSsoScopeWarning(flags.site.sso)); !warning.empty()) {
    std::fprintf(stderr, "Warning: --sso-scopes: %s, with --sso-extra-scopes.\n", warning.c_str());
  }
  unsigned char random[32];
  if (RAND_bytes(random, sizeof random) != 1) return Fail(kError, "cannot generate the console's secret");
  const std::string secret = absl::BytesToHexString({reinterpret_cast<const char*>(random), sizeof random});
  flags.site.is_proxy = true;
  ConsoleServer server(&context, flags.site, secret);
  std::string authority;
  if (const int code = ListenOnLoopback(flags.listen, &server, &authority); code != kOk) return code;
  // This reports wrong endpoints or certificates at once, and asks for a password while the terminal is free.
  if (Client client(context); client.Connect() != kOk) return client.Report(kBadConnection);
  std::fputs("Open this address. It gives access with your credentials until you press Ctrl-C.\n", stderr);
  PrintLine("http://" + authority + console::kMountPath + "#secret=" + secret);
  if (std::fflush(stdout) != 0) return Fail(kError, "cannot write to stdout");
  server.Serve();
  return Fail(kError, std::string("cannot accept connections on ").append(authority));
}

}  // namespace

void AddConsoleCommand(Command* root, const Context* context) {
  auto flags = std::make_shared<ConsoleFlags>();
  Command* const command =
      root->Add("console", "Serve the web console on this machine, with this command's credentials",
                [=](const Arguments& arguments) { return RunConsole(*context, *flags, arguments); });
  command->SetOutput(Command::Output::kText);
  command->Add("listen", &flags->listen, "Loopback address and port to listen on. Port 0 picks a free port.")
      ->Add("read-only", &flags->site.is_read_only, "Refuse every change.")
      ->Add("secret-prefix", &flags->site.secret_prefixes,
            "Mask the values under this prefix, in addition to /registry/secrets/. May be repeated.")
      ->Add("sso-issuer", &flags->site.sso.issuer,
            "URL of the OpenID Connect issuer for single sign-on on the login page.")
      ->Add("sso-client-id", &flags->site.sso.client_id, "ID of the console's client at the issuer.")
      ->Add("sso-scopes", &flags->site.sso.scopes,
            "Scope to request besides openid. May be repeated. It replaces the default, which is profile, "
            "email and groups, where offered.")
      ->Add("sso-extra-scopes", &flags->site.sso.extra_scopes,
            "Scope to request in addition to --sso-scopes or its default. May be repeated.")
      ->Add("sso-token", &flags->site.sso.token, "The token that logs in: id, access or both.")
      ->Add("sso-confidential-client", &flags->site.sso.is_confidential_client,
            "Let the cluster complete the login with the client secret of auth-oidc, as Google requires.")
      ->Add("sso-logout-hint", &flags->site.sso.sends_logout_hint,
            "Put the ID token into the link to the issuer's logout page, as Okta requires.")
      ->Add("sso-token-endpoint", &flags->site.sso.token_endpoint,
            "URL of the issuer's token endpoint, if its origin differs from the issuer's.");
  command->Explain(
      "Use this for a cluster that requires client certificates or has no console plugin. The printed "
      "address "
      "contains\na random secret, which keeps other users of this machine out. Paste it into the browser, "
      "because "
      "they could\nread it in the browser's command line.");
}

}  // namespace keyway::ctl
