// SPDX-License-Identifier: Apache-2.0
//
// support-bundle: a tar file of what helps somebody else to find out what is wrong. It has no keys, no values and no
// secrets: what an option named like one holds is left out, and so is what a URL has before its host. The rules for
// identities are left out too, because they name people.
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdio>
#include <cstring>
#include <ctime>
#include <fstream>
#include <map>

#include "commands.h"
#include "client/http_get.h"
#include "output/output.h"
#include "cluster/quota.h"
#include "cluster/rate_limits.h"
#include "diagnose/survey.h"
#include "output/result.h"
#include "text/calendar_time.h"

namespace keyway::ctl {
namespace {

constexpr std::string_view kBundleFolderPrefix = "keyway-support-";

bool IsEarlierBundle(const std::string& path) {
  struct stat status = {};
  if (::lstat(path.c_str(), &status) != 0 || !S_ISREG(status.st_mode)) return false;
  constexpr size_t kMagicAt = 257;
  std::string head(512, '\0');
  std::ifstream(path, std::ios::binary).read(head.data(), std::ssize(head));
  return head.starts_with(kBundleFolderPrefix) && head.substr(kMagicAt).starts_with("ustar");
}

// A file in the format of ustar.
class Tar {
 public:
  explicit Tar(const std::string& folder) : folder_(folder) {}

  void Add(const std::string& name, const std::string& text) {
    std::array<char, 512> head = {};
    const auto put = [&](size_t at, const std::string& field) { field.copy(head.data() + at, field.size()); };
    const auto octal = [](uint64_t number, int width) {
      char field[24];
      std::snprintf(field, sizeof field, "%0*llo", width, static_cast<unsigned long long>(number));
      return std::string(field);
    };
    put(0, (folder_ + "/" + name).substr(0, 99));
    put(100, "0000600");
    put(108, "0000000");
    put(116, "0000000");
    put(124, octal(text.size(), 11));
    put(136, octal(static_cast<uint64_t>(std::time(nullptr)), 11));
    put(148, "        ");  // The sum is taken with blanks in its place.
    put(156, "0");
    put(257, std::string("ustar\0"
                         "00",
                         8));
    unsigned sum = 0;
    for (const char c : head) sum += static_cast<unsigned char>(c);
    put(148, octal(sum, 6) + std::string("\0 ", 2));
    bytes_.append(head.data(), head.size()).append(text);
    bytes_.resize((bytes_.size() + 511) / 512 * 512);
  }

  // Replaces an earlier bundle, and no other file. It sets errno if it fails.
  bool WriteTo(const std::string& path) const {
    if (!IsEarlierBundle(path)) return CreateFile(path);
    const std::string part = path + "." + std::to_string(::getpid()) + ".part";
    if (CreateFile(part) && ::rename(part.c_str(), path.c_str()) == 0) return true;
    const int cause = errno;
    if (cause != EEXIST) ::unlink(part.c_str());
    errno = cause;
    return false;
  }

 private:
  bool CreateFile(const std::string& path) const {
    const int fd = ::open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0) return false;
    std::FILE* const file = ::fdopen(fd, "wb");
    if (file == nullptr) return ::close(fd), false;
    const std::string end(1024, '\0');
    const bool is_written = std::fwrite(bytes_.data(), 1, bytes_.size(), file) == bytes_.size() &&
                            std::fwrite(end.data(), 1, end.size(), file) == end.size();
    return std::fclose(file) == 0 && is_written;
  }

  const std::string folder_;
  std::string bytes_;
};

bool IsSecret(std::string name) {
  for (char& c : name) c = static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
  for (const char* word : {"password", "secret", "token", "credential", "private"}) {
    if (name.find(word) != std::string::npos) return true;
  }
  return false;
}

// `name` is an option, or a setting such as "auth-oidc.name_roles".
bool NamesIdentities(std::string_view name) {
  constexpr std::string_view kOptions[] = {"group_roles", "name_roles", "name_users", "required_claims", "allowed_cns"};
  return std::ranges::count(kOptions, name.substr(name.rfind('.') + 1)) != 0;
}

// Replaces each distinct text by a number, so that the findings still show which members differ.
void HideIdentityRules(Survey* survey) {
  std::map<std::string, size_t> numbers;
  const auto hide = [&numbers](std::string* text) {
    if (text->empty() || *text == "[]") return;
    const size_t number = numbers.emplace(*text, numbers.size() + 1).first->second;
    *text = "(left out " + std::to_string(number) + ")";
  };
  for (MemberView& member : survey->members) {
    for (keywaypb::PluginInfo& plugin : member.plugins) {
      for (keywaypb::PluginOption& option : *plugin.mutable_options()) {
        if (!NamesIdentities(option.key())) continue;
        for (std::string& value : *option.mutable_values()) hide(&value);
      }
    }
  }
  for (keywaypb::Setting& setting : *survey->settings.mutable_settings()) {
    if (!NamesIdentities(setting.name())) continue;
    hide(setting.mutable_cluster_value());
    for (keywaypb::MemberSetting& member : *setting.mutable_members()) {
      for (std::string* text : {member.mutable_value(), member.mutable_file_value(), member.mutable_error()}) hide(text);
    }
  }
}

// "https://user:password@host" loses what is between "//" and "@".
std::string WithoutUser(const std::string& text) {
  const size_t begin = text.find("://"), at = text.find('@');
  if (begin == std::string::npos || at == std::string::npos || at < begin) return text;
  return text.substr(0, begin + 3) + text.substr(at + 1);
}

Json WithoutSecrets(const Json& json) {
  if (json.is_string()) return WithoutUser(json.get<std::string>());
  if (!json.is_structured()) return json;
  Json out = json;
  // An option is an object of its name and its value.
  const std::string key = json.is_object() ? json.value("key", "") : "";
  const bool is_secret = IsSecret(key) || NamesIdentities(key);
  for (auto& [name, value] : out.items()) {
    const bool is_hidden = (is_secret && name == "value") || (json.is_object() && IsSecret(name));
    value = is_hidden ? Json("(left out)") : WithoutSecrets(value);
  }
  return out;
}

// Returns the member's name, or its ID if the name could lead out of the archive's directory or is too long for tar.
std::string DirectoryNameOf(const MemberView& member) {
  constexpr size_t kNameBytesMax = 54;
  const std::string name = member.name();
  const bool is_safe = name.size() <= kNameBytesMax && !name.starts_with('.') &&
                       name.find('/') == std::string::npos && Quoted(name).size() == name.size() + 2;
  return is_safe ? name : HexId(member.member.id());
}

int RunBundle(const Context& context, const Arguments& arguments) {
  if (arguments.size() > 1)
    return Fail(kBadArguments, "support-bundle accepts at most one argument, the output file");
  const std::string folder = std::string(kBundleFolderPrefix) + FormatCalendarTime("%Y%m%d-%H%M%S", std::time(nullptr));
  const std::string path = arguments.empty() ? folder + std::string(".tar") : arguments[0];
  Survey survey;
  if (const int code = TakeSurvey(context, &survey); code != kOk) return code;
  HideIdentityRules(&survey);
  const std::vector<MemberView>& members = survey.members;
  Tar tar(folder);
  tar.Add("doctor.json", doctor::FormatFindings(doctor::Diagnose(survey).findings).dump(2) + "\n");
  Json list = Json::array();
  for (const MemberView& member : members) {
    const std::string place = DirectoryNameOf(member) + "/";
    list.push_back(ToJson(member.member));
    if (!member.answers()) {
      tar.Add(place + "error.txt", member.error + "\n");
      continue;
    }
    tar.Add(place + "status.json", ToJson(member.status).dump(2) + "\n");
    tar.Add(place + "metrics.txt", member.metrics_page);
    const Json plugins = Json::accept(member.plugins_page) ? Json::parse(member.plugins_page) : Json();
    tar.Add(place + "plugins.json", WithoutSecrets(plugins).dump(2) + "\n");
    std::string page, error;
    const int code = HttpGet(context, member.endpoint, "/readyz?verbose", &page, &error);
    tar.Add(place + "readyz.txt", code == kOk ? page : error + "\n");
  }
  if (survey.settings.has_header())
    tar.Add("settings.json", WithoutSecrets(ToJson(survey.settings)).dump(2) + "\n");
  // The rules are configuration. The children of a quota are left out, because their names come from keys.
  if (const auto limits = ReadLimitRules(context); limits.has_value()) {
    tar.Add("limits.json", ToJson(*limits).dump(2) + "\n");
    if (const auto quotas = ReadQuotaRules(context); quotas.has_value())
      tar.Add("quotas.json", ToJson(*quotas).dump(2) + "\n");
  }
  tar.Add("members.json", list.dump(2) + "\n");
  if (!tar.WriteTo(path)) return Fail(kError, "cannot create " + path + ": " + std::strerror(errno));
  RecordChange(true);
  AddToResult({{"file", path}});
  PrintLine("Wrote " + path + " with the state of " + std::to_string(members.size()) +
            " members. It contains no logs: attach each member's log for the time of the problem.");
  return kOk;
}

}  // namespace

void AddBundleCommand(Command* root, const Context* context) {
  root->Add("support-bundle [file]",
            "Save cluster diagnostics to a tar file, without keys, values or secrets",
            [=](const Arguments& words) { return RunBundle(ShareLogin(AllowLocalLogin(*context)), words); })
      ->SetOutput(Command::Output::kResult);
}

}  // namespace keyway::ctl
