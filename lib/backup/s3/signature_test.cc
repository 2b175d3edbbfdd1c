// SPDX-License-Identifier: Apache-2.0
//
// Tests the SDK's signer. The expected signatures are AWS's, from the S3 API reference and the Signature Version 4 test suite.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "keyway/cipher.hpp"
#include "keyway/http/aws_signature.hpp"

namespace keyway::http::detail {
namespace {

using testing::Contains;
using testing::EndsWith;
using testing::HasSubstr;

std::vector<std::string> Sign(const SignedMessage& message, const AwsSignature& keys, std::time_t now) {
  Url url;
  EXPECT_EQ(ParseUrl(std::string(message.url), &url), "");
  return SignMessage(message, url, keys, now);
}

std::vector<std::string> SignForS3(const SignedMessage& message) {
  constexpr std::time_t kMay24Of2013 = 1'369'353'600;
  return Sign(message,
              {"s3", "us-east-1", "AKIAIOSFODNN7EXAMPLE", "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"},
              kMay24Of2013);
}

std::string SignForSuite(const SignedMessage& message, const char* service = "service") {
  constexpr std::time_t kAugust30Of2015 = 1'440'938'160;
  return Sign(message, {service, "us-east-1", "AKIDEXAMPLE", "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY"},
              kAugust30Of2015)
      .back();
}

TEST(AwsSignature, MatchesTheExamplesOfS3) {
  EXPECT_EQ(
      SignForS3({"GET", "https://examplebucket.s3.amazonaws.com/test.txt", {"Range: bytes=0-9"}, ""}).back(),
      "Authorization: AWS4-HMAC-SHA256 Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request, "
      "SignedHeaders=host;range;x-amz-content-sha256;x-amz-date, "
      "Signature=f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41");
  EXPECT_THAT(SignForS3({"PUT",
                         "https://examplebucket.s3.amazonaws.com/test$file.text",
                         {"Date: Fri, 24 May 2013 00:00:00 GMT", "x-amz-storage-class: REDUCED_REDUNDANCY"},
                         "Welcome to Amazon S3."})
                  .back(),
              EndsWith("98ad721746da40c64f1a55b78f14c238d841ea1380cd77a1b5971af0ece108bd"));
  EXPECT_THAT(SignForS3({"GET", "https://examplebucket.s3.amazonaws.com?lifecycle", {}, ""}).back(),
              EndsWith("fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543"));
  EXPECT_THAT(
      SignForS3({"GET", "https://examplebucket.s3.amazonaws.com:443/?prefix=J&max-keys=2", {}, ""}).back(),
      EndsWith("34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7"));
}

TEST(AwsSignature, MatchesTheExamplesOfOtherServices) {
  constexpr std::string_view kUrl = "https://example.amazonaws.com/";
  EXPECT_THAT(SignForSuite({"GET", kUrl, {}, ""}),
              EndsWith("5fa00fa31553b73ebf1942676e86291e8372ff2a2260956d9b8aae1d763fbf31"));
  EXPECT_THAT(SignForSuite({"GET", kUrl, {"My-Header1: value1", "My-Header2: \"a   b   c\""}, ""}),
              EndsWith("acc3ed3afb60bb290fc8d2dd0098b9911fcaa05412b367055dee359757a9c736"));
  EXPECT_THAT(
      SignForSuite({"POST", kUrl, {"Content-Type:application/x-www-form-urlencoded"}, "Param1=value1"}),
      EndsWith("ff11897932ad3f4e8b18135d722051e5ac45fc38421b1da7b9d196a0fe09473a"));
  EXPECT_THAT(SignForSuite({"GET",
                            "https://iam.amazonaws.com/?Action=ListUsers&Version=2010-05-08",
                            {"Content-Type: application/x-www-form-urlencoded; charset=utf-8"},
                            ""},
                           "iam"),
              EndsWith("5d672d79c15b13162d9279b0855cfba6789a8edb4c82c400e06b5924a6f2b5d7"));
}

TEST(AwsSignature, CoversTheSessionTokenThePortAndAGivenHash) {
  const std::vector<std::string> headers =
      SignForS3({"PUT",
                 "http://[::1]:9000/b/k",
                 {"x-amz-security-token: t", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "Expect:"},
                 "x"});

  EXPECT_THAT(headers, Contains("host: [::1]:9000"));
  EXPECT_THAT(headers, Contains(HasSubstr("x-amz-content-sha256:")).Times(1));
  EXPECT_THAT(headers.back(),
              HasSubstr("SignedHeaders=host;x-amz-content-sha256;x-amz-date;x-amz-security-token,"));
}

TEST(AwsSignature, EncodesThePathOfS3OnceAndKeepsItsDots) {
  EXPECT_EQ(CanonicalizeTarget("http://h/a%20b/../c//?b=%2f&a-b&a=1+2", true),
            "/a%20b/../c//\na=1%202&a-b=&b=%2F");
  EXPECT_EQ(CanonicalizeTarget("http://h/a%20b", false), "/a%2520b\n");
}

TEST(AwsSignature, HashesLikeOpenSsl) {
  for (std::string bytes; bytes.size() < 300; bytes += static_cast<char>(bytes.size() * 7)) {
    ASSERT_EQ(ComputeSha256(bytes), cipher::HashSha256(bytes)) << bytes.size();
  }
  // RFC 4231, test case 6: the key is longer than a block.
  EXPECT_EQ(FormatHex(ComputeHmacSha256(std::string(131, '\xaa'),
                                        "Test Using Larger Than Block-Size Key - Hash Key First")),
            "60e431591ee0b67f0d8a26aacbf5b77f8e0bc6213728c5140546040f0ee37f54");
}

}  // namespace
}  // namespace keyway::http::detail
