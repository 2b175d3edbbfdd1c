// SPDX-License-Identifier: Apache-2.0
//
// admission-json refuses puts under a prefix unless their value is valid JSON.
#include "keyway/plugin.hpp"

#include <memory>
#include <nlohmann/json.hpp>
#include <string>
#include <string_view>

#include "keyway/admission.hpp"
#include "keyway/entry.hpp"
#include "keyway/thunk.hpp"

namespace {

using keyway::ConfigReader, keyway::Describe, keyway::Fail, keyway::KeyAccess, keyway::Thunk;

bool IsJson(std::string_view text) {
  // The parser would take a zero byte for the end of the text.
  return text.find('\0') == std::string_view::npos && nlohmann::json::accept(text);
}

class JsonGuard {
 public:
  static int32_t Create(const kw_host*, const ConfigReader& config, std::unique_ptr<JsonGuard>* out,
                        kw_error*) {
    *out = std::make_unique<JsonGuard>();
    (*out)->prefix_ = config.String("prefix");
    return KW_OK;
  }
  int32_t Start(kw_error*) { return KW_OK; }
  void Stop() {}
  static const void* Get(std::string_view interface_id);

  int32_t AdmitRequest(const kw_admission_query* query, kw_admission_verdict*, kw_error* error) {
    bool is_valid = true;
    keyway::ForEachKeyAccess(*query->request, [&](const KeyAccess& access) {
      if (access.has_new_value && access.key.starts_with(prefix_) && !IsJson(access.value)) is_valid = false;
    });
    if (is_valid) return KW_OK;
    return Fail(error, KW_INVALID_ARGUMENT, "values under ", prefix_, " must be valid JSON");
  }

 private:
  std::string prefix_;
};

constexpr kw_admission kTable = {.size = sizeof(kw_admission), .admit = Thunk<&JsonGuard::AdmitRequest>};
const void* JsonGuard::Get(std::string_view interface_id) {
  return interface_id == KW_ADMISSION ? &kTable : nullptr;
}

constexpr const char* kProvides[] = {KW_ADMISSION, nullptr};
constexpr const char* kNeeds[] = {nullptr};
constexpr kw_config_field kFields[] = {
    {"prefix", "string", "/config/", "Values under this prefix must be JSON."}};
constexpr kw_descriptor kDescriptor = Describe<JsonGuard>(
    {"org.example.admission-json", "0.1.0", "Apache-2.0", "beta"}, kProvides, kNeeds, kFields);

}  // namespace

KEYWAY_PLUGIN(admission_json, kDescriptor)
