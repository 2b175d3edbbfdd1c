// SPDX-License-Identifier: Apache-2.0
//
// What every command shares: the global flags, the exit codes, and how texts become numbers.
#pragma once

#include <chrono>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "doctor/format.h"

namespace keyway::ctl {

// Those of etcdctl.
enum ExitCode : int {
  kOk = 0,
  kError = 1,
  kBadConnection = 2,
  kInvalidInput = 3,
  kBadFeature = 4,
  kInterrupted = 5,
  kBadArguments = 128
};

struct Flags {
  std::vector<std::string> endpoints = {"127.0.0.1:2379"};
  std::string write_out;  // "", "simple", "table", "json", "fields" or "protobuf"
  bool is_format_inherited = false;  // `write_out` comes from the environment.
  bool hex = false;
  std::string user, password, token;
  std::string password_prompt =
      "Password: ";  // What a terminal asks if the user has no password; empty: nothing.
  std::string ca_file, certificate_file, key_file;
  bool skips_tls_verify = false;
  bool is_insecure = true;  // Without TLS, unless a scheme or a certificate says otherwise.
  int64_t request_bytes_max = 0, response_bytes_max = 0;  // 0: no limit of this side.
  // The time for a name lookup, and for a proxy's response. etcdctl allows them its --command-timeout.
  std::chrono::nanoseconds lookup_timeout = std::chrono::seconds(5);

  bool is_json() const { return write_out == "json"; }
  // Lists that only this tool has are tables for people, unless lines are asked for.
  bool wants_table(bool by_default) const { return write_out.empty() ? by_default : write_out == "table"; }
};

struct Context {
  Flags flags;
  // A node that finds no majority says so after 7 s.
  std::chrono::nanoseconds command_timeout = std::chrono::seconds(10);
  std::chrono::nanoseconds dial_timeout = std::chrono::seconds(2);
  // Until this time, a client waits for a server that is still starting. Only etcd's names set it.
  std::chrono::steady_clock::time_point waits_for_start_until = {};
  // A connection that is silent for the one is asked for a sign of life, and has the other to give it.
  std::chrono::nanoseconds keepalive_time = std::chrono::seconds(2);
  std::chrono::nanoseconds keepalive_timeout = std::chrono::seconds(6);
  bool is_migration = false;  // The requests may change a read-only copy.
  bool is_restore = false;    // Ranges may read a closed cluster.
  // A range may be wider than a closed prefix. etcd's commands on keys clear this, because scripts act on their output.
  bool accepts_closed_prefixes = true;
  bool allows_local_login = false;  // A member without a quorum may check the password by itself.
  std::string shared_token;  // From an earlier login. A client logs in itself only if a member refuses it.
};

// Returns the context for a command that only diagnoses, and must work without a quorum.
inline Context AllowLocalLogin(Context context) {
  context.allows_local_login = true;
  return context;
}

// Prints "Error: ..." on stderr and returns `code`. It keeps only the line breaks before the items of a list, which are
// indented by two spaces.
int Fail(int code, std::string_view text);

// For output that has no JSON form. Returns an exit code, after an error if the command line asks for JSON. A format from
// the environment is meant for many commands, and etcd's tools ignore the flag, so both pass.
int RefuseJson(const Flags& flags, const std::string& subject);

// Returns an error text in the words of Go's strconv, which are etcdctl's.
std::string ParseInteger(const std::string& text, int base, int64_t* out);
// An id in hexadecimal, with or without 0x. An id in decimal, as logs and alarms have them, is an error that says
// what it is in hexadecimal.
std::string ParseHexId(const std::string& text, uint64_t* out);
// Reads a lease ID in hexadecimal, signed as etcdctl prints it or unsigned, with or without 0x. Returns an error text.
std::string ParseLeaseId(const std::string& text, int64_t* out);
using doctor::HexId;
std::string PaddedHexId(uint64_t id);  // "%016x", as leases are shown.

// The parts between commas, without empty ones.
std::vector<std::string> SplitCommas(std::string_view text);

// Returns the error text of a status, which is empty if it is OK.
inline std::string MessageOf(const absl::Status& status) { return std::string(status.message()); }

}  // namespace keyway::ctl
