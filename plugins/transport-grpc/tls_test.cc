// SPDX-License-Identifier: Apache-2.0
//
// Members that speak TLS, with authorities and certificates made for the test.
#include <gtest/gtest.h>

#include <atomic>
#include <cstring>
#include <list>
#include <random>
#include <string>
#include <thread>

#include "keyway/testing/pki.hpp"
#include "sdk/validator/transport_host.h"
#include "tests/runner/run_mode.h"

namespace keyway::transport_grpc {
using namespace transport_test;
namespace {

using keyway::testing::Certificate;

// keyway.identity/1 with one certificate for both roles; it answers on a thread of its own.
class Identity {
 public:
  Identity(const Certificate& own, const Certificate& roots) {
    table_.size = sizeof(kw_identity);
    table_.authenticate = &Identity::Authenticate;
    table_.tls = &Identity::Tls;
    table_.owner = this;
    Set(own, roots);
  }
  ~Identity() {
    for (std::thread& thread : threads_) thread.join();
  }
  const kw_identity* table() const { return &table_; }

  // A new generation.
  void Set(const Certificate& own, const Certificate& roots, const std::string& lists = "") {
    std::lock_guard lock(mutex_);
    material_ = {own.CertificatePem(), own.KeyPem(), roots.CertificatePem(), lists};
    ++generation_;
  }
  void Refuse(const std::string& name) {
    std::lock_guard lock(mutex_);
    refused_ = name;
    ++generation_;
  }
  void SetMinVersion(const char* version) { min_version_ = version; }

 private:
  struct Table : kw_identity {
    Identity* owner;
  };
  struct Material {
    std::string chain, key, roots, lists;
  };
  struct Given : kw_tls {
    Material material;
  };
  static Identity* Of(const kw_host* host) {
    return static_cast<const Table*>(static_cast<const kw_identity*>(host->get(host, KW_IDENTITY)))->owner;
  }
  static kw_slice Slice(std::string_view text) {
    return {reinterpret_cast<const uint8_t*>(text.data()), text.size()};
  }
  static int32_t Tls(const kw_host* host, const char*, kw_tls** out, kw_error*) {
    Identity* self = Of(host);
    std::lock_guard lock(self->mutex_);
    auto* given = new Given{};
    given->material = self->material_;
    given->size = sizeof(kw_tls);
    given->flags = KW_TLS_REQUIRE_PEER_CERTIFICATE;
    given->generation = self->generation_;
    given->chain = Slice(given->material.chain);
    given->key = Slice(given->material.key);
    given->roots = Slice(given->material.roots);
    given->crl = Slice(given->material.lists);
    given->min_version = Slice(self->min_version_);
    given->release = [](kw_tls* released) { delete static_cast<Given*>(released); };
    *out = given;
    return KW_OK;
  }
  static int32_t Authenticate(const kw_host* host, const kw_evidence* evidence, kw_principal* out,
                              kw_completion* completion) {
    Identity* self = Of(host);
    std::lock_guard lock(self->mutex_);
    self->threads_.emplace_back([refused = self->refused_, evidence, out, completion] {
      const unsigned char* der = evidence->primary.ptr;
      X509* leaf = d2i_X509(nullptr, &der, static_cast<long>(evidence->primary.len));
      char name[64] = "";
      X509_NAME_get_text_by_NID(X509_get_subject_name(leaf), NID_commonName, name, sizeof(name));
      X509_free(leaf);
      if (name == refused) {
        kw_error error = {};
        error.size = sizeof(error);
        error.code = KW_UNAUTHENTICATED;
        std::snprintf(error.text, sizeof(error.text), "%s is not a member", name);
        return completion->done(completion, KW_UNAUTHENTICATED, &error);
      }
      out->len = static_cast<uint32_t>(std::strlen(name));
      std::memcpy(out->name, name, out->len);
      completion->done(completion, KW_OK, nullptr);
    });
    return KW_PENDING;
  }

  Table table_ = {};
  std::mutex mutex_;
  Material material_;
  uint64_t generation_ = 0;
  std::string refused_;
  const char* min_version_ = "1.2";
  std::list<std::thread> threads_;
};

std::string TlsUrl() { return "https://127.0.0.1:" + std::to_string(FreePort()); }

// Two members, each with an identity of its own.
struct Pair {
  Pair(Identity* first, Identity* second)
      : one(1, TlsUrl(), "token", first->table()), two(2, TlsUrl(), "token", second->table()) {
    EXPECT_EQ(one.listen_code(), KW_OK) << one.error();
    EXPECT_EQ(two.listen_code(), KW_OK) << two.error();
    // A transport accepts no certificate before the first call.
    one.SetPeers({});
    two.SetPeers({});
  }
  void Connect() {
    one.SetPeers({{2, {two.url()}}});
    two.SetPeers({{1, {one.url()}}});
  }
  bool WaitForUp() {
    return one.sink().WaitForState(2, KW_PEER_UP) && two.sink().WaitForState(1, KW_PEER_UP);
  }
  Member one, two;
};

class Tls : public ::testing::Test {
 protected:
  Certificate authority{"authority", nullptr};
  Certificate stranger{"stranger", nullptr};
  Certificate node{"node.example", &authority};
};

TEST_F(Tls, FramesArriveAndThePrincipalIsKnown) {
  Identity identity(node, authority);
  Pair pair(&identity, &identity);
  pair.Connect();
  ASSERT_TRUE(pair.WaitForUp());
  EXPECT_EQ(pair.one.sink().Principal(2), "node.example");

  std::mt19937 random(3);
  std::vector<std::string> sent;
  for (int i = 0; i < 200; ++i) {
    sent.push_back(
        std::string(random() % (i % 50 == 0 ? 3'000'000 : 20'000), static_cast<char>('a' + i % 26)));
    while (!pair.one.Send(2, sent.back())) pair.two.sink().WaitForFrames(SIZE_MAX, 1);
    if (i % 10 == 0) {
      EXPECT_TRUE(pair.two.Send(1, "back"));
    }
  }
  ASSERT_TRUE(pair.two.sink().WaitForFrames(sent.size()));
  ASSERT_TRUE(pair.one.sink().WaitForFrames(20));
  const std::vector<Received> got = pair.two.sink().TakeFrames();
  for (size_t i = 0; i < sent.size(); ++i) ASSERT_TRUE(got[i].bytes == sent[i]) << i;
}

// Member two's certificate is bad. Its own connections and those to it are refused, both with the reason.
void ExpectRefused(Pair* pair, const std::string& reason) {
  pair->one.SetPeers({{2, {pair->two.url()}}});
  EXPECT_TRUE(pair->one.host().WaitForLog("peer_unreachable peer=2")) << reason;
  EXPECT_GT(pair->one.host().CountLog(reason), 0) << reason;
  pair->two.SetPeers({{1, {pair->one.url()}}});
  EXPECT_TRUE(pair->one.host().WaitForLog("connection_rejected")) << reason;
  EXPECT_TRUE(pair->two.host().WaitForLog("refused: " + reason)) << reason;
  EXPECT_EQ(pair->one.sink().StateCount(2, KW_PEER_UP), 0);
  EXPECT_EQ(pair->two.sink().StateCount(1, KW_PEER_UP), 0);
}

TEST_F(Tls, CertificateOfAnotherAuthorityIsRefused) {
  Certificate bad("node.example", &stranger);
  Identity good(node, authority), other(bad, authority);
  Pair pair(&good, &other);
  ExpectRefused(&pair, "unknown_ca: ");
}

TEST_F(Tls, ExpiredCertificateIsRefused) {
  Certificate bad("node.example", &authority, {.ends_s = -60});
  Identity good(node, authority), other(bad, authority);
  Pair pair(&good, &other);
  ExpectRefused(&pair, "expired: ");
}

TEST_F(Tls, RevokedCertificateIsRefused) {
  Certificate bad("node.example", &authority);
  Identity good(node, authority), other(bad, authority);
  good.Set(node, authority, authority.ListPem({&bad}));
  Pair pair(&good, &other);
  ExpectRefused(&pair, "revoked: ");
}

TEST_F(Tls, CertificateOfAnotherHostIsRefused) {
  Certificate bad("node.example", &authority, {.names = "IP:127.0.0.9,DNS:other.example"});
  Identity good(node, authority), other(bad, authority);
  Pair pair(&good, &other);
  ExpectRefused(&pair, "name_mismatch: ");
}

TEST_F(Tls, RefusalOfTheAuthenticatorEndsTheConnection) {
  Certificate bad("mallory", &authority);
  Identity good(node, authority), other(bad, authority);
  good.Refuse("mallory");
  Pair pair(&good, &other);
  pair.two.SetPeers({{1, {pair.one.url()}}});
  EXPECT_TRUE(pair.two.host().WaitForLog("refused: not authenticated: mallory is not a member"));
  EXPECT_EQ(pair.two.sink().StateCount(1, KW_PEER_UP), 0);
}

// A call carries the cluster token. The other member would log a call with a wrong one.
TEST_F(Tls, NoCallReachesACertificateThatTheAuthenticatorRefuses) {
  Certificate bad("mallory", &authority);
  Identity good(node, authority), other(bad, authority);
  good.Refuse("mallory");
  Member one(1, TlsUrl(), "secret", good.table()), two(2, TlsUrl(), "token", other.table());
  two.SetPeers({});

  one.SetPeers({{2, {two.url()}}});

  EXPECT_TRUE(one.host().WaitForLog("not authenticated: mallory is not a member"));
  EXPECT_FALSE(two.host().WaitForLog("another cluster token", 1));
}

// A member that is known only now was let in when it was not.
TEST_F(Tls, DialerIsRefusedOnceItsMemberIsKnownAtAnotherHost) {
  Identity identity(node, authority);
  Pair pair(&identity, &identity);
  pair.one.SetPeers({{2, {pair.two.url()}}});
  ASSERT_TRUE(pair.one.sink().WaitForState(2, KW_PEER_UP));
  pair.two.SetPeers({{1, {"https://127.0.0.7:" + std::to_string(FreePort())}}});
  EXPECT_TRUE(pair.one.sink().WaitForState(2, KW_PEER_DOWN));
  EXPECT_TRUE(pair.one.host().WaitForLog("refused: name_mismatch: "));
  EXPECT_TRUE(pair.two.host().WaitForLog("but member 1 is at 127.0.0.7"));
  pair.two.SetPeers({{1, {pair.one.url()}}});
  EXPECT_TRUE(pair.one.sink().WaitForState(2, KW_PEER_UP));
}

// One that joins knows no member, but the hosts at which they are.
TEST_F(Tls, OneThatJoinsHearsOnlyTheHostsThatAreConfigured) {
  Identity identity(node, authority);
  Pair pair(&identity, &identity);
  pair.two.SetPeers(0, {{0, {"https://127.0.0.7:2380"}}});
  pair.one.SetPeers({{2, {pair.two.url()}}});
  EXPECT_TRUE(pair.one.host().WaitForLog("but the configured members are at 127.0.0.7"));
  EXPECT_EQ(pair.two.sink().TakeFrames().size(), 0u);
  pair.two.SetPeers(0, {{0, {"https://127.0.0.7:2380", pair.one.url()}}});
  EXPECT_TRUE(pair.one.sink().WaitForState(2, KW_PEER_UP));
}

TEST_F(Tls, PlainTextToATlsPortIsClosed) {
  Identity identity(node, authority);
  Member one(1, LocalUrl(FreePort()), "token", identity.table());
  Member two(2, TlsUrl(), "token", identity.table());
  one.SetPeers({{2, {"http" + two.url().substr(5)}}});
  EXPECT_TRUE(one.host().WaitForLog("peer_unreachable"));
  EXPECT_EQ(one.sink().StateCount(2, KW_PEER_UP), 0);
}

TEST_F(Tls, RenewedMaterialIsTakenOverWithoutALostConnectionOrWrite) {
  Certificate next_node("renewed.example", &authority);
  Identity first(node, authority), second(node, authority);
  Pair pair(&first, &second);
  pair.Connect();
  ASSERT_TRUE(pair.WaitForUp());

  first.Set(next_node, authority);
  second.Set(next_node, authority);
  // Only a new connection shows which certificate a member uses.
  const auto is_renewed = [&](const Member& member) {
    Member three(3, TlsUrl(), "token", second.table());
    three.SetPeers({{member.id(), {member.url()}}});
    EXPECT_TRUE(three.sink().WaitForState(member.id(), KW_PEER_UP));
    return three.sink().Principal(member.id()) == "renewed.example";
  };
  size_t sent = 0;
  const auto write_for_a_second = [&] {
    for (int i = 0; i < 100; ++i) {
      ASSERT_TRUE(pair.one.Send(2, std::to_string(sent)));
      ASSERT_TRUE(pair.two.sink().WaitForFrames(++sent));
      // The certificate is reloaded by a timer, so the frames must be spread over real time.
      std::this_thread::sleep_for(std::chrono::milliseconds(10));
    }
  };
  do {
    ASSERT_LT(sent, IsTimedRun() ? 300u : 3000u) << "the old certificate is still in use";
    write_for_a_second();
  } while (!HasFailure() && !(is_renewed(pair.one) && is_renewed(pair.two)));
  write_for_a_second();

  EXPECT_EQ(pair.one.sink().StateCount(2, KW_PEER_DOWN), 0);
  EXPECT_EQ(pair.one.host().CountLog("peer_lost"), 0);
}

TEST_F(Tls, OtherAuthorityForAllIsTakenOverToo) {
  Certificate next_node("renewed.example", &stranger);
  Identity identity(node, authority);
  Pair pair(&identity, &identity);
  pair.Connect();
  ASSERT_TRUE(pair.WaitForUp());
  identity.Set(next_node, stranger);
  // The old certificates are not good any more: the connections end and come back.
  ASSERT_TRUE(pair.one.host().WaitForLog("peer_lost"));
  EXPECT_TRUE(pair.one.sink().WaitForState(2, KW_PEER_UP));
  EXPECT_TRUE(pair.two.sink().WaitForState(1, KW_PEER_UP));
}

TEST_F(Tls, CertificateThatIsRevokedLaterIsClosedWithinFiveSeconds) {
  Certificate bad("node2.example", &authority);
  Identity good(node, authority), other(bad, authority);
  Pair pair(&good, &other);
  pair.Connect();
  ASSERT_TRUE(pair.WaitForUp());
  good.Set(node, authority, authority.ListPem({&bad}));
  EXPECT_TRUE(pair.one.sink().WaitForState(2, KW_PEER_DOWN, IsTimedRun() ? 5000 : kEventTimeoutMs));
  EXPECT_TRUE(pair.two.sink().WaitForState(1, KW_PEER_DOWN, IsTimedRun() ? 5000 : kEventTimeoutMs));
  EXPECT_TRUE(pair.one.host().WaitForLog("revoked: "));
}

TEST_F(Tls, MemberThatIsRefusedLaterIsClosed) {
  Certificate bad("mallory", &authority);
  Identity good(node, authority), other(bad, authority);
  Pair pair(&good, &other);
  pair.Connect();
  ASSERT_TRUE(pair.WaitForUp());
  good.Refuse("mallory");
  EXPECT_TRUE(pair.one.sink().WaitForState(2, KW_PEER_DOWN, IsTimedRun() ? 5000 : kEventTimeoutMs));
  EXPECT_TRUE(pair.one.host().WaitForLog("not authenticated: mallory is not a member"));
}

TEST_F(Tls, AnEncryptedUrlCannotBeUsedWithoutCertificates) {
  Member member(1, LocalUrl(FreePort()));
  kw_error error = {};
  error.size = sizeof(error);

  for (const char* url : {"https://10.0.0.1:2380", "unixs://x"}) {
    EXPECT_EQ(member.table()->check_url(member.plugin(), url, &error), KW_INVALID_ARGUMENT) << url;
  }
}

TEST_F(Tls, MaterialThatCannotBeUsedIsRefusedAtTheStart) {
  Identity identity(node, authority);
  identity.SetMinVersion("1.3");
  Member member(1, TlsUrl(), "token", identity.table());
  EXPECT_EQ(member.listen_code(), KW_UNAVAILABLE);
  EXPECT_NE(std::string(member.error()).find("min_version 1.3"), std::string::npos) << member.error();
}

}  // namespace
}  // namespace keyway::transport_grpc
