// SPDX-License-Identifier: Apache-2.0
//
// The plugin "encryption": one instance wraps the store, and another one the log.
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "directory.h"
#include "encrypted_log.h"
#include "encrypted_store.h"
#include "keyway/keys.h"
#include "keyway/wrapper.hpp"

namespace keyway::encryption {
namespace {

// `Base` is EncryptedStore or EncryptedLog.
template <typename Base>
class Instance final : public Base {
 public:
  Instance(const kw_host* host, const ConfigReader& config) : Base(host), path_(config.String("dir")) {}

  int32_t Start(kw_error* error) override {
    const kw_host* const host = this->host();
    const auto* const keys = HostService<kw_keys>(host, KW_KEYS);
    if (keys == nullptr || keys->key_count == 0 || this->service() == nullptr) {
      return FailDetail(error, KW_FAILED_PRECONDITION, KW_DETAIL_BAD_CONFIG,
                        "there is no master key. Configure this plugin in the section [encryption]");
    }
    if ((this->service()->flags & KW_INNER_HAS_DIR) == 0) return StartWithoutDirectory(error);
    const Logger log(host);
    auto directory = std::make_unique<Directory>(path_, Base::kSection, *keys, log,
                                                 [host] { return std::make_unique<Base>(host); });
    if (const int32_t code = directory->Open(this, error); code != KW_OK) return code;
    directory_ = std::move(directory);
    if (!directory_->data_key()) return KW_OK;
    const std::string_view key_id = directory_->data_key()->master_key_id;
    log.Info("encryption_active", {{"section", Base::kSection}, {"key", key_id}});
    const Gauge info(host, "keyway_encryption_key_info",
                     "Is 1 for an encrypted section, and names the master key that protects it.",
                     {{"section", Base::kSection}, {"key", key_id}});
    info.Set(1);
    return KW_OK;
  }

  void Stop() override {
    this->Close();
    directory_.reset();
  }

 private:
  // A volatile store has no data at rest. Any other plugin needs a directory, because the data key is kept there.
  int32_t StartWithoutDirectory(kw_error* error) {
    const int32_t code = this->Open(path_, std::nullopt, error);
    if (code != KW_OK || this->IsVolatile()) return code;
    return FailDetail(
        error, KW_FAILED_PRECONDITION, KW_DETAIL_BAD_CONFIG, "the plugin of [", Base::kSection,
        "] cannot be encrypted, because it does not keep its data in the directory of an option dir");
  }

  const std::string path_;
  std::unique_ptr<Directory> directory_;
};

struct Factory {
  static std::unique_ptr<Wrapper> Create(const kw_host* host, const ConfigReader& config) {
    const auto* const inner = HostService<kw_inner>(host, KW_INNER);
    if (inner != nullptr && std::string_view(inner->interface_id) == KW_LOG_STORE) {
      return std::make_unique<Instance<EncryptedLog>>(host, config);
    }
    return std::make_unique<Instance<EncryptedStore>>(host, config);
  }
  static void Check(const OptionCheck& check) { check.Each("dir", &DirectoryFault); }
};

constexpr const char* kProvides[] = {KW_KV_STORE, KW_LOG_STORE, nullptr};
constexpr const char* kNeeds[] = {KW_INNER, KW_KEYS, KW_LOG, KW_METRICS, nullptr};
constexpr kw_config_field kFields[] = {
    {"dir", "path", nullptr,
     "Directory of the wrapped store or log. The other settings are in [encryption]."},
};
constexpr kw_descriptor kDescriptor =
    DescribeWrapper<Factory>({"encryption", "0.8.0", "Apache-2.0", "stable"}, kProvides, kNeeds, kFields);

}  // namespace
}  // namespace keyway::encryption

KEYWAY_PLUGIN(encryption, keyway::encryption::kDescriptor)
