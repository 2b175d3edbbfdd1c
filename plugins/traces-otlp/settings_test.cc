// SPDX-License-Identifier: Apache-2.0
#include "settings.h"

#include <gtest/gtest.h>

#include <cstdlib>

namespace keyway::traces_otlp {
namespace {

class OtlpSettingsTest : public testing::Test {
 protected:
  void TearDown() override {
    for (const char* name : variables_) unsetenv(name);
  }
  void Export(const char* name, const char* value) {
    variables_.push_back(name);
    setenv(name, value, 1);
  }
  // Reads `options` as written in a file, together with the defaults that the host adds.
  std::string Read(const std::vector<std::pair<const char*, const char*>>& options = {}) {
    std::vector<kw_config_item> items;
    for (const auto& [key, value] : options) items.push_back({key, Slice(value), 1, 0});
    items.push_back({"collector", Slice(kDefaultCollector), 0, 0});
    items.push_back({"ca_file", Slice(kDefaultCaFile), 0, 0});
    items.push_back({"sampling_rate", Slice("0"), 0, 0});
    items.push_back({"service_name", Slice("keyway"), 0, 0});
    settings_ = {};
    return ReadSettings(ConfigReader(items.data(), items.size()), &settings_);
  }
  std::string ReadUrl(const std::vector<std::pair<const char*, const char*>>& options = {}) {
    const std::string error = Read(options);
    return error.empty() ? settings_.url : error;
  }

  std::vector<const char*> variables_;
  Settings settings_;
};

TEST_F(OtlpSettingsTest, OptionOverridesVariablesAndOnlyABaseUrlGetsThePath) {
  EXPECT_EQ(ReadUrl(), "http://127.0.0.1:4318/v1/traces");
  Export("OTEL_EXPORTER_OTLP_ENDPOINT", "https://general/otlp/");
  EXPECT_EQ(ReadUrl(), "https://general/otlp/v1/traces");
  Export("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "https://exact/spans?key=secret");
  EXPECT_EQ(ReadUrl(), "https://exact/spans?key=secret");
  EXPECT_EQ(settings_.collector, "https://exact/spans");
  EXPECT_EQ(ReadUrl({{"collector", kDefaultCollector}}), "http://127.0.0.1:4318/v1/traces");
  EXPECT_EQ(ReadUrl({{"collector", "tcp://[::1]:1"}}), "http://[::1]:1/v1/traces");
  EXPECT_EQ(ReadUrl({{"collector", "http://a/b/v1/traces"}}), "http://a/b/v1/traces");
  Export("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "collector:4318");
  EXPECT_TRUE(Read().starts_with("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: the URL must begin with https://"));
}

TEST_F(OtlpSettingsTest, TlsSettingThatCannotBeEnforcedIsAnError) {
  EXPECT_EQ(Read({{"ca_file", kDefaultCaFile}}), "");
  EXPECT_TRUE(Read({{"ca_file", "/ca.pem"}}).starts_with("ca_file is set, but the collector"));
  Export("OTEL_EXPORTER_OTLP_CLIENT_KEY", "/key.pem");
  EXPECT_TRUE(Read().starts_with("OTEL_EXPORTER_OTLP_CLIENT_KEY is set, but the collector"));
  EXPECT_TRUE(
      Read({{"collector", "https://a"}}).starts_with("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE is not set"));
}

TEST_F(OtlpSettingsTest, HeadersAreDecodedAndCannotInjectOthers) {
  Export("OTEL_EXPORTER_OTLP_HEADERS", "Authorization=Basic%20YQ==, x-team = a+b,");
  ASSERT_EQ(Read(), "");
  EXPECT_EQ(settings_.headers, (std::vector<std::string>{"Authorization: Basic YQ==", "x-team: a+b"}));
  for (const char* headers : {"HUNTER2", "=HUNTER2", "a=HUNTER2%0d%0aHost: b", "a b=HUNTER2"}) {
    const std::string error = Read({{"headers", headers}});
    EXPECT_TRUE(error.starts_with("headers: ")) << headers;
    EXPECT_EQ(error.find("HUNTER2"), std::string::npos);
  }
}

TEST_F(OtlpSettingsTest, SamplerVariablesApplyUnlessTheRateIsConfigured) {
  Export("OTEL_TRACES_SAMPLER", "traceidratio");
  Export("OTEL_TRACES_SAMPLER_ARG", "0.25");
  ASSERT_EQ(Read(), "");
  EXPECT_EQ(std::pair(settings_.sampling_rate, settings_.follows_parent),
            std::pair(uint64_t{250'000}, false));
  ASSERT_EQ(Read({{"sampling_rate", "0"}}), "");
  EXPECT_EQ(std::pair(settings_.sampling_rate, settings_.follows_parent), std::pair(uint64_t{0}, true));
  Export("OTEL_TRACES_SAMPLER", "parentbased_always_on");
  ASSERT_EQ(Read(), "");
  EXPECT_EQ(std::pair(settings_.sampling_rate, settings_.follows_parent), std::pair(kSampleAll, true));
  Export("OTEL_SDK_DISABLED", "TRUE");
  ASSERT_EQ(Read({{"sampling_rate", "5"}}), "");
  EXPECT_EQ(std::pair(settings_.sampling_rate, settings_.follows_parent), std::pair(uint64_t{0}, false));
}

TEST_F(OtlpSettingsTest, InvalidTuningVariableIsReportedAndIgnored) {
  Export("OTEL_EXPORTER_OTLP_TIMEOUT", "5s");
  ASSERT_EQ(Read(), "");
  EXPECT_EQ(settings_.timeout_ms, 10'000);
  EXPECT_EQ(settings_.ignored,
            std::vector<std::string>{"OTEL_EXPORTER_OTLP_TIMEOUT=5s is ignored: expected a "
                                     "whole number from 0 to 3600000"});
}

}  // namespace
}  // namespace keyway::traces_otlp
