// SPDX-License-Identifier: Apache-2.0
//
// The server beside this tool, for what the kernel alone can do to a data directory.
#pragma once

#include <sys/types.h>

#include <cstdio>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace keyway::ctl {

// keywayd with a pipe each way; what it logs goes where our own errors go.
class Keywayd {
 public:
  // Each of `variables` is NAME=VALUE, and is added to its environment.
  explicit Keywayd(std::vector<std::string> variables = {}) : variables_(std::move(variables)) {}
  ~Keywayd();
  Keywayd(const Keywayd&) = delete;
  Keywayd& operator=(const Keywayd&) = delete;

  // Returns an error text.
  std::string Start(std::vector<std::string> words);
  // The same with a configuration that is in no file.
  std::string StartWith(const std::string& config, std::vector<std::string> words);
  // The next line without its end; false at the end of all.
  bool Read(std::string* out);
  // So many bytes, whatever they are.
  bool ReadBytes(char* out, size_t count) { return ::fread_unlocked(out, 1, count, from_) == count; }
  // What it has said in lines NAME=VALUE.
  using Said = std::map<std::string, std::vector<std::string>>;
  // Takes such lines until `end` comes. Returns an error text.
  std::string ReadUntil(std::string_view end, Said* said);
  // False if it does not read any more.
  bool Write(std::string_view bytes);
  bool Flush() { return std::fflush(to_) == 0; }
  // Discards its output, and waits until it exits. Returns whether its status is 0.
  bool Succeeds();

 private:
  static constexpr int kPipeBytes = 1 << 20;
  static constexpr size_t kBufferBytes = 256 << 10;

  const std::vector<std::string> variables_;
  pid_t process_ = 0;
  std::vector<char> buffers_;  // For both streams.
  std::FILE *to_ = nullptr, *from_ = nullptr;
};

}  // namespace keyway::ctl
