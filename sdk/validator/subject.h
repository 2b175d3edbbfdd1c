// SPDX-License-Identifier: Apache-2.0
//
// The plugin under test, and what a test of it stands on. Each test runs in a process of its own.
#pragma once

#include <gtest/gtest.h>
#include <sys/types.h>

#include <algorithm>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "flags.h"
#include "keyway/abi.h"
#include "plugin_options.h"

namespace keyway::validator {

// Set before a test begins.
inline Flags flags;

// The plugin of the file that provides `interface_id`, or a failure of the test. Its create() fills in the options
// that are not given: first from the command line, then by default, and paths that are required below the given "dir".
// A service of the host is answered only if the descriptor needs it.
// NULL: the first one.
const kw_descriptor& Provider(const char* maybe_interface_id);
// The same behind the checking host at level full: who breaks a rule of the ABI is told, and the process ends.
const kw_descriptor& CheckedProvider(const char* interface_id);
// Returns all options that create() of Provider() passes on if it is given `items`.
ctl::PluginOptions ListProviderOptions(const std::vector<kw_config_item>& items);
// The options of Provider(), as they stand in keyway.toml.
std::string OptionsAsToml();
// Returns the lines of keyway.toml that configure Provider(). `section` is the header for its interface. A wrapper comes with
// the plugin that it wraps.
std::string SectionAsToml(const std::string& section);
// The same for one of several nodes. The required paths that were not given lie in `directory`.
std::string SectionAsToml(const std::string& section, const std::string& directory);
// Returns the plugin that Provider() is tested around, or NULL if that is no wrapper.
const kw_descriptor* MaybeWrapped(const char* interface_id);
// A plugin that the project ships, with its defaults; NULL if it is not there.
const kw_descriptor* MaybeShipped(const std::string& name);

// Forks a process that may use plugins. The functions above load a library at their first call, and a fork would lose the
// threads that it has started, such as those of Go's runtime. The test therefore fails if this process has called one.
pid_t ForkBeforeLoading();

// Ends the test with the verdict "not checked", because its fault did not reach the plugin. Other tests can still accept
// the plugin.
[[noreturn]] void EndWithoutCheck(std::string_view reason);
// The same for a test that saw no sync. No other test shows that writes are durable, so the plugin is not accepted.
[[noreturn]] void EndWithoutDurabilityCheck();

// Of this test alone, removed after it, even if that crashes.
inline std::string work;  // Set with the flags.
inline std::string Scratch() { return work + "/scratch"; }

// Where the program was started: paths that were given to it begin there. Tests run in Scratch().
inline std::string home;

// A call that must not block and lasts so long has blocked, however busy the machine is.
inline std::string QuickCallLimitMs() {
  return std::to_string(std::clamp<int64_t>(flags.time_limit_s * 50, 1000, 5000));
}

// What is known of the test from now on, whatever happens to this process: "fail", "skip", "unchecked",
// "unchecked-durability", "note" or an injected "fault", and one line. Also in a signal handler.
void Tell(std::string_view kind, std::string_view line);
inline int told = -1;  // The file where it stands.

// What each test holds a plugin to, by the name of the test.
std::map<std::string, std::string>& Promises();

}  // namespace keyway::validator

// TEST_F with the promise that is tested: who fails reads it.
#define PROMISE(suite, name, text)                                            \
  [[maybe_unused]] static const bool suite##_##name##_is_told =               \
      ::keyway::validator::Promises().emplace(#suite "." #name, text).second; \
  TEST_F(suite, name)
