// SPDX-License-Identifier: Apache-2.0
//
// The options of webhook. An [[auth]] section and an [[admission]] section each have their own.
#pragma once

#include "decider.h"
#include "keyway/authenticator.h"
#include "keyway/config.hpp"
#include "service_client.h"

namespace keyway::webhook {

inline constexpr kw_config_field kOptionFields[] = {
    {"url", "string", "",
     "URL of the service. It must use https://, unless its host is a loopback address or socket is set."},
    {"socket", "string", "",
     "Absolute path of the service's Unix socket. The URL then only supplies the path of the requests, and "
     "defaults to http://localhost/."},
    {"ca_file", "string", "",
     "PEM file with the CAs that sign the service's certificate. The default is the system's CAs."},
    {"cert_file", "string", "", "PEM file with a client certificate for the service. It needs key_file."},
    {"key_file", "string", "", "PEM file with the private key of cert_file."},
    {"bearer_token_file", "string", "",
     "File with a token for the Authorization header. It is read for each request."},
    {"verify_tokens", "bool", "false",
     "In an [[auth]] section, also ask the service about the bearer tokens of clients."},
    {"timeout", "duration(10..5s)", "1s",
     "Time limit of one call for an admission decision or a token, without its time in the queue. Logins use "
     "login_timeout."},
    {"connections", "int(1..256)", "16",
     "Maximum number of admission decisions or tokens in progress, and of idle connections to the service."},
    {"queue_size", "int(1..65536)", "1024",
     "Maximum number of admission decisions or tokens that wait for a connection. Further requests are "
     "refused."},
    {"cache_ttl", "duration(0..1h)", "10s",
     "Maximum time for which an admission decision or a verified token is reused, and between two checks of "
     "an open watch. With 0, nothing is cached, and watches are checked every second, or their tokens every "
     "10 seconds."},
    {"cache_bytes", "bytes(65536..1073741824)", "16MiB", "Memory for cached admission decisions or tokens."},
    KW_LOGIN_FIELDS,
};

ServiceOptions ReadServiceOptions(const ConfigReader& config);
DecisionOptions ReadDecisionOptions(const ConfigReader& config);
void CheckServiceOptions(const OptionCheck& check);

}  // namespace keyway::webhook
