// SPDX-License-Identifier: Apache-2.0
#include "backup/s3/credential_source.h"

#include <set>

#include "backup/s3/profiles.h"

namespace keyway::s3 {
namespace {

using http::ReadVariable;
using http::Setting;
using Kind = CredentialSource::Kind;

std::string UseKeys(const Setting& access_key, const Setting& secret_key, const std::string& session_token,
                    CredentialSource* out) {
  if (!access_key.IsSet() || !secret_key.IsSet()) {
    return (access_key.IsSet() ? secret_key : access_key).origin +
           " is not set: the access key and the secret key are both required";
  }
  out->kind = Kind::kStatic;
  out->keys = {access_key.value, secret_key.value, session_token};
  return "";
}

std::string UseEnvironmentKeys(CredentialSource* out) {
  return UseKeys(Setting::FromVariable("AWS_ACCESS_KEY_ID"), Setting::FromVariable("AWS_SECRET_ACCESS_KEY"),
                 ReadVariable("AWS_SESSION_TOKEN"), out);
}

std::string UseWebIdentity(const Setting& token_file, const Setting& role_arn,
                           const std::string& session_name, CredentialSource* out) {
  if (!role_arn.IsSet()) return token_file.origin + " is set, but no role is: set AWS_ROLE_ARN or role_arn";
  out->kind = Kind::kWebIdentity;
  out->token_file = token_file.value;
  out->web_identity_role = {.arn = role_arn.value, .session_name = session_name};
  return "";
}

Setting FindContainerUrl() {
  Setting relative = Setting::FromVariable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
  if (relative.IsSet()) relative.value.insert(0, "http://169.254.170.2");
  return relative.Or(Setting::FromVariable("AWS_CONTAINER_CREDENTIALS_FULL_URI"));
}

std::string UseContainer(CredentialSource* out) {
  const Setting setting = FindContainerUrl();
  http::Url url;
  if (const std::string error = http::ParseUrl(setting.value, &url); !error.empty()) {
    return setting.origin + ": " + error;
  }
  const bool is_agent =
      url.host == "169.254.170.2" || url.host == "169.254.170.23" || url.host == "[fd00:ec2::23]";
  if (!url.IsTls() && !url.IsLoopback() && !is_agent) {
    return setting.origin + ": credentials would travel unencrypted from " + url.host +
           ": use https://, a loopback address, or the address of the ECS or EKS agent";
  }
  out->kind = Kind::kContainer;
  out->url = setting.value;
  out->token_file = ReadVariable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
  out->token = ReadVariable("AWS_CONTAINER_AUTHORIZATION_TOKEN");
  return "";
}

// Returns whether a switch that disables something is on. A misspelt value disables it, too.
bool IsDisabledBy(const Setting& setting) {
  return setting.IsSet() && setting.value != "0" && !http::EqualsIgnoringCase(setting.value, "false");
}

std::string UseInstance(const Profiles& profiles, CredentialSource* out) {
  if (IsDisabledBy(Setting::FromVariable("AWS_EC2_METADATA_DISABLED"))) {
    return "no S3 credentials found, and AWS_EC2_METADATA_DISABLED rules out an instance role: set "
           "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or s3_access_key and s3_secret_key in [backup]. See "
           "/usr/share/doc/keyway/operate/object-storage.md" +
           profiles.skipped_note();
  }
  const Setting mode =
      profiles.Resolve("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE", "ec2_metadata_service_endpoint_mode");
  const bool is_ipv6 = http::EqualsIgnoringCase(mode.value, "ipv6");
  const Setting endpoint =
      profiles.Resolve("AWS_EC2_METADATA_SERVICE_ENDPOINT", "ec2_metadata_service_endpoint")
          .Or({"", is_ipv6 ? "http://[fd00:ec2::254]" : "http://169.254.169.254"});
  http::Url url;
  if (const std::string error = http::ParseUrl(endpoint.value, &url); !error.empty()) {
    return endpoint.origin + ": " + error;
  }
  out->kind = Kind::kInstance;
  out->failure_note = profiles.skipped_note();
  out->url = endpoint.value.substr(0, endpoint.value.find_last_not_of('/') + 1);
  out->allows_imds_v1 =
      !IsDisabledBy(profiles.Resolve("AWS_EC2_METADATA_V1_DISABLED", "ec2_metadata_v1_disabled"));
  return "";
}

std::string UseNamedSource(const Profiles& profiles, const Setting& source, CredentialSource* out) {
  if (source.value == "Environment") return UseEnvironmentKeys(out);
  if (source.value == "EcsContainer") return UseContainer(out);
  if (source.value == "Ec2InstanceMetadata") return UseInstance(profiles, out);
  return source.origin + ": expected Environment, EcsContainer or Ec2InstanceMetadata, got \"" +
         source.value + "\"";
}

bool HasKeys(const Profiles& profiles, const std::string& name) {
  return profiles.Get(name, "aws_access_key_id").IsSet() ||
         profiles.Get(name, "aws_secret_access_key").IsSet();
}

// Returns the key of a profile that asks for a kind of login that this client does not implement.
Setting FindUnsupportedLogin(const Profiles& profiles, const std::string& name) {
  Setting found;
  for (const char* key : {"credential_process", "sso_session", "sso_start_url", "login_session"}) {
    found = found.Or(profiles.Get(name, key));
  }
  return found;
}

std::string RefuseLogin(const Setting& setting) {
  return setting.origin +
         " is not supported: run `aws configure export-credentials --format env` and set the "
         "variables that it prints";
}

// Follows source_profile from the selected profile until it reaches credentials.
std::string UseProfile(const Profiles& profiles, CredentialSource* out) {
  std::set<std::string> visited;
  for (std::string name = profiles.selected();;) {
    const auto get = [&](const char* key) { return profiles.Get(name, key); };
    if (!profiles.Has(name)) {
      return "the AWS profile \"" + name +
             "\" does not exist: check AWS_PROFILE, source_profile and the files "
             "~/.aws/config and ~/.aws/credentials" +
             profiles.skipped_note();
    }
    // The keys of a source profile come before its role, so a profile can be its own source.
    if (!get("role_arn").IsSet() || (!visited.empty() && HasKeys(profiles, name))) {
      const Setting login = FindUnsupportedLogin(profiles, name);
      if (login.IsSet() && !HasKeys(profiles, name)) return RefuseLogin(login);
      return UseKeys(get("aws_access_key_id"), get("aws_secret_access_key"), get("aws_session_token").value,
                     out);
    }
    if (!visited.insert(name).second)
      return "the source_profile keys of the AWS profile \"" + name + "\" form a cycle";
    if (get("mfa_serial").IsSet()) return RefuseLogin(get("mfa_serial"));
    if (get("web_identity_token_file").IsSet()) {
      return UseWebIdentity(get("web_identity_token_file"), get("role_arn"), get("role_session_name").value,
                            out);
    }
    out->roles.insert(out->roles.begin(), {get("role_arn").value, get("role_session_name").value,
                                           get("external_id").value, get("duration_seconds").value});
    if (get("credential_source").IsSet()) return UseNamedSource(profiles, get("credential_source"), out);
    if (!get("source_profile").IsSet()) {
      return get("role_arn").origin + " needs source_profile, credential_source or web_identity_token_file";
    }
    name = get("source_profile").value;
  }
}

}  // namespace

std::string FindCredentialSource(const S3Access& access, CredentialSource* out) {
  if (!access.access_key.empty() || !access.secret_key.empty()) {
    return UseKeys({"s3_access_key", access.access_key}, {"s3_secret_key", access.secret_key}, "", out);
  }
  if (!ReadVariable("AWS_ACCESS_KEY_ID").empty() || !ReadVariable("AWS_SECRET_ACCESS_KEY").empty()) {
    return UseEnvironmentKeys(out);
  }
  Profiles profiles;
  if (std::string error = profiles.Load(); !error.empty()) return error;
  const std::string& name = profiles.selected();
  const bool is_missing = name != "default" && !profiles.Has(name);
  if (is_missing || profiles.Get(name, "source_profile").IsSet() ||
      profiles.Get(name, "credential_source").IsSet()) {
    return UseProfile(profiles, out);
  }
  const Setting token_file = profiles.Resolve("AWS_WEB_IDENTITY_TOKEN_FILE", "web_identity_token_file");
  if (token_file.IsSet()) {
    return UseWebIdentity(token_file, profiles.Resolve("AWS_ROLE_ARN", "role_arn"),
                          profiles.Resolve("AWS_ROLE_SESSION_NAME", "role_session_name").value, out);
  }
  if (HasKeys(profiles, name) || profiles.Get(name, "role_arn").IsSet() ||
      FindUnsupportedLogin(profiles, name).IsSet()) {
    return UseProfile(profiles, out);
  }
  return FindContainerUrl().IsSet() ? UseContainer(out) : UseInstance(profiles, out);
}

}  // namespace keyway::s3
