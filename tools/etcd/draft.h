// SPDX-License-Identifier: Apache-2.0
//
// A plan while it is made: the settings that it comes from, and its keyway.toml.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "config.h"
#include "toml.h"

namespace keyway::etcd_flags {

struct Draft {
  Settings& settings;
  Plan& plan;
  Toml toml;
  Failure failure = {};
  std::string name = {};  // Of this member.
  // Where the node listens and is reached, for who needs certificates for it.
  std::vector<std::string> client_urls = {}, own_peer_urls = {};

  // "--name" or what else set the flag; empty: nothing did.
  std::string Source(std::string_view flag) const {
    const auto found = settings.given.find(flag);
    return found == settings.given.end() ? "" : found->second.source;
  }
  void Warn(std::string_view flag, const std::string& why) {
    settings.warnings.push_back(Source(flag) + ": " + why);
  }
  // The first fault is told.
  void Fail(std::string text) {
    if (failure.exit_code == 0) failure = {1, std::move(text)};
  }
  void Reject(std::string_view flag, const std::string& why) {
    Fail("invalid value " + Quoted(settings.Value(flag)) + " for " + Source(flag) + ": " + why);
  }
  // The option is the flag's value; an empty text is left out.
  void SetText(std::string_view section, std::string_view key, std::string_view flag) {
    const std::string value = settings.Value(flag);
    if (!value.empty()) toml.Set(section, key, Quoted(value), Source(flag));
  }
  // Returns the plugin of [storage] or [transport].
  std::string PluginOf(std::string_view section) const {
    const base_config::Section* const base = toml.FindBase(section);
    return (base != nullptr ? *base : base_config::Section{std::string(section), false, false, "", {}}).GetPlugin();
  }
  // Whether the transport has the options that transport-tcp and transport-grpc share.
  bool HasShippedTransport() const {
    return PluginOf("transport") == "transport-tcp" || PluginOf("transport") == "transport-grpc";
  }
  void SetList(std::string_view section, std::string_view key, std::string_view flag) {
    toml.Set(section, key, Quoted(settings.List(flag)), Source(flag));
  }
};

// Removes the base's values of the options that a given flag decides. It is the first step; in base_file.cc.
void UnsetOverriddenOptions(Draft* draft);
// Removes the default sections that do not suit the base, and reports overridden options. It is the last step.
void FitToBase(Draft* draft, const base_config::BaseConfig& base);
// Sets [cluster] and the peer listeners; in members.cc.
void TakeMembers(Draft* draft, const Outside& outside);
// [[auth]] auth-mtls, from the flags about certificates; in tls.cc.
void TakeTls(Draft* draft);

}  // namespace keyway::etcd_flags
