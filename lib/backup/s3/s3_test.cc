// SPDX-License-Identifier: Apache-2.0
//
// These tests compare strings and never send a request. tests/integration/test_s3*.py cover the requests.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>

#include "backup/s3/credentials.h"
#include "backup/s3/testing/environment_test_util.h"

namespace keyway::s3 {
namespace {

using testing::HasSubstr;

class S3Test : public testing::Test {
 protected:
  void SetUp() override { IsolateFromCloud(); }
  void TearDown() override {
    IsolateFromCloud();
    std::filesystem::remove(config_);
  }
  void WriteConfig(const std::string& text) {
    std::ofstream(config_) << text;
    setenv("AWS_CONFIG_FILE", config_.c_str(), 1);
  }
  // Returns the URL of the object "k", or the error.
  static std::string ResolveUrl(const S3Access& access, const std::string& bucket = "b-1") {
    Settings settings;
    const std::string error = ResolveSettings(access, bucket, &settings);
    return error.empty() ? BuildObjectUrl(settings, PrefersVirtualHost(settings, bucket), bucket, "k")
                         : error;
  }
  std::string FindSource() {
    source_ = {};
    return FindCredentialSource({}, &source_);
  }

  const std::string config_ = testing::TempDir() + "aws-config-" + std::to_string(getpid());
  CredentialSource source_;
};

TEST_F(S3Test, DefaultEndpointFollowsThePartition) {
  unsetenv("AWS_ENDPOINT_URL");
  EXPECT_EQ(ResolveUrl({}), "https://b-1.s3.us-east-1.amazonaws.com/k");
  EXPECT_EQ(ResolveUrl({.region = "cn-north-1"}), "https://b-1.s3.cn-north-1.amazonaws.com.cn/k");
  EXPECT_EQ(ResolveUrl({.region = "eusc-de-east-1"}), "https://b-1.s3.eusc-de-east-1.amazonaws.eu/k");
  EXPECT_EQ(ResolveUrl({.region = "us-isob-east-1"}), "https://b-1.s3.us-isob-east-1.sc2s.sgov.gov/k");
  EXPECT_EQ(ResolveUrl({}, "with.dot"), "https://s3.us-east-1.amazonaws.com/with.dot/k");
  EXPECT_EQ(ResolveUrl({}, "Old_Name"), "https://s3.us-east-1.amazonaws.com/Old_Name/k");
  EXPECT_THAT(ResolveUrl({.region = "example.org/"}), HasSubstr("expected a region name"));
  Settings settings;
  ASSERT_EQ(ResolveSettings({.region = "cn-north-1"}, "b", &settings), "");
  EXPECT_EQ(settings.sts_endpoint, "https://sts.cn-north-1.amazonaws.com.cn");

  setenv("AWS_USE_FIPS_ENDPOINT", "True", 1);
  setenv("AWS_USE_DUALSTACK_ENDPOINT", "true", 1);
  EXPECT_EQ(ResolveUrl({}), "https://b-1.s3-fips.dualstack.us-east-1.amazonaws.com/k");
  setenv("AWS_USE_FIPS_ENDPOINT", "ture", 1);
  EXPECT_THAT(ResolveUrl({}), HasSubstr("expected true or false"));
}

TEST_F(S3Test, DualStackAppliesToSts) {
  const auto resolve = [](const std::string& region) {
    Settings settings;
    EXPECT_EQ(ResolveSettings({.region = region}, "b", &settings), "");
    return settings.sts_endpoint;
  };
  unsetenv("AWS_ENDPOINT_URL");
  setenv("AWS_USE_DUALSTACK_ENDPOINT", "true", 1);
  EXPECT_EQ(resolve("eu-west-1"), "https://sts.eu-west-1.api.aws");
  EXPECT_EQ(resolve("cn-north-1"), "https://sts.cn-north-1.api.amazonwebservices.com.cn");
  setenv("AWS_USE_FIPS_ENDPOINT", "true", 1);
  EXPECT_EQ(resolve("us-gov-west-1"), "https://sts-fips.us-gov-west-1.api.aws");
  unsetenv("AWS_USE_DUALSTACK_ENDPOINT");
  EXPECT_EQ(resolve("us-gov-west-1"), "https://sts.us-gov-west-1.amazonaws.com");
}

TEST_F(S3Test, MoreSpecificEndpointWins) {
  unsetenv("AWS_ENDPOINT_URL");
  WriteConfig("[default]\nendpoint_url = http://profile\n");
  EXPECT_EQ(ResolveUrl({}), "http://profile/b-1/k");
  WriteConfig(
      "\xef\xbb\xbf[default] ; mine\r\nendpoint_url=http://profile\r\ns3 =\r\n  addressing_style = "
      "virtual\r\n"
      "services = local # comment\r\n[services local]\r\ns3 =\r\n\tendpoint_url = http://service:9\r\n");
  EXPECT_EQ(ResolveUrl({}), "http://b-1.service:9/k");
  setenv("AWS_S3_ADDRESSING_STYLE", "path", 1);
  setenv("AWS_ENDPOINT_URL", "http://general/", 1);
  EXPECT_EQ(ResolveUrl({}), "http://general/b-1/k");
  setenv("AWS_ENDPOINT_URL_S3", "HTTPS://[::1]:9/base/\n", 1);
  EXPECT_EQ(ResolveUrl({}), "https://[::1]:9/base/b-1/k");
  EXPECT_EQ(ResolveUrl({.endpoint = "http://option"}), "http://option/b-1/k");
  EXPECT_THAT(ResolveUrl({.addressing_style = "virtual"}), HasSubstr("not a valid host name"));
}

TEST_F(S3Test, EndpointNeedsASchemeAndNoPassword) {
  for (const char* endpoint : {"host:9000", "host", "//host", "ftp://host", "htps://host", "https:host"}) {
    EXPECT_THAT(ResolveUrl({.endpoint = endpoint}), HasSubstr("must begin with https://")) << endpoint;
  }
  setenv("AWS_ENDPOINT_URL", "https://bob:HUNTER2@host", 1);
  EXPECT_EQ(ResolveUrl({}),
            "AWS_ENDPOINT_URL: the URL must not contain a user name or password, because it appears in logs");
  EXPECT_THAT(ResolveUrl({}, ".."), HasSubstr("the bucket name is missing"));
}

TEST_F(S3Test, ChainPicksTheFirstConfiguredSource) {
  EXPECT_THAT(FindSource(), HasSubstr("no S3 credentials found"));
  unsetenv("AWS_EC2_METADATA_DISABLED");
  unsetenv("AWS_EC2_METADATA_SERVICE_ENDPOINT");
  ASSERT_EQ(FindSource(), "");
  EXPECT_EQ(source_.url, "http://169.254.169.254");
  setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE", "IPv6", 1);
  ASSERT_EQ(FindSource(), "");
  EXPECT_EQ(source_.url, "http://[fd00:ec2::254]");
  setenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/v2/credentials/x", 1);
  ASSERT_EQ(FindSource(), "");
  EXPECT_EQ(source_.url, "http://169.254.170.2/v2/credentials/x");
  WriteConfig("[default]\naws_access_key_id = profile\naws_secret_access_key = a#b\n");
  ASSERT_EQ(FindSource(), "");
  EXPECT_EQ(source_.keys.secret_key, "a#b");
  setenv("AWS_WEB_IDENTITY_TOKEN_FILE", "/token", 1);
  EXPECT_THAT(FindSource(), HasSubstr("set AWS_ROLE_ARN"));
  setenv("AWS_ROLE_ARN", "role", 1);
  ASSERT_EQ(FindSource(), "");
  EXPECT_EQ(source_.kind, CredentialSource::Kind::kWebIdentity);
  setenv("AWS_ACCESS_KEY_ID", "environment", 1);
  EXPECT_THAT(FindSource(), HasSubstr("AWS_SECRET_ACCESS_KEY is not set"));
  setenv("AWS_SECRET_ACCESS_KEY", "secret\n", 1);
  ASSERT_EQ(FindSource(), "");
  EXPECT_EQ(source_.keys.secret_key, "secret");
}

TEST_F(S3Test, UnencryptedContainerEndpointMustBeLocal) {
  const auto check = [this](const char* url) {
    setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", url, 1);
    return FindSource();
  };
  for (const char* url : {"http://127.0.0.2:1/x", "http://[::1]/", "http://169.254.170.23/v1/credentials",
                          "http://[fd00:ec2::23]/v1", "https://example.org/"}) {
    EXPECT_EQ(check(url), "") << url;
  }
  for (const char* url :
       {"http://example.org/", "http://127.0.0.1.example.org/", "http://127.0.0.1@example.org"}) {
    EXPECT_NE(check(url), "") << url;
  }
}

TEST_F(S3Test, BrokenProfileDoesNotFallThroughToAnotherIdentity) {
  setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://127.0.0.1:1", 1);
  WriteConfig(
      "[profile sso]\nsso_session = x\n[profile half]\naws_access_key_id = a\n[profile lone]\nrole_arn = r\n"
      "[profile loop]\nrole_arn = r\nsource_profile = loop\n");
  for (const auto& [profile, error] : {std::pair{"typo", "does not exist"},
                                       {"sso", "is not supported"},
                                       {"half", "aws_secret_access_key in AWS [profile half] is not set"},
                                       {"lone", "needs source_profile"},
                                       {"loop", "form a cycle"}}) {
    setenv("AWS_PROFILE", profile, 1);
    EXPECT_THAT(FindSource(), HasSubstr(error));
  }
}

TEST(S3Timestamp, AcceptsFractionsAndOffsets) {
  for (const char* text : {"2026-12-23T18:00:00Z", "2026-12-23T18:00:00.123Z", "2026-12-23T20:00:00+02:00"}) {
    EXPECT_EQ(ParseTimestamp(text), 1'798'048'800) << text;
  }
  EXPECT_EQ(ParseTimestamp("soon"), 0);
}

TEST(S3Xml, DecodesEntitiesAndRejectsDangerousDocuments) {
  const XmlElement root = ParseXml(
      " \n<?xml version='1.0'?><s:A xmlns:s='x'><!-- <B>no</B> --><B "
      "x='1'>&amp;&#65;<![CDATA[<]]></B></s:A>");
  EXPECT_EQ(root.name, "A");
  EXPECT_EQ(root.Child("B").text, "&A<");
  EXPECT_EQ(ParseXml("<A>" + EscapeXml("<&>") + "</A>").text, "<&>");
  std::string deep;
  for (int i = 0; i < 1000; ++i) deep.insert(0, "<A><B/>").append("</A>");
  for (const std::string& text :
       {deep, std::string("<A><B>"), std::string("<!DOCTYPE A [<!ENTITY e 'x'>]><A/>")}) {
    EXPECT_EQ(ParseXml(text).name, "");
  }
}

TEST(S3Reply, FailuresAreClassifiedByTheirCodes) {
  using Code = PlaceStatus::Code;
  const auto classify = [](int status, const std::string& code) {
    return Reply::FromResponse({.status = status, .body = "<Error><Code>" + code + "</Code></Error>"})
        .Classify();
  };

  EXPECT_EQ(classify(503, "SlowDown"), Code::kTemporary);
  EXPECT_EQ(classify(429, ""), Code::kTemporary);
  EXPECT_EQ(classify(403, "InvalidObjectState"), Code::kArchived);
  EXPECT_EQ(classify(403, "RetentionPolicyNotMet"), Code::kLocked);
  EXPECT_EQ(classify(409, "ObjectLockedByBucketPolicy"), Code::kLocked);
  EXPECT_EQ(classify(403, "AccessDenied"), Code::kDenied);
  EXPECT_EQ(classify(404, "NoSuchKey"), Code::kMissing);
  EXPECT_EQ(classify(404, "NoSuchBucket"), Code::kFailed);
  EXPECT_EQ(classify(403, "SignatureDoesNotMatch"), Code::kFailed);
  EXPECT_EQ(Reply::FromResponse({.code = CURLE_OPERATION_TIMEDOUT}).Classify(), Code::kTemporary);
}

TEST(S3StallTimeout, LastAttemptWaitsForHalfAMinute) {
  for (int attempts = 1; attempts <= 10; ++attempts) {
    StallTimeout timeout(attempts);
    for (int failed = 1; failed < attempts; ++failed) timeout.Update({.code = CURLE_OPERATION_TIMEDOUT});
    EXPECT_EQ(timeout.GetSeconds(0), 30) << attempts;
  }
}

TEST(S3StallTimeout, FollowsTheSpeedOfTheStore) {
  StallTimeout timeout(5);
  EXPECT_EQ(timeout.GetSeconds(1'000), 3);
  EXPECT_EQ(timeout.GetSeconds(8 << 20), 11);

  for (int request = 0; request < 20; ++request) timeout.Update({.longest_stall_ms = 4'000});
  EXPECT_EQ(timeout.GetSeconds(0), 12);

  for (int request = 0; request < 20; ++request) timeout.Update({.longest_stall_ms = 50});
  EXPECT_EQ(timeout.GetSeconds(0), 3);
}

}  // namespace
}  // namespace keyway::s3
