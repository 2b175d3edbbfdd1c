// SPDX-License-Identifier: Apache-2.0
#include "host/plugins/fault_record.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <atomic>
#include <ctime>
#include <vector>

#include "absl/strings/str_split.h"
#include "kernel/base/log.h"
#include "supervision/faults.h"

namespace keyway {
namespace {

constexpr char kFaultRecordMagic[] = "KWFAULT1";
std::atomic<const std::string*> fault_record_path{nullptr};

}  // namespace

void OpenFaultRecord(const std::string& data_dir, MetricsRegistry* metrics) {
  const auto* const path = new std::string(data_dir + "/plugin-fault");
  const int fd = open(path->c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOFOLLOW);
  std::string text(1024, '\0');
  struct stat info = {};
  const ssize_t read_bytes = fd >= 0 && fstat(fd, &info) == 0 ? read(fd, text.data(), text.size()) : 0;
  text.resize(read_bytes > 0 ? static_cast<size_t>(read_bytes) : 0);
  if (fd >= 0) {
    close(fd);
    unlink(path->c_str());
  }
  fault_record_path.store(path);
  const std::vector<std::string> lines = absl::StrSplit(text, '\n');
  if (lines.size() != 6 || lines[0] != kFaultRecordMagic) return;
  const MetricLabels labels = {
      {"plugin", lines[1]}, {"version", lines[2]}, {"function", lines[3]}, {"rule", lines[4]}};
  metrics->AddCollector([labels, time = info.st_mtime](MetricSink& sink) {
    sink.Gauge("keyway_plugin_fault_age_seconds", "Time since a plugin's fault ended the previous run.",
               std::difftime(std::time(nullptr), time), labels);
  });
}

void SaveFaultRecord(const supervision::PluginLabel* plugin, const char* function, const char* rule) {
  const std::string* const path = fault_record_path.load();
  if (path == nullptr) return;
  supervision::Line text;
  for (const char* line : {+kFaultRecordMagic, plugin->id, plugin->version, function, rule})
    text << line << "\n";
  const int fd = open(path->c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0600);
  if (fd < 0) return;
  WriteWithin(fd, text.text(), 100);
  close(fd);
}

}  // namespace keyway
