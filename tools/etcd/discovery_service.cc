// SPDX-License-Identifier: Apache-2.0
#include "discovery_service.h"

#include <openssl/evp.h>

#include <algorithm>
#include <charconv>
#include <chrono>
#include <filesystem>
#include <sstream>
#include <thread>
#include <utility>

#include "config.h"
#include "subprocess.h"
#include "toml.h"

namespace keyway::etcd_flags {
namespace {

constexpr std::chrono::milliseconds kFirstPause{100};
constexpr std::chrono::milliseconds kPollPauseMax{1000};
constexpr std::chrono::milliseconds kRetryPauseMax{8000};

struct KeyValue {
  std::string key, value;
};

// Decodes a line of `keywayctl get --hex`, which prints each byte as \xNN.
std::string DecodeHexLine(const std::string& line) {
  std::string bytes;
  for (size_t at = 0; at + 4 <= line.size(); at += 4) {
    unsigned byte = 0;
    std::from_chars(line.data() + at + 2, line.data() + at + 4, byte, 16);
    bytes += static_cast<char>(byte);
  }
  return bytes;
}

// Returns the id under which etcd would register the member, so that a restart finds its own registration.
std::string RegistrationId(std::vector<std::string> urls, const std::string& token) {
  std::sort(urls.begin(), urls.end());
  std::string input;
  for (const std::string& url : urls) input += url;
  input += token;
  unsigned char digest[EVP_MAX_MD_SIZE] = {};
  if (EVP_Digest(input.data(), input.size(), digest, nullptr, EVP_sha1(), nullptr) != 1) return "";
  uint64_t id = 0;
  for (size_t i = 0; i < sizeof id; ++i) id = id << 8 | digest[i];
  char text[16];
  return {text, std::to_chars(text, text + sizeof text, id, 16).ptr};
}

class DiscoveryClient {
 public:
  DiscoveryClient(const Settings& settings, std::function<void(const std::string&)> report)
      : report_(std::move(report)) {
    constexpr std::pair<std::string_view, std::string_view> kVariables[] = {
        {"discovery-cert", "CERT"},
        {"discovery-key", "KEY"},
        {"discovery-cacert", "CACERT"},
        {"discovery-user", "USER"},
        {"discovery-password", "PASSWORD"},
        {"discovery-insecure-transport", "INSECURE_TRANSPORT"},
        {"discovery-insecure-skip-tls-verify", "INSECURE_SKIP_TLS_VERIFY"},
        {"discovery-dial-timeout", "DIAL_TIMEOUT"},
        {"discovery-request-timeout", "COMMAND_TIMEOUT"},
        {"discovery-keepalive-time", "KEEPALIVE_TIME"},
        {"discovery-keepalive-timeout", "KEEPALIVE_TIMEOUT"}};
    // The settings travel in the environment, where other users cannot read the password.
    std::erase_if(environment_, [](const std::string& line) {
      return line.starts_with("ETCDCTL_") || line.starts_with("KEYWAYCTL_");
    });
    environment_.push_back("KEYWAYCTL_ENDPOINTS=" + Join(settings.List("discovery-endpoints"), ','));
    for (const auto& [flag, variable] : kVariables) {
      const bool is_duration = FindFlag(flag)->kind == Kind::kDuration;
      if (is_duration && settings.Number(flag) <= 0) continue;
      environment_.push_back(
          "KEYWAYCTL_" + std::string(variable) + "=" +
          (is_duration ? std::to_string(settings.Number(flag)) + "ms" : settings.Value(flag)));
    }
  }

  // These return false and set error() if retrying cannot help.
  bool Put(const std::string& key, const std::string& value) { return Run({"put", "--", key, value}); }
  bool Get(const std::string& key, bool is_prefix, std::vector<KeyValue>* out) {
    std::vector<std::string> words = {"get", "--hex", key};
    if (is_prefix)
      words.insert(words.end(), {"--prefix", "--sort-by=CREATE", "--order=ASCEND", "--limit=1000"});
    if (!Run(words)) return false;
    out->clear();
    std::istringstream lines(output_);
    for (std::string name, value; std::getline(lines, name) && std::getline(lines, value);) {
      out->push_back({DecodeHexLine(name), DecodeHexLine(value)});
    }
    return true;
  }
  const std::string& error() const { return error_; }

 private:
  bool Run(const std::vector<std::string>& words) {
    for (auto pause = kFirstPause;; pause = std::min(2 * pause, kRetryPauseMax)) {
      ProgramResult result = RunSibling("keywayctl", words, environment_);
      output_ = std::move(result.output);
      if (result.exit_code == 0) return true;
      error_ = TrimSpace(result.errors);
      // keywayctl exits with 1 for a failed request and with 2 for a failed connection or login.
      if (result.exit_code != 1 && result.exit_code != 2) return false;
      report_("the request failed and will be retried: " + error_);
      std::this_thread::sleep_for(pause);
    }
  }

  const std::function<void(const std::string&)> report_;
  std::vector<std::string> environment_ = CurrentEnvironment();
  std::string output_;
  std::string error_;
};

}  // namespace

std::string JoinByDiscoveryService(const Settings& settings, const std::string& own_entry,
                                   const std::function<void(const std::string&)>& report,
                                   std::string* members) {
  std::vector<Member> own;
  if (const std::string why = ParseMembers(own_entry, &own); !why.empty()) return "cannot register: " + why;
  const std::string token = settings.Value("discovery-token"), id = RegistrationId(own[0].urls, token);
  if (id.empty()) return "cannot derive the member id: OpenSSL does not provide SHA-1";
  const std::string root = std::filesystem::path("/_etcd/registry/" + token + "/").lexically_normal();
  const std::string size_key = root + "_config/size", own_key = root + "members/" + id;
  DiscoveryClient client(settings, report);
  std::vector<KeyValue> found;
  if (!client.Get(size_key, false, &found)) return client.error();
  int64_t size = 0;
  if (found.empty() || !ParseNumber(found[0].value, &size) || size <= 0) {
    return "the key " + size_key + " must hold the number of members, but it " +
           (found.empty() ? "does not exist" : "holds " + Quoted(found[0].value));
  }
  const auto wanted = static_cast<size_t>(size);
  size_t reported = 0;
  for (auto pause = kFirstPause;; pause = std::min(2 * pause, kPollPauseMax)) {
    if (!client.Get(root + "members/", true, &found)) return client.error();
    std::erase_if(found, [](const KeyValue& one) { return one.value.find('=') == std::string::npos; });
    found.resize(std::min(found.size(), wanted));
    const auto self =
        std::find_if(found.begin(), found.end(), [&](const KeyValue& one) { return one.key == own_key; });
    if (self == found.end() && found.size() == wanted) {
      return "the cluster is full: " + std::to_string(wanted) +
             " other members have registered under this token. Use a new token, or join with `keywayctl "
             "member add`";
    }
    if (self == found.end() || self->value != own_entry) {
      if (!client.Put(own_key, own_entry)) return client.error();
    } else if (found.size() == wanted) {
      break;
    } else if (std::exchange(reported, found.size()) != found.size()) {
      report("waiting for members: " + std::to_string(reported) + " of " + std::to_string(wanted) +
             " have registered");
    }
    std::this_thread::sleep_for(pause);
  }
  std::vector<std::string> entries;
  entries.reserve(found.size());
  for (const KeyValue& one : found) entries.push_back(one.value);
  *members = Join(entries, ',');
  std::vector<Member> all;
  if (const std::string why = ParseMembers(*members, &all); !why.empty())
    return "a registration is invalid: " + why;
  return all.size() == wanted ? ""
                              : "each member needs its own --name, but the registrations are " + *members;
}

}  // namespace keyway::etcd_flags
