// SPDX-License-Identifier: Apache-2.0
//
// The Auth service, and whose a request is by its token.
#include "api_fixture.h"

namespace keyway::api_etcd::testing {
namespace {

namespace pb = ::etcdserverpb;

std::string Path(const std::string& name) { return "/etcdserverpb.Auth/" + name; }

class AuthTest : public ::testing::Test {
 protected:
  // The grpc-status of a read with these headers, and who the kernel was told asks.
  std::string Read(const Headers& headers) {
    pb::RangeRequest request;
    request.set_key("a");
    const int status =
        client_.Unary("/etcdserverpb.KV/Range", request, static_cast<pb::RangeResponse*>(nullptr), headers);
    return status == 0 ? api_.kernel().last_caller() : std::to_string(status) + " " + client_.last_message;
  }
  // The status of a call, and what the kernel was asked.
  template <typename Request>
  std::string Ask(const std::string& name, const Request& request) {
    users_.last.clear();
    const int status = client_.Unary(Path(name), request, static_cast<pb::AuthEnableResponse*>(nullptr));
    return status == 0 ? users_.last : std::to_string(status) + " " + client_.last_message;
  }

  Api api_;
  Client client_{api_.port()};
  FakeUsers& users_ = api_.kernel().users;
};

// ---- requests with a token

TEST_F(AuthTest, TokenNamesTheCaller) {
  EXPECT_EQ(Read({}), "anonymous");
  EXPECT_EQ(users_.secret_count, 0u) << "nothing is asked without a token";
  EXPECT_EQ(Read({{"token", "alice@7@key"}}), "user alice at 7");
  EXPECT_EQ(Read({{"authorization", "bob@8@key"}}), "user bob at 8");
  EXPECT_EQ(Read({{"authorization", "Bearer eve@9@key"}}), "user eve at 9");
  EXPECT_EQ(Read({{"authorization", "bearer eve@9@key"}}), "user eve at 9");
  EXPECT_EQ(Read({{"authorization", "BEARER  eve@9@key"}}), "user eve at 9");
  EXPECT_EQ(Read({{"authorization", "bob@8@key"}, {"token", "alice@7@key"}}), "user alice at 7");
  EXPECT_EQ(Read({{"token", "alice@7@key"}, {"authorization", "bob@8@key"}}), "user alice at 7");
  EXPECT_EQ(Read({{"token", "alice@7@key"}, {"token", "nonsense"}}), "user alice at 7");
}

TEST_F(AuthTest, KnownTokenIsNotAskedAbout) {
  for (int i = 0; i < 3; ++i) EXPECT_EQ(Read({{"token", "alice@7@key"}}), "user alice at 7");
  EXPECT_EQ(users_.secret_count, 1u);
  EXPECT_EQ(users_.token_count, 1u);

  api_.kernel().Advance(users_.token_holds_ns);
  EXPECT_EQ(Read({{"token", "alice@7@key"}}), "user alice at 7");
  EXPECT_EQ(users_.token_count, 2u) << "the answer did not hold any more";
}

// Who refuses it is the kernel, and only while users are asked for their rights.
TEST_F(AuthTest, TokenThatIsNobodysIsToldToTheKernel) {
  EXPECT_EQ(Read({{"token", "nonsense"}}), "anonymous at 1");
  EXPECT_EQ(Read({{"token", ""}}), "anonymous at 1");
  EXPECT_EQ(Read({{"token", "alice@7@another key"}}), "anonymous at 1");
}

TEST_F(AuthTest, MemberThatLagsRefusesNobody) {
  users_.is_known_locally = false;
  EXPECT_EQ(Read({{"token", "alice@7@key"}}), "user alice at 7");
  EXPECT_EQ(users_.secret_count, 2u);
}

TEST_F(AuthTest, WatchAndKeepAliveWorkWithAToken) {
  WatchClient watch(&client_, {{"token", "alice@7@key"}});
  watch.Create([](pb::WatchCreateRequest* request) { request->set_key("a"); });
  EXPECT_TRUE(watch.At(0).created());
  ASSERT_EQ(PutKey(&client_, "a", "1"), 0);
  EXPECT_EQ(watch.At(1).events(0).kv().value(), "1");

  pb::LeaseKeepAliveRequest renewal;
  renewal.set_id(5);
  const int32_t id = client_.Open("/etcdserverpb.Lease/LeaseKeepAlive", {{"token", "bob@8@key"}},
                                  Frame(renewal.SerializeAsString()), false);
  ASSERT_TRUE(client_.Until([&] { return client_.reply(id).message_count() == 1; }));
  EXPECT_EQ(api_.kernel().last_caller(), "user bob at 8");
}

// ---- the service

TEST_F(AuthTest, AuthenticateGivesATokenForThePassword) {
  users_.revision = 12;
  pb::AuthenticateRequest request;
  request.set_name("alice");
  request.set_password("password");
  pb::AuthenticateResponse response;
  // A client that has another password's token still shows it.
  ASSERT_EQ(client_.Unary(Path("Authenticate"), request, &response, {{"token", "void"}}), 0);
  EXPECT_EQ(response.token(), "alice@12@key");
  EXPECT_EQ(response.header().member_id(), 8u);
  EXPECT_EQ(api_.kernel().last_caller(), "internal");

  request.set_password("wrong");
  EXPECT_EQ(Ask("Authenticate", request), "3 etcdserver: authentication failed, invalid user ID or password");
  users_.is_enabled = false;
  EXPECT_EQ(Ask("Authenticate", request), "9 etcdserver: authentication is not enabled");
}

// Go's client ends its watches after another code, and after any of etcd's own texts.
TEST_F(AuthTest, ATransientFailureOfALoginOrATokenIsOneThatClientsRetry) {
  const auto log_in = [this](const Headers& headers) {
    const int status = client_.Unary(Path("Authenticate"), pb::AuthenticateRequest(),
                                     static_cast<pb::AuthenticateResponse*>(nullptr), headers);
    return std::to_string(status) + " " + client_.last_message;
  };
  const std::string retry = "14 cannot check the credentials now: ";
  const Headers go = {{"client-api-version", "3.7"}, {"grpc-timeout", "1900m"}};
  users_.is_overloaded = true;
  EXPECT_EQ(log_in({}), retry + "the queue is full");
  EXPECT_EQ(Read({{"token", "alice@7@key"}}), retry + "the queue is full");

  users_.secret_failure = KW_DETAIL_TOO_MANY_REQUESTS;
  EXPECT_EQ(log_in(go), retry + "etcdserver: too many requests");
  EXPECT_EQ(Read({{"token", "alice@7@key"}}), retry + "etcdserver: too many requests");
  users_.secret_failure = KW_DETAIL_TIMEOUT;
  EXPECT_EQ(log_in(go), retry + "etcdserver: request timed out");
  EXPECT_EQ(log_in({}), "14 etcdserver: request timed out");
}

TEST_F(AuthTest, PasswordsAreSealedBeforeTheKernelSeesThem) {
  pb::AuthUserAddRequest add;
  add.set_name("alice");
  add.set_password("secret");
  add.set_hashedpassword("ignored");
  EXPECT_EQ(Ask("UserAdd", add), "20 name=alice secret=sealed:secret role= flags=0");
  add.set_password(std::string(73, 'x'));
  EXPECT_EQ(Ask("UserAdd", add), "2 bcrypt: password length exceeds 72 bytes");
  add.mutable_options()->set_no_password(true);
  EXPECT_EQ(Ask("UserAdd", add), "20 name=alice secret= role= flags=1");
  add.clear_name();
  EXPECT_EQ(Ask("UserAdd", add), "3 etcdserver: user name is empty");

  pb::AuthUserChangePasswordRequest change;
  change.set_name("alice");
  change.set_password("new");
  EXPECT_EQ(Ask("UserChangePassword", change), "24 name=alice secret=sealed:new role= flags=0");
  change.clear_password();
  EXPECT_EQ(Ask("UserChangePassword", change), "24 name=alice secret= role= flags=0");
  change.set_hashedpassword("YWJjZA==");
  EXPECT_EQ(Ask("UserChangePassword", change), "24 name=alice secret=abcd role= flags=0");
  change.set_hashedpassword("YWJj\nZA==\n");
  EXPECT_EQ(Ask("UserChangePassword", change), "24 name=alice secret=abcd role= flags=0");
  change.set_hashedpassword("!");
  EXPECT_EQ(Ask("UserChangePassword", change),
            "2 auth: authentication failed, password was given for no password user");
}

// Sealing takes a thread for a tenth of a second, and would refuse these with another text.
TEST_F(AuthTest, NoPasswordIsSealedForWhoMayNotChangeUsers) {
  users_.may_see_users = false;
  pb::AuthUserAddRequest add;
  add.set_name("alice");
  add.set_password(std::string(73, 'x'));
  EXPECT_EQ(Ask("UserAdd", add), "7 etcdserver: permission denied");
  pb::AuthUserChangePasswordRequest change;
  change.set_name("alice");
  change.set_password(std::string(73, 'x'));
  EXPECT_EQ(Ask("UserChangePassword", change), "7 etcdserver: permission denied");
}

TEST_F(AuthTest, OtherRequestsReachTheKernelWhole) {
  EXPECT_EQ(Ask("AuthEnable", pb::AuthEnableRequest()), "17");
  EXPECT_EQ(Ask("AuthDisable", pb::AuthDisableRequest()), "18");
  pb::AuthUserDeleteRequest user;
  user.set_name("alice");
  EXPECT_EQ(Ask("UserDelete", user), "23 name=alice secret= role= flags=0");
  pb::AuthUserGrantRoleRequest grant;
  grant.set_user("alice");
  grant.set_role("reader");
  EXPECT_EQ(Ask("UserGrantRole", grant), "25 name=alice secret= role=reader flags=0");
  pb::AuthUserRevokeRoleRequest revoke;
  revoke.set_name("alice");
  revoke.set_role("reader");
  EXPECT_EQ(Ask("UserRevokeRole", revoke), "26 name=alice secret= role=reader flags=0");
  pb::AuthRoleAddRequest role;
  role.set_name("reader");
  EXPECT_EQ(Ask("RoleAdd", role), "27 name=reader");
  pb::AuthRoleDeleteRequest gone;
  gone.set_role("reader");
  EXPECT_EQ(Ask("RoleDelete", gone), "30 name=reader");
  pb::AuthRoleGrantPermissionRequest allow;
  allow.set_name("reader");
  EXPECT_EQ(Ask("RoleGrantPermission", allow), "31 name=reader");
  allow.mutable_perm()->set_permtype(authpb::Permission::WRITE);
  allow.mutable_perm()->set_key("a");
  allow.mutable_perm()->set_range_end("b");
  EXPECT_EQ(Ask("RoleGrantPermission", allow), "31 name=reader permission=1[a,b]");
  pb::AuthRoleRevokePermissionRequest deny;
  deny.set_role("reader");
  deny.set_key("a");
  EXPECT_EQ(Ask("RoleRevokePermission", deny), "32 name=reader permission=0[a,]");
}

TEST_F(AuthTest, ListsAreAnsweredWhole) {
  pb::AuthStatusResponse status;
  ASSERT_EQ(client_.Unary(Path("AuthStatus"), pb::AuthStatusRequest(), &status), 0);
  EXPECT_TRUE(status.enabled());
  EXPECT_EQ(status.authrevision(), 1u);
  pb::AuthUserGetRequest get;
  get.set_name("alice");
  pb::AuthUserGetResponse user;
  ASSERT_EQ(client_.Unary(Path("UserGet"), get, &user), 0);
  EXPECT_EQ(user.roles_size(), 2);
  pb::AuthUserListResponse users;
  ASSERT_EQ(client_.Unary(Path("UserList"), pb::AuthUserListRequest(), &users), 0);
  EXPECT_EQ(users.users(1), "two");
  pb::AuthRoleListResponse roles;
  ASSERT_EQ(client_.Unary(Path("RoleList"), pb::AuthRoleListRequest(), &roles), 0);
  EXPECT_EQ(roles.roles(0), "one");
  pb::AuthRoleGetResponse role;
  ASSERT_EQ(client_.Unary(Path("RoleGet"), pb::AuthRoleGetRequest(), &role), 0);
  ASSERT_EQ(role.perm_size(), 1);
  EXPECT_EQ(role.perm(0).permtype(), authpb::Permission::READWRITE);
  EXPECT_EQ(role.perm(0).range_end(), "b");
}

}  // namespace
}  // namespace keyway::api_etcd::testing
