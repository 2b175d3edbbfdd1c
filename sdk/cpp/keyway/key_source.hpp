// SPDX-License-Identifier: Apache-2.0
//
// The host's side of keyway.keys/1: master keys from a file or from a command. Plugins use the service instead.
//
// The text has one key of 32 bytes on each line, in base64 or in hexadecimal. Empty lines and lines that start with '#' are
// ignored. Each function returns an error text, which never contains a part of a key.
#pragma once

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <chrono>
#include <cstring>
#include <string>
#include <string_view>
#include <vector>

#include "keyway/base64.hpp"
#include "keyway/core_dumps.hpp"
#include "keyway/keys.h"
#include "keyway/spawn.hpp"
#include "keyway/text_file.hpp"

namespace keyway {

// Returns whether `dir` holds an encrypted store or log.
inline bool IsEncryptedDirectory(const std::string& dir) {
  return ::access((dir + "/" KW_ENCRYPTED_KEY_FILE).c_str(), F_OK) == 0 ||
         ::access((dir + "/" KW_ENCRYPTED_DATA_DIR).c_str(), F_OK) == 0;
}

// Load the keys on one thread. Afterwards any thread may read them. Loading disables the core dumps of this process and
// its later children.
class KeySource {
 public:
  KeySource() = default;
  KeySource(const KeySource&) = delete;
  KeySource& operator=(const KeySource&) = delete;

  // Call this before the keys are loaded.
  void set_allows_core_dumps(bool allows) { allows_core_dumps_ = allows; }

  // `path` may also be a pipe.
  std::string ReadFile(const std::string& path) {
    ProtectMemory();
    const int file = ::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (file < 0) {
      const int number = errno;
      return "cannot read the master key file " + path + " as user " + std::to_string(::geteuid()) + ": " +
             std::strerror(number);
    }
    std::string text;
    std::string error = ReadToEnd(file, /*maybe_writer=*/0, Steady::now() + std::chrono::minutes(1), &text);
    ::close(file);
    if (error.empty()) error = Parse(text);
    return error.empty() ? "" : "the master key file " + path + " " + error;
  }

  // Runs `words` without a shell, and reads its standard output. Its standard error is that of this process.
  // Each NAME=VALUE of `variables` replaces an inherited variable.
  std::string RunCommand(const std::vector<std::string>& words, std::chrono::milliseconds timeout,
                         const std::vector<std::string>& variables = {}) {
    ProtectMemory();
    const std::string name = "the master key command " + words.at(0);
    const Steady::time_point deadline = Steady::now() + timeout;
    int ends[2];
    if (::pipe2(ends, O_CLOEXEC) != 0) return name + " cannot be started: " + std::strerror(errno);
    pid_t child = 0;
    const int number = Spawn(words, variables, ends[1], &child);
    ::close(ends[1]);
    std::string text;
    std::string error = number != 0 ? std::string("cannot be started: ") + std::strerror(number)
                                    : ReadToEnd(ends[0], child, deadline, &text);
    ::close(ends[0]);
    if (number == 0) {
      const std::string failure = WaitForExit(child, error.empty() ? deadline : Steady::now());
      if (error.empty()) error = failure;
    }
    if (!error.empty()) return name + " " + error;
    error = Parse(text);
    return error.empty() ? "" : "the output of " + name + " " + error;
  }

  // The result continues a sentence whose subject is the origin of the text.
  std::string Parse(std::string_view text) {
    ProtectMemory();
    const bool may_be_binary = text.size() == KW_KEY_BYTES;
    std::string clean(text);
    if (const std::string error = NormalizeText(&clean); !error.empty()) return "is not readable: " + error;
    text = clean;
    std::vector<std::string> keys;
    for (size_t number = 1; !text.empty(); ++number) {
      std::string_view line = text.substr(0, text.find('\n'));
      text.remove_prefix(std::min(line.size() + 1, text.size()));
      line.remove_prefix(std::min(line.find_first_not_of(" \t\r"), line.size()));
      line = line.substr(0, line.find_last_not_of(" \t\r") + 1);
      if (line.empty() || line[0] == '#') continue;
      keys.push_back(DecodeKey(line));
      if (keys.back().size() != KW_KEY_BYTES) {
        return "has no valid key in line " + std::to_string(number) +
               ": expected 32 bytes in base64 or hexadecimal, as `openssl rand -base64 32` prints them" +
               (may_be_binary ? ". Convert a binary key with `base64`" : "");
      }
    }
    if (keys.empty()) {
      return "contains no key. Restore the key of the existing data. If nothing is encrypted yet, create one "
             "with "
             "`openssl rand -base64 32`";
    }
    keys_ = std::move(keys);
    slices_.clear();
    for (const std::string& key : keys_) {
      slices_.push_back({reinterpret_cast<const uint8_t*>(key.data()), key.size()});
    }
    table_.keys = slices_.data();
    table_.key_count = slices_.size();
    return "";
  }

  bool empty() const { return keys_.empty(); }
  void set_flags(uint32_t flags) { table_.flags = flags; }
  // The address does not change when the keys are loaded.
  const kw_keys* table() const { return &table_; }

 private:
  using Steady = std::chrono::steady_clock;
  static constexpr size_t kTextBytesMax = 64 << 10;
  static constexpr char kTimedOut[] = "did not deliver the keys in time";

  void ProtectMemory() const {
    if (!allows_core_dumps_) DisableCoreDumps();
  }

  static std::string DecodeKey(std::string_view line) {
    if (line.size() != size_t{2} * KW_KEY_BYTES) {
      if (line.ends_with('=')) line.remove_suffix(1);
      return DecodeUnpaddedBase64(line, kBase64Standard).value_or("");
    }
    std::string key;
    for (size_t at = 0; at < line.size(); at += 2) {
      const char* const digits = &line[at];
      uint8_t byte = 0;
      if (std::from_chars(digits, digits + 2, byte, 16).ptr != digits + 2) return "";
      key.push_back(static_cast<char>(byte));
    }
    return key;
  }

  // The child stays waitable.
  static bool HasExited(pid_t child) {
    siginfo_t info = {};
    return ::waitid(P_PID, static_cast<id_t>(child), &info, WEXITED | WNOHANG | WNOWAIT) == 0 &&
           info.si_pid != 0;
  }

  // The text also ends with the process `maybe_writer`, because an agent that it has started may keep the pipe open.
  static std::string ReadToEnd(int file, pid_t maybe_writer, Steady::time_point deadline, std::string* text) {
    constexpr int kPollMs = 20;
    while (text->size() <= kTextBytesMax) {
      if (Steady::now() >= deadline) return kTimedOut;
      const bool has_exited = maybe_writer != 0 && HasExited(maybe_writer);
      pollfd polled = {file, POLLIN, 0};
      const int ready = ::poll(&polled, 1, has_exited ? 0 : kPollMs);
      if (ready == 0 && has_exited) return "";
      if (ready == 0) continue;
      char bytes[4096];
      const ssize_t count = ready < 0 ? -1 : ::read(file, bytes, sizeof bytes);
      if (count == 0) return "";
      if (count > 0) {
        text->append(bytes, static_cast<size_t>(count));
      } else if (errno != EINTR && errno != EAGAIN) {
        return std::string("cannot be read: ") + std::strerror(errno);
      }
    }
    return "has more than 64 KiB of text";
  }

  // The child gets default signal handling, and its own process group so that a timeout also ends its children.
  static int Spawn(const std::vector<std::string>& words, const std::vector<std::string>& variables,
                   int output, pid_t* child) {
    SpawnOptions options;
    options.variables = variables;
    options.input = SpawnOptions::kNullDevice;
    options.output = output;
    options.leads_process_group = true;
    options.blocked_signals = MakeEmptySignalSet();
    sigfillset(&options.default_signals.emplace());
    return SpawnProcess(words, options, child);
  }

  static std::string WaitForExit(pid_t child, Steady::time_point deadline) {
    int status = 0;
    while (::waitpid(child, &status, WNOHANG) == 0) {
      if (Steady::now() >= deadline) {
        ::kill(-child, SIGKILL);
        ::waitpid(child, &status, 0);
        return kTimedOut;
      }
      ::poll(nullptr, 0, 1);
    }
    if (WIFSIGNALED(status)) return "was ended by signal " + std::to_string(WTERMSIG(status));
    return status == 0 ? "" : "exited with status " + std::to_string(WEXITSTATUS(status));
  }

  bool allows_core_dumps_ = false;
  std::vector<std::string> keys_;
  std::vector<kw_slice> slices_;
  kw_keys table_ = {sizeof(kw_keys), 0, nullptr, 0};
};

}  // namespace keyway
