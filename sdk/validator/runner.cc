// SPDX-License-Identifier: Apache-2.0
#include "runner.h"

#include <fcntl.h>
#include <fnmatch.h>
#include <gtest/gtest.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <nlohmann/json.hpp>

#include "host.h"
#include "keyway/kv_store.h"
#include "keyway/log_store.h"
#include "keyway/manifest.h"
#include "keyway/transport.h"
#include "keyway/admission.h"
#include "scratch.h"
#include "signal_masks.h"
#include "subject.h"

namespace keyway::validator {
namespace {

namespace fs = std::filesystem;

// Suites of other names are for every plugin.
constexpr std::pair<std::string_view, std::string_view> kSuites[] = {
    {"KvStore", KW_KV_STORE},    {"LogStore", KW_LOG_STORE},
    {"Transport", KW_TRANSPORT}, {"Authenticator", KW_AUTHENTICATOR},
    {"Observer", KW_OBSERVER},   {"RequestObserver", KW_REQUEST_OBSERVER},
    {"Admission", KW_ADMISSION}};

bool IsFor(const std::string& test, const Manifest& manifest) {
  for (const auto& [suite, interface_id] : kSuites) {
    if (test.starts_with(suite))
      return std::count(manifest.provides.begin(), manifest.provides.end(), interface_id) != 0;
  }
  return true;
}

std::string Text(std::string_view manifest, std::string_view key) {
  manifest = manifest.substr(
      std::min(manifest.size(), (";" + std::string(manifest)).find(";" + std::string(key) + "=")));
  const std::string_view field = manifest.substr(0, manifest.find(';'));
  return std::string(field.substr(std::min(field.size(), key.size() + 1)));
}

// "Expected equality of these values: / A / Which is: X / B / words" as "A is X, not B: words".
std::string OneLine(const std::string& message) {
  std::vector<std::string> lines;
  for (size_t at = 0; at < message.size();) {
    const size_t end = std::min(message.find('\n', at), message.size());
    const size_t begin = std::min(message.find_first_not_of(' ', at), end);
    if (begin < end) lines.push_back(message.substr(begin, end - begin));
    at = end + 1;
  }
  const auto value = [&](size_t* at) {
    std::string text = lines[(*at)++];
    if (*at < lines.size() && lines[*at].starts_with("Which is: "))
      text += " is " + lines[(*at)++].substr(10);
    return text;
  };
  std::string text;
  size_t at = 0;
  if (lines.size() > 2 && lines[0].starts_with("Expected equality")) {
    at = 1;
    text = value(&at) + ", not ";
    const std::string expected = value(&at);
    text += expected.substr(expected.find(" is ") == std::string::npos ? 0 : expected.find(" is ") + 4);
  } else if (!lines.empty() && lines[0] == "Failed") {
    at = 1;
  }
  for (; at < lines.size(); ++at) text += (text.empty() ? "" : "; ") + lines[at];
  return text.substr(0, 1500);
}

class Teller : public ::testing::EmptyTestEventListener {
  void OnTestPartResult(const ::testing::TestPartResult& result) override {
    if (result.passed()) return;
    Tell(result.skipped() ? "skip" : "fail", OneLine(result.message()));
  }
};

pid_t Start(const std::string& name, const Flags& flags, const std::string& folder) {
  std::vector<std::string> words = {"keyway-plugin-test", flags.file, "--run", name, "--work", folder};
  for (const std::string& option : flags.options) words.insert(words.end(), {"--option", option});
  words.insert(words.end(), {"--plugins", flags.plugins, "--seed", std::to_string(flags.seed), "--time-limit",
                             std::to_string(flags.time_limit_s)});
  if (!flags.inner.empty()) words.insert(words.end(), {"--inner", flags.inner});
  for (const std::string& option : flags.inner_options) words.insert(words.end(), {"--inner-option", option});
  if (!flags.token.empty()) words.insert(words.end(), {"--token", flags.token});
  if (!flags.login.empty()) words.push_back("--login=" + flags.login);
  std::vector<char*> arguments;
  for (std::string& word : words) arguments.push_back(word.data());
  arguments.push_back(nullptr);
  // After unshare(), /proc/self/exe refers to a mount of the old namespace. A test that was started through it would,
  // in a chroot, see its own path as it is outside, and find no keywayd there.
  const fs::path program = fs::read_symlink("/proc/self/exe");
  const pid_t child = ::fork();
  if (child != 0) return child;
  ::setpgid(0, 0);  // It is ended with all that it has started.
  ::prctl(PR_SET_PDEATHSIG, SIGKILL);
  // What a test mounts goes with it, however it ends.
  if (::unshare(CLONE_NEWNS) == 0) ::mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr);
  const rlimit none = {0, 0};
  ::setrlimit(RLIMIT_CORE, &none);
  const int said = ::open((folder + "/said").c_str(), O_WRONLY | O_CREAT | O_APPEND, 0600);
  ::dup2(said, 1);
  ::dup2(said, 2);
  ::execv(program.c_str(), arguments.data());
  ::_exit(127);
}

// False if it took longer. It is gone in any case.
bool WaitFor(pid_t child, int64_t limit_s, int* status) {
  const int process = static_cast<int>(::syscall(SYS_pidfd_open, child, 0));
  pollfd polled = {process, POLLIN, 0};
  const bool is_in_time = ::poll(&polled, 1, static_cast<int>(limit_s * 1000)) == 1;
  ::close(process);
  ::kill(-child, SIGKILL);
  ::waitpid(child, status, 0);
  return is_in_time;
}

std::vector<std::string> Lines(const std::string& file) {
  std::ifstream in(file);
  std::vector<std::string> lines;
  for (std::string line; std::getline(in, line);) {
    if (!line.empty()) lines.push_back(line);
  }
  return lines;
}

void Judge(const std::string& folder, bool is_in_time, int status, int64_t limit_s, Outcome* out) {
  std::string skipped, unchecked, notes, fault;
  bool lacks_durability_check = false;
  for (const std::string& line : Lines(folder + "/told")) {
    if (line.starts_with("skip ")) skipped = line.substr(5);
    if (line.starts_with("unchecked")) unchecked = line.substr(line.find(' ') + 1);
    if (line.starts_with("unchecked-durability ")) lacks_durability_check = true;
    if (line.starts_with("note ")) notes += (notes.empty() ? "" : "; ") + line.substr(5);
    if (line.starts_with("fault ")) fault = "; last injected fault: " + line.substr(6);
    if (!line.starts_with("fail ")) continue;
    out->verdict = "failed";
    out->reason = line.substr(5) + fault;
    return;
  }
  const std::vector<std::string> said = Lines(folder + "/said");
  std::string last_words = fault;
  for (size_t i = said.size() - std::min<size_t>(said.size(), 2); i < said.size(); ++i)
    last_words += "; " + said[i];
  if (!is_in_time) {
    out->verdict = "timed out";
    out->reason =
        "the test did not finish within " + std::to_string(limit_s) + " s (--time-limit)" + last_words;
  } else if (status != 0) {
    out->verdict = "crashed";
    out->reason = (WIFSIGNALED(status) ? std::string(::strsignal(WTERMSIG(status)))
                                       : "exit code " + std::to_string(WEXITSTATUS(status))) +
                  last_words;
  } else if (!unchecked.empty()) {
    out->verdict = kNotChecked;
    out->reason = unchecked;
    out->rejects_plugin = lacks_durability_check;
  } else {
    out->rejects_plugin = false;
    out->verdict = skipped.empty() ? "passed" : "skipped";
    out->reason = skipped.empty() ? notes : skipped;
  }
}

}  // namespace

std::string ReadManifest(const std::string& file, Manifest* out) {
  struct Reading {
    std::ifstream file;
    std::string text;
  } reading{std::ifstream(file, std::ios::binary), ""};
  if (!reading.file) return "\"" + file + "\" cannot be read: " + std::strerror(errno);
  const kw_manifest_reader reader = {&reading,
                                     [](void* self, uint64_t offset, void* to, size_t bytes) -> int {
                                       std::ifstream& in = static_cast<Reading*>(self)->file;
                                       in.clear();
                                       in.seekg(static_cast<std::streamoff>(offset));
                                       return in.read(static_cast<char*>(to), std::streamsize(bytes)) ? 1 : 0;
                                     },
                                     [](void* self, const char* text) {
                                       std::string& first = static_cast<Reading*>(self)->text;
                                       if (first.empty()) first = text;
                                     }};
  if (const char* const fault = kw_read_manifests(&reader)) return "\"" + file + "\": " + fault;
  if (reading.text.empty()) return "\"" + file + "\" has no manifest: see KW_PLUGIN_MANIFEST in keyway/abi.h";
  out->id = Text(reading.text, "id");
  out->version = Text(reading.text, "version");
  const std::string provides = Text(reading.text, "provides") + ",";
  for (size_t at = 0; at < provides.size(); at = provides.find(',', at) + 1) {
    out->provides.push_back(provides.substr(at, provides.find(',', at) - at));
  }
  return "";
}

std::vector<std::string> TestsFor(const Manifest& manifest, const Flags& flags) {
  std::vector<std::string> names;
  const ::testing::UnitTest& all = *::testing::UnitTest::GetInstance();
  for (int i = 0; i < all.total_test_suite_count(); ++i) {
    const ::testing::TestSuite& suite = *all.GetTestSuite(i);
    for (int j = 0; j < suite.total_test_count(); ++j) {
      const std::string name = std::string(suite.name()) + "." + suite.GetTestInfo(j)->name();
      const auto matches = [&](const std::string& pattern) { return ::fnmatch(pattern.c_str(), name.c_str(), 0) == 0; };
      const bool is_wanted =
          (flags.only.empty() || std::ranges::any_of(flags.only, matches)) && std::ranges::none_of(flags.skip, matches);
      if (name.starts_with("Cluster.") && !flags.cluster) continue;
      if (is_wanted && IsFor(name, manifest)) names.push_back(name);
    }
  }
  return names;
}

Outcome RunTest(const std::string& name, const Flags& flags) {
  Outcome outcome = {name};
  std::string folder = ScratchTemplate("keyway-test-");
  if (::mkdtemp(folder.data()) == nullptr) {
    outcome.verdict = "failed";
    outcome.reason =
        "cannot create " + folder + ": " + std::strerror(errno) + ": set TMPDIR to a writable directory";
    return outcome;
  }
  fs::create_directory(folder + "/scratch");
  const uint64_t begin_ns = Alarms::Now();
  int status = 0;
  const bool is_long = name.starts_with("KvStorePowerCut.") || name.starts_with("Cluster.");
  const int64_t limit_s = flags.time_limit_s * (is_long ? 3 : 1);
  const bool is_in_time = WaitFor(Start(name, flags, folder), limit_s, &status);
  outcome.seconds = static_cast<double>(Alarms::Now() - begin_ns) / 1e9;
  Judge(folder, is_in_time, status, limit_s, &outcome);
  std::error_code ignored;
  fs::remove_all(folder, ignored);
  return outcome;
}

int RunHere(const std::string& name) {
  told = ::open((work + "/told").c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
  played_thread = KW_THREAD_CONTROL;
  home = fs::current_path();
  if (::chdir(Scratch().c_str()) != 0) return 1;
  std::string program = "keyway-plugin-test";
  char* words[] = {program.data(), nullptr};
  int count = 1;
  ::testing::InitGoogleTest(&count, words);
  GTEST_FLAG_SET(filter, name);
  ::testing::UnitTest::GetInstance()->listeners().Append(new Teller);
  WatchSignalMasks(flags.file);
  const int code = RUN_ALL_TESTS();  // What failed was told.
  if (!HasBlockedFatalSignals()) return code;
  Tell("fail",
       "the plugin or one of its libraries blocks SIGSEGV, SIGBUS, SIGILL, SIGFPE or SIGTRAP, so a member could not report "
       "its crash. Remove these signals from the mask with sigdelset()");
  return 1;
}

std::string OutcomeText(const Outcome& outcome) {
  std::string head = outcome.verdict + " ";
  head.resize(std::max<size_t>(head.size(), 10), ' ');
  head += outcome.name;
  char line[200];
  std::snprintf(line, sizeof line, "%-70s %6.1f s\n", head.c_str(), outcome.seconds);
  if (outcome.reason.empty()) return line;
  const std::string promise =
      outcome.verdict == "skipped" || outcome.verdict == "passed"
          ? ""
          : "          contract: " + Promises()[outcome.name] + "\n";
  return line + promise + "          " + outcome.reason + "\n";
}

std::string Json(const Manifest& manifest, const Flags& flags, const std::vector<Outcome>& outcomes) {
  nlohmann::json tests = nlohmann::json::array();
  for (const Outcome& outcome : outcomes) {
    tests.push_back({{"name", outcome.name},
                     {"verdict", outcome.verdict},
                     {"reason", outcome.reason},
                     {"promise", Promises()[outcome.name]},
                     {"seconds", outcome.seconds}});
  }
  const nlohmann::json all = {{"file", flags.file},
                              {"id", manifest.id},
                              {"version", manifest.version},
                              {"seed", flags.seed},
                              {"tests", tests}};
  return all.dump(2, ' ', false, nlohmann::json::error_handler_t::replace) + "\n";
}

std::string JUnit(const Manifest& manifest, const std::vector<Outcome>& outcomes) {
  const auto escaped = [](const std::string& text) {
    std::string out;
    for (const char c : text) {
      const bool is_plain = c >= ' ' && std::strchr("<>&\"", c) == nullptr;
      out += is_plain ? std::string(1, c) : "&#" + std::to_string(std::max(c & 255, int{' '})) + ";";
    }
    return out;
  };
  std::string cases;
  size_t failures = 0, skipped = 0;
  for (const Outcome& outcome : outcomes) {
    const size_t dot = outcome.name.find('.');
    cases += "  <testcase classname=\"" + escaped(manifest.id) + "." + outcome.name.substr(0, dot) +
             "\" name=\"" + outcome.name.substr(dot + 1) + "\" time=\"" + std::to_string(outcome.seconds) +
             "\"";
    const bool is_passed = outcome.verdict == "passed", is_skipped = !is_passed && !outcome.rejects_plugin;
    skipped += is_skipped;
    failures += !is_skipped && !is_passed;
    const std::string prefix = outcome.verdict == kNotChecked ? outcome.verdict + ": " : "";
    const std::string reason = "message=\"" + escaped(prefix + outcome.reason) + "\"/></testcase>\n";
    cases += is_passed    ? "/>\n"
             : is_skipped ? "><skipped " + reason
                          : "><failure type=\"" + outcome.verdict + "\" " + reason;
  }
  return "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuite name=\"" + escaped(manifest.id) +
         "\" tests=\"" + std::to_string(outcomes.size()) + "\" failures=\"" + std::to_string(failures) +
         "\" skipped=\"" + std::to_string(skipped) + "\">\n" + cases + "</testsuite>\n";
}

}  // namespace keyway::validator
