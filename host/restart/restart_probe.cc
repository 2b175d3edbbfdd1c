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
#include <format>
#include <system_error>
#include <thread>
#include <utility>

#include "absl/cleanup/cleanup.h"
#include "absl/strings/ascii.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "host/common/generated_config.h"
#include "host/common/installation.h"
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

struct CheckRun {
  std::string program;
  int spawn_error = 0;
  std::optional<int> status;  // The wait status, if the program has ended by itself.
  std::string output, errors;
};

namespace {

constexpr std::chrono::seconds kRestartCheckTimeout{60};
constexpr std::chrono::milliseconds kRestartCheckPoll{50};
constexpr size_t kRestartReasonBytesMax = 1000;

RestartSchedule::FileStamp StampFile(const std::string& path) {
  struct stat status = {};
  if (::stat(path.c_str(), &status) != 0) return {0, 0, 0, static_cast<uint64_t>(errno)};
  return {status.st_ino, static_cast<uint64_t>(status.st_size), static_cast<uint64_t>(status.st_ctim.tv_sec),
          static_cast<uint64_t>(status.st_ctim.tv_nsec)};
}

bool CanBeReread(const std::string& path) {
  std::error_code ignored;
  return !process::IsDescriptorPath(path) && std::filesystem::is_regular_file(path, ignored);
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

std::string ReadCheckOutput(int file) {
  std::string text(static_cast<size_t>(std::max<off_t>(::lseek(file, 0, SEEK_END), 0)), '\0');
  text.resize(static_cast<size_t>(std::max<ssize_t>(::pread(file, text.data(), text.size(), 0), 0)));
  return text;
}

// Runs `program` as `name`, with `message` as its standard input.
CheckRun RunCheck(const std::string& program, const std::string& name, std::string_view flag,
                  const std::string& message) {
  CheckRun run = {.program = program};
  const int input_file = protocol::WriteMessageFile(message).value_or(-1),
            error_file = process::CreateScratchFile("errors"),
            output_file = process::CreateScratchFile("options");
  const absl::Cleanup close_files = [=] {
    for (const int file : {input_file, error_file, output_file}) ::close(file);
  };
  if (input_file < 0 || error_file < 0 || output_file < 0) return run;
  const SpawnOptions spawn = {.program = program,
                              .input = input_file,
                              .output = output_file,
                              .errors = error_file,
                              .leads_process_group = true,
                              .blocked_signals = MakeEmptySignalSet()};
  pid_t child = 0;
  run.spawn_error = SpawnProcess({name, std::format("{}0", flag)}, spawn, &child);
  if (run.spawn_error == 0) run.status = WaitForCheck(child);
  run.output = ReadCheckOutput(output_file);
  run.errors = ReadCheckOutput(error_file);
  // A program of another release rejects the flag, and so tells nothing about the next start.
  if (run.errors.contains(flag.substr(1, flag.size() - 2))) run.status.reset();
  return run;
}

RestartFault MakeFault(std::string reason, bool is_master_key_lost) {
  return {std::move(reason),
          is_master_key_lost ? RestartFault::Cause::kMasterKey : RestartFault::Cause::kConfiguration};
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
      directories_(ListPluginDirectories(config, plugins.PluginOptions())),
      was_root_(::geteuid() == 0) {
  if (const auto& launcher = options.start().launcher) {
    launcher_arguments_ = launcher->arguments;
    launcher_inputs_ = launcher->files;
  }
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
  if (!launcher_arguments_ || IsDeniedAny(launcher_inputs_))
    return CheckConfig({.text = is_config_reread_ && !is_config_denied ? "" : config_text_}, options);
  const CheckRun run = RunCheck(launcher_, "keyway-etcd", protocol::kKeywaydFlag,
                                protocol::Encode(protocol::LauncherInputs{*launcher_arguments_}));
  if (run.status != 0) return JudgeCheck(run);
  const auto generated = protocol::Decode<protocol::GeneratedConfig>(run.output);
  if (!generated) return std::nullopt;
  return generated->text.empty() ? RestartFault{} : CheckConfig(*generated, options);
}

// Without a text, it checks the configuration file.
std::optional<RestartFault> RestartProbe::CheckConfig(const protocol::GeneratedConfig& generated,
                                                      std::string* options) const {
  const protocol::Request request = {.config_file = config_.file,
                                     .config_text = generated.text,
                                     .data_dir = data_dir_flag_,
                                     .work = request_};
  CheckRun run = RunCheck(program_, "keywayd", protocol::kRequestFlag, protocol::Encode(request));
  const std::vector<std::string> lines =
      absl::StrSplit(std::exchange(run.errors, ""), '\n', absl::SkipEmpty());
  const std::map base_lines(generated.base_lines.begin(), generated.base_lines.end());
  for (std::string line : lines) {
    const auto is_named = [&](const std::string& folder) { return line.contains(folder + "/"); };
    if (std::ranges::any_of(generated.certificate_folders, is_named)) continue;
    PointAtBaseFile(config_.file, base_lines, &line);
    run.errors += line + "\n";
  }
  if (run.status && !lines.empty() && run.errors.empty()) run.status = 0;
  if (run.status == 0 && StampConfiguration() != start_stamps_) *options = run.output;
  return JudgeCheck(run);
}

std::optional<RestartFault> RestartProbe::JudgeCheck(const CheckRun& run) const {
  if (run.spawn_error != 0) {
    // A sandbox may forbid new processes, and then only the key can be checked.
    const std::string key_fault = FindMasterKeyFault(config_, request_);
    if (!key_fault.empty()) return MakeFault(key_fault, IsKeyFaultLoss(config_, request_));
    const bool is_damaged =
        run.spawn_error == ENOEXEC || (::access(run.program.c_str(), F_OK) != 0 && errno == ENOENT);
    return RestartFault{is_damaged ? std::format("cannot run {}: {}", run.program,
                                                 std::generic_category().message(run.spawn_error))
                                   : ""};
  }
  if (!run.status) return std::nullopt;
  if (WIFSIGNALED(*run.status)) {
    const int number = WTERMSIG(*run.status);
    // Other signals come from outside, such as from a service manager that stops all of the member's processes.
    if (number != SIGSEGV && number != SIGBUS && number != SIGABRT && number != SIGILL) return std::nullopt;
    return RestartFault{
        std::format("{} crashes with signal {} while it loads its plugins", run.program, number)};
  }
  const int code = WEXITSTATUS(*run.status);
  if (code == kExitOk) return RestartFault{};
  if (code == kExitNoMemory) return std::nullopt;
  std::string errors = run.errors.substr(0, kRestartReasonBytesMax);
  absl::StripAsciiWhitespace(&errors);
  errors = absl::StrJoin(absl::StrSplit(errors, '\n'), "; ");
  return MakeFault(errors.empty() ? std::format("{} exits with status {}", run.program, code) : errors,
                   code == kRestartCheckKeyLostCode);
}

}  // namespace keyway
