// SPDX-License-Identifier: Apache-2.0
#include "host/restart/restart_probe.h"

#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <csignal>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <system_error>
#include <thread>
#include <utility>

#include "absl/cleanup/cleanup.h"
#include "absl/strings/ascii.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_replace.h"
#include "host/common/generated_config.h"
#include "host/common/installation.h"
#include "host/common/restart_check.h"
#include "host/plugins/dist_lock.h"
#include "host/start/path_options.h"
#include "host/system/exit_codes.h"
#include "host/system/last_words.h"
#include "keyway/key_source.hpp"
#include "keyway/spawn.hpp"
#include "layout/disk_files.h"
#include "layout/programs.h"
#include "process/scratch_file.h"

namespace keyway {
namespace {

constexpr std::chrono::seconds kRestartCheckTimeout{60};
constexpr std::chrono::milliseconds kRestartCheckPoll{50};
constexpr size_t kRestartReasonBytesMax = 1000;
constexpr char kStandardInputPath[] = "/proc/self/fd/0";

RestartSchedule::FileStamp StampFile(const std::string& path) {
  struct stat status = {};
  if (::stat(path.c_str(), &status) != 0) return {0, 0, 0, static_cast<uint64_t>(errno)};
  return {status.st_ino, static_cast<uint64_t>(status.st_size), static_cast<uint64_t>(status.st_ctim.tv_sec),
          static_cast<uint64_t>(status.st_ctim.tv_nsec)};
}

bool CanBeReread(const std::string& path) {
  std::error_code ignored;
  return !IsDescriptorPath(path) && std::filesystem::is_regular_file(path, ignored);
}

// The variable is removed, because the launcher's arguments may hold secrets that a key command must not inherit.
std::optional<std::vector<std::string>> TakeQuotedWords(const char* variable) {
  std::optional<std::vector<std::string>> words = ReadQuotedWords(variable);
  ::unsetenv(variable);
  return words;
}

// Returns the wait status, or nothing if the child had to be killed or its status is lost.
std::optional<int> WaitForCheck(pid_t child) {
  const auto deadline = std::chrono::steady_clock::now() + kRestartCheckTimeout;
  int status = 0;
  while (std::chrono::steady_clock::now() < deadline) {
    const pid_t ended = ::waitpid(child, &status, WNOHANG);
    if (ended != 0) return ended == child ? std::optional(status) : std::nullopt;
    std::this_thread::sleep_for(kRestartCheckPoll);  // waitpid() has no time limit.
  }
  ::kill(-child, SIGKILL);
  ::waitpid(child, &status, 0);
  return std::nullopt;
}

std::string ReadCheckOutput(int file, size_t bytes_max) {
  std::string text(bytes_max, '\0');
  text.resize(static_cast<size_t>(std::max<ssize_t>(::pread(file, text.data(), text.size(), 0), 0)));
  return text;
}

RestartFault MakeFault(std::string reason, bool is_master_key_lost) {
  return {std::move(reason),
          is_master_key_lost ? RestartFault::Cause::kMasterKey : RestartFault::Cause::kConfiguration};
}

std::optional<RestartFault> JudgeCheck(int status, const std::string& program, const std::string& errors) {
  if (WIFSIGNALED(status)) {
    const int number = WTERMSIG(status);
    // Other signals come from outside, such as from a service manager that stops all of the member's processes.
    if (number != SIGSEGV && number != SIGBUS && number != SIGABRT && number != SIGILL) return std::nullopt;
    return RestartFault{program + " crashes with signal " + std::to_string(number) +
                        " while it loads its plugins"};
  }
  const int code = WEXITSTATUS(status);
  if (code == kExitOk) return RestartFault{};
  if (code == kExitNoMemory) return std::nullopt;
  return MakeFault(errors.empty() ? program + " exits with status " + std::to_string(code) : errors,
                   code == kRestartCheckKeyLostCode);
}

}  // namespace

RestartProbe::RestartProbe(const DaemonOptions& options, const Config& config, std::string config_text,
                           const PluginSet& plugins)
    : config_(config),
      config_text_(std::move(config_text)),
      data_dir_flag_(options.data_dir),
      config_stamp_(StampFile(config.file)),
      is_config_reread_(CanBeReread(config.file) && !IsGeneratedConfig(config_text_)),
      launcher_(layout::FindProgram("keyway-etcd")),
      launcher_arguments_(TakeQuotedWords(kLauncherArgumentsVariable)),
      launcher_inputs_(TakeQuotedWords(kLauncherInputsVariable).value_or(std::vector<std::string>())),
      directories_(ListPluginDirectories(config, plugins.PluginOptions())),
      was_root_(::geteuid() == 0) {
  program_ = layout::FindRunningFile();
  const std::string lock = FindInstallationRoot() + "/" + kDistLockPath;
  installation_ = {program_, FindPluginDirectory(), lock, lock + ".d"};
  if (!std::ranges::all_of(launcher_inputs_, CanBeReread)) launcher_arguments_.reset();
  if (launcher_arguments_) launcher_inputs_.push_back(launcher_);
  request_.has_key_from_pipe = config.encryption && config.encryption->key_command.empty() &&
                               !CanBeReread(config.encryption->key_file);

  // Directories are left out. They change all the time, and that of the backups may hang.
  inputs_ = ListNamedPaths(config, plugins);
  if (config.encryption && !config.encryption->key_command.empty())
    inputs_.push_back(config.encryption->key_command[0]);
  for (const std::filesystem::path& library : layout::ListEntries(FindPluginDirectory()))
    inputs_.push_back(library);
  inputs_.insert(inputs_.end(), launcher_inputs_.begin(), launcher_inputs_.end());
  if (is_config_reread_) inputs_.push_back(config.file);
  for (const Options& section : plugins.PluginOptions()) {
    for (const char* const key : {"dir", "to"}) std::erase(inputs_, section.Text(key));
  }
  std::erase_if(inputs_, [](const std::string& path) { return !CanBeReread(path); });
  inputs_.insert(inputs_.end(), installation_.begin(), installation_.end());
  start_stamps_ = StampConfiguration();
  request_.listen_urls = ListListenUrls(config, plugins);
  request_.store_plugin = FindPluginId(config, plugins, "storage");
  request_.log_plugin = FindPluginId(config, plugins, "log");
}

std::vector<RestartSchedule::FileStamp> RestartProbe::StampConfiguration() const {
  if (is_config_reread_) return {StampFile(config_.file)};
  std::vector<RestartSchedule::FileStamp> stamps(launcher_inputs_.size());
  std::ranges::transform(launcher_inputs_, stamps.begin(), StampFile);
  return stamps;
}

void RestartProbe::RecordStart(const kw_keys& keys, bool is_store_volatile) {
  request_.key_digest = DigestCurrentKey(keys);
  request_.has_left_root = was_root_ && ::geteuid() != 0;
  if (is_store_volatile) return;
  for (const PluginDirectory& directory : directories_) {
    std::error_code ignored;
    (directory.kind == "storage" ? request_.store_dir : request_.log_dir) =
        std::filesystem::absolute(directory.path, ignored);
  }
}

std::vector<std::string> RestartProbe::ListLostDataKeys() const {
  std::vector<std::string> lost;
  if (!config_.encryption) return lost;
  for (const PluginDirectory& directory : directories_) {
    std::string key = directory.path + "/" KW_ENCRYPTED_KEY_FILE;
    const bool is_missing = ::access(key.c_str(), F_OK) != 0 && errno == ENOENT;
    if (is_missing && IsEncryptedDirectory(directory.path)) lost.push_back(std::move(key));
  }
  return lost;
}

std::vector<RestartSchedule::FileStamp> RestartProbe::StampInputs() const {
  std::vector<RestartSchedule::FileStamp> stamps(inputs_.size());
  std::ranges::transform(inputs_, stamps.begin(), StampFile);
  // The start itself may write the data keys, so only their loss counts as a change.
  stamps.push_back({ListLostDataKeys().size(), 0, 0, 0});
  return stamps;
}

bool RestartProbe::IsDeniedAny(const std::vector<std::string>& paths) const {
  return request_.has_left_root && std::ranges::any_of(paths, IsAccessDenied);
}

std::optional<RestartFault> RestartProbe::FindFault(std::string* options) const {
  if (const std::vector<std::string> lost = ListLostDataKeys(); !lost.empty())
    return RestartFault{"a data key is missing: " + absl::StrJoin(lost, " and "),
                        RestartFault::Cause::kDataKey};
  const bool is_config_denied = is_config_reread_ && IsDeniedAny({config_.file});
  // The remembered text would be a wrong guess at a file that root has edited since.
  const RestartSchedule::FileStamp stamp = StampFile(config_.file);
  if (is_config_denied && stamp[0] != 0 && stamp != config_stamp_) return RestartFault{};
  if (IsDeniedAny(installation_)) {
    const std::string reason = FindMasterKeyFault(config_, request_);
    return MakeFault(reason, !reason.empty() && IsKeyFaultLoss(config_, request_));
  }
  if (launcher_arguments_ && !IsDeniedAny(launcher_inputs_))
    return RunCheck(launcher_, {"keyway-etcd", "--print-config"}, "", options);
  const bool uses_file = is_config_reread_ && !is_config_denied;
  std::vector<std::string> words = {"keywayd", "--check-config", "--config",
                                    uses_file ? config_.file : kStandardInputPath};
  if (!data_dir_flag_.empty()) words.insert(words.end(), {"--data-dir", data_dir_flag_});
  return RunCheck(program_, words, uses_file ? "" : config_text_, options);
}

std::optional<RestartFault> RestartProbe::RunCheck(const std::string& program,
                                                   const std::vector<std::string>& words,
                                                   const std::string& input, std::string* options) const {
  const int input_file = process::CreateScratchFile("keyway.toml"),
            error_file = process::CreateScratchFile("errors"),
            output_file = process::CreateScratchFile("options");
  const absl::Cleanup close_files = [=] {
    for (const int file : {input_file, error_file, output_file}) ::close(file);
  };
  if (input_file < 0 || error_file < 0 || output_file < 0 || !layout::WriteAll(input_file, input))
    return std::nullopt;
  SpawnOptions spawn = {.program = program,
                        .variables = {request_.FormatVariable()},
                        .input = input_file,
                        .output = output_file,
                        .errors = error_file,
                        .leads_process_group = true,
                        .blocked_signals = MakeEmptySignalSet()};
  if (launcher_arguments_)
    spawn.variables.push_back(std::string(kLauncherArgumentsVariable) + "=" +
                              JoinQuotedWords(*launcher_arguments_));
  pid_t child = 0;
  if (const int code = SpawnProcess(words, spawn, &child); code != 0) {
    // A sandbox may forbid new processes, and then only the key can be checked.
    const std::string key_fault = FindMasterKeyFault(config_, request_);
    if (!key_fault.empty()) return MakeFault(key_fault, IsKeyFaultLoss(config_, request_));
    const bool is_damaged = code == ENOEXEC || (::access(program.c_str(), F_OK) != 0 && errno == ENOENT);
    return RestartFault{is_damaged ? "cannot run " + program + ": " + std::generic_category().message(code)
                                   : ""};
  }
  const std::optional<int> status = WaitForCheck(child);
  if (!status) return std::nullopt;
  if (*status == 0 && StampConfiguration() != start_stamps_)
    *options = ReadCheckOutput(output_file,
                               static_cast<size_t>(std::max<off_t>(::lseek(output_file, 0, SEEK_END), 0)));
  std::string errors = ReadCheckOutput(error_file, kRestartReasonBytesMax);
  absl::StripAsciiWhitespace(&errors);
  return JudgeCheck(*status, program,
                    absl::StrReplaceAll(errors, {{kStandardInputPath, config_.file}, {"\n", "; "}}));
}

}  // namespace keyway
