// SPDX-License-Identifier: Apache-2.0
#include "offline/keywayd.h"

#include <fcntl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <cstring>
#include <utility>

#include "keyway/spawn.hpp"
#include "layout/programs.h"
#include "process/scratch_file.h"

namespace keyway::ctl {

Keywayd::~Keywayd() {
  if (to_ != nullptr) std::fclose(to_);
  if (from_ != nullptr) std::fclose(from_);
  if (process_ > 0) ::waitpid(process_, nullptr, 0);
}

std::string Keywayd::Start(std::vector<std::string> words) {
  const std::string program = layout::FindProgram("keywayd");
  words.insert(words.begin(), "keywayd");
  int down[2], up[2];
  if (::pipe2(down, O_CLOEXEC) != 0 || ::pipe2(up, O_CLOEXEC) != 0) return std::strerror(errno);
  const SpawnOptions options = {.program = program,
                                .variables = variables_,
                                .input = down[0],
                                .output = up[1],
                                .blocked_signals = MakeEmptySignalSet()};
  const int error = SpawnProcess(words, options, &process_);
  ::close(down[0]);
  ::close(up[1]);
  to_ = ::fdopen(down[1], "w");
  from_ = ::fdopen(up[0], "r");
  // A restore and an export move gigabytes. If the system refuses a larger pipe, they are only slower.
  for (const int pipe : {down[1], up[0]}) ::fcntl(pipe, F_SETPIPE_SZ, kPipeBytes);
  buffers_.resize(2 * kBufferBytes);
  std::setvbuf(to_, buffers_.data(), _IOFBF, kBufferBytes);
  std::setvbuf(from_, buffers_.data() + kBufferBytes, _IOFBF, kBufferBytes);
  return error != 0 ? program + ": " + std::strerror(error) : "";
}

std::string Keywayd::StartWith(const std::string& config, std::vector<std::string> words) {
  const int file = process::CreateScratchFile("keyway.toml");
  if (file < 0 || ::write(file, config.data(), config.size()) != static_cast<ssize_t>(config.size())) {
    return std::string("cannot write a temporary configuration: ") + std::strerror(errno);
  }
  ::fcntl(file, F_SETFD, 0);  // The child inherits it.
  words.insert(words.end(), {"--config", process::FormatDescriptorPath(file)});
  std::string error = Start(std::move(words));
  ::close(file);
  return error;
}

bool Keywayd::Read(std::string* out) {
  char* line = nullptr;
  size_t size = 0;
  const bool is_read = ::getline(&line, &size, from_) > 0;
  if (is_read) *out = line;
  std::free(line);
  out->resize(std::min(out->size(), out->find('\n')));
  return is_read;
}

bool Keywayd::Succeeds() {
  for (std::string ignored; Read(&ignored);) {
  }
  int status = 0;
  return ::waitpid(std::exchange(process_, 0), &status, 0) > 0 && status == 0;
}

bool Keywayd::Write(std::string_view bytes) {
  return ::fwrite_unlocked(bytes.data(), 1, bytes.size(), to_) == bytes.size();
}

std::string Keywayd::ReadUntil(std::string_view end, Said* said) {
  for (std::string line; Read(&line);) {
    const std::string name = line.substr(0, line.find('='));
    const std::string value = line.substr(std::min(name.size() + 1, line.size()));
    if (name == end || name == "error") return value;
    (*said)[name].push_back(value);
  }
  return "keywayd exited without a result. Correct any error above, and run the command again";
}

}  // namespace keyway::ctl
