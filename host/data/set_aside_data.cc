// SPDX-License-Identifier: Apache-2.0
#include "host/data/set_aside_data.h"

#include <filesystem>
#include <string>
#include <system_error>
#include <vector>

#include "keyway/key_source.hpp"
#include "layout/disk_files.h"

namespace keyway {
namespace {

// A directory that this process cannot read counts as clear text.
std::vector<std::string> ListClearSetAsideData(const std::string& data_dir) {
  std::vector<std::string> paths;
  std::error_code ignored;
  for (const std::filesystem::path& path : layout::ListEntries(data_dir, "before-cluster-")) {
    if (!IsEncryptedDirectory(path / "storage") && !std::filesystem::is_empty(path, ignored))
      paths.push_back(path);
  }
  return paths;
}

}  // namespace

void ReportSetAsideData(const Config& config, Logger* logger, MetricsRegistry* metrics) {
  if (!config.encryption || config.encryption->decrypts) return;
  for (const std::string& path : ListClearSetAsideData(config.data_dir)) {
    Log(logger, KW_LOG_WARN, "clear_text_left",
        {{"directory", path},
         {"hint",
          "[encryption] is on, but this directory holds old data in clear text. Move it to an "
          "encrypted disk, or delete it if you no longer need its keys"}});
  }
  metrics->AddCollector([data_dir = config.data_dir](MetricSink& sink) {
    for (const std::string& path : ListClearSetAsideData(data_dir)) {
      const std::string name = std::filesystem::path(path).filename();
      sink.Gauge("keyway_encryption_clear_leftover",
                 "Is 1 for each directory in an encrypted member's data directory that holds old clear text.",
                 1, {{"directory", name}});
    }
  });
}

}  // namespace keyway
