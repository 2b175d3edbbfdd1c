// SPDX-License-Identifier: Apache-2.0
//
// One test a rule of checked_transport.h, checked_identity.h and checked_host.h.
#include <gtest/gtest.h>
#include <unistd.h>

#include <atomic>
#include <cstring>
#include <functional>
#include <thread>

#include "crash.h"
#include "testing/fakes_test_util.h"
#include "instance_check.h"

namespace keyway::check {
namespace {

const ::testing::ExitedWithCode kCondemned(kExitBrokenPlugin);

// ---- transport -----------------------------------------------------------------------------------

const kw_transport_sink* given_sink = nullptr;
std::function<size_t(const kw_frame*, size_t)> sending;
std::function<void()> in_sink;
int frames_received = 0;

class TransportCheck : public ::testing::Test {
 protected:
  void SetUp() override {
    test_thread = KW_THREAD_CONTROL;
    InstallCrashHandlers();
    table_.size = sizeof table_;
    table_.frame_bytes_max = 4 << 20;
    table_.listen = [](kw_plugin*, uint64_t, const char*, const char* const*, size_t,
                       const kw_transport_sink* sink, kw_error*) {
      given_sink = sink;
      return KW_OK + 0;
    };
    table_.set_peers = [](kw_plugin*, uint64_t, const kw_peer*, size_t, kw_error*) { return KW_OK + 0; };
    table_.send = [](kw_plugin*, const kw_frame* frames, size_t count) { return sending(frames, count); };
    table_.stats = [](kw_plugin*, uint64_t, kw_transport_stats*) { return KW_NOT_FOUND + 0; };
    sending = [](const kw_frame*, size_t count) { return count; };
    in_sink = nullptr;
    sink_.size = sizeof sink_;
    sink_.frames = [](void*, const kw_frame*, size_t) {
      ++frames_received;
      if (in_sink) in_sink();
    };
    sink_.peer_state = [](void*, uint64_t, uint32_t, kw_slice) {};
  }
  void Make(Level level) {
    subject_ = Subject::Make("transport-x", level, TestSupervisor());
    checked_ = std::make_unique<CheckedTransport>(subject_, &plugin_, table_, &facade_);
    const char* urls[] = {"http://h:1"};
    ASSERT_EQ(checked_->table().listen(&facade_.plugin, 1, "token", urls, 1, &sink_, &error_), KW_OK);
  }
  size_t Send() {
    const kw_frame frame = {2, KW_LANE_BULK, 0, Slice("head"), Slice("body")};
    return checked_->table().send(&facade_.plugin, &frame, 1);
  }
  static void Receive(uint32_t lane = 0, std::string_view body = "") {
    const kw_frame frame = {2, lane, 0, Slice("head"), body.empty() ? kw_slice{} : Slice(body)};
    given_sink->frames(given_sink->self, &frame, 1);
  }

  kw_plugin plugin_{};
  Facade facade_;
  kw_transport table_{};
  kw_transport_sink sink_{};
  kw_error error_{sizeof(kw_error)};
  Subject* subject_ = nullptr;
  std::unique_ptr<CheckedTransport> checked_;
};

TEST_F(TransportCheck, KeepsQuietAboutAGoodTransport) {
  for (Level level : {Level::kCheap, Level::kFull}) {
    Make(level);
    const char* urls[] = {"http://h:1"};
    const kw_peer peer = {2, urls, 1};
    EXPECT_EQ(checked_->table().set_peers(&facade_.plugin, 1, &peer, 1, &error_), KW_OK);
    EXPECT_EQ(Send(), 1u);
    frames_received = 0;
    std::thread other([] { Receive(); });
    other.join();
    Receive();
    EXPECT_EQ(frames_received, 2);
    kw_transport_stats stats;
    EXPECT_EQ(checked_->table().stats(&facade_.plugin, 3, &stats), KW_NOT_FOUND);
  }
}

TEST_F(TransportCheck, TakenWithinGiven) {
  Make(Level::kCheap);
  sending = [](const kw_frame*, size_t count) { return count + 4; };
  EXPECT_EXIT(Send(), kCondemned,
              "plugin transport-x broke the contract: transport.send reported accepting 5 frames out of 1 "
              "\\(rule taken-within-given\\)");
}

TEST_F(TransportCheck, SerialForOnePeer) {
  Make(Level::kCheap);
  in_sink = [] { Receive(); };  // A second call while the first has not returned.
  EXPECT_EXIT(Receive(), kCondemned, "transport-sink.frames .* for peer 2 \\(rule serial-for-one-peer\\)");
}

TEST_F(TransportCheck, SoundFrames) {
  Make(Level::kCheap);
  EXPECT_EXIT(Receive(5), kCondemned, "in lane 5 \\(rule sound-frames\\)");
  EXPECT_EXIT(Receive(0, "body"), kCondemned, "rule sound-frames");
  EXPECT_EXIT(given_sink->peer_state(given_sink->self, 2, 9, {}), kCondemned,
              "the invalid state 9 \\(rule sound-frames");
}

TEST_F(TransportCheck, NoCallAfterStop) {
  Make(Level::kCheap);
  subject_->SetStopped();
  EXPECT_EXIT(Receive(), kCondemned, "transport-sink.frames .*\\(rule no-call-after-stop\\)");
}

TEST_F(TransportCheck, ArgumentLifetime) {
  Make(Level::kFull);
  static const kw_frame* kept = nullptr;
  sending = [](const kw_frame* frames, size_t count) {
    kept = frames;
    return count;
  };
  Send();
  EXPECT_EXIT(
      {
        volatile uint64_t peer = kept->peer;
        (void)peer;
      },
      kCondemned, "transport.send used an argument .*\\(rule argument-lifetime\\)");
}

// ---- authenticator -------------------------------------------------------------------------------

TEST(AuthenticatorCheck, PrincipalWithinBounds) {
  for (Level level : {Level::kCheap, Level::kFull}) {
    static uint32_t length = 8;
    kw_plugin plugin{};
    Facade facade;
    kw_authenticator table{};
    table.size = sizeof table;
    table.authenticate = [](kw_plugin*, const kw_evidence*, kw_principal* out, kw_completion* completion) {
      out->len = length;
      if (length % 2 == 0) return KW_OK + 0;
      completion->done(completion, KW_OK, nullptr);
      return KW_PENDING + 0;
    };
    CheckedAuthenticator checked(Subject::Make("auth-x", level, TestSupervisor()), &plugin, table, &facade);
    kw_evidence evidence{sizeof(kw_evidence)};
    kw_principal principal{sizeof(kw_principal)};
    kw_completion completion{};
    completion.done = [](kw_completion*, int32_t, const kw_error*) {};
    const auto ask = [&] {
      return checked.table().authenticate(&facade.plugin, &evidence, &principal, &completion);
    };
    length = 8;
    EXPECT_EQ(ask(), KW_OK);
    length = 9;
    EXPECT_EQ(ask(), KW_PENDING);
    length = 300;
    EXPECT_EXIT(ask(), kCondemned,
                "returned a principal of 300 bytes; 248 is the maximum "
                "\\(rule principal-within-bounds\\)");
    length = 301;
    EXPECT_EXIT(ask(), kCondemned, "rule principal-within-bounds");
  }
}

// The seal begins last and has the same deadline, so a verdict on it shows that the two logins got none.
void HangInLoginsAndThenInASeal() {
  static std::atomic<bool> is_in_login = false;
  kw_plugin plugin{};
  Facade facade;
  kw_authenticator table{};
  table.size = sizeof table;
  table.authenticate = [](kw_plugin*, const kw_evidence*, kw_principal*, kw_completion*) { return KW_PENDING + 0; };
  table.seal = [](kw_plugin*, kw_slice, kw_credential*, kw_completion*) { return KW_PENDING + 0; };
  table.login = [](kw_plugin*, const kw_login*, kw_login_result*, kw_error*) -> int32_t {
    is_in_login = true;
    while (true) pause();
  };
  CheckedAuthenticator checked(Subject::Make("auth-x", Level::kCheap, TestSupervisor()), &plugin, table, &facade);
  const kw_evidence evidence{sizeof(kw_evidence), KW_EVIDENCE_PASSWORD};
  kw_principal principal{sizeof(kw_principal)};
  const kw_login login{sizeof(kw_login)};
  kw_credential sealed{};
  kw_completion completions[2] = {};
  checked.table().authenticate(&facade.plugin, &evidence, &principal, &completions[0]);
  std::thread([&] { checked.table().login(&facade.plugin, &login, nullptr, nullptr); }).detach();
  while (!is_in_login) std::this_thread::yield();
  Watchdog watchdog(Logger(), {.stop_ns = 100'000'000, .disk_stop_ns = 100'000'000});
  watchdog.Add(&checked.pending());
  checked.table().seal(&facade.plugin, {}, &sealed, &completions[1]);
  while (true) pause();
}

TEST(AuthenticatorCheck, AHungLoginDoesNotEndTheNode) {
  EXPECT_EXIT(HangInLoginsAndThenInASeal(), kCondemned, "authenticator.seal has not called done");
}

TEST(AuthenticatorCheck, SoundMaterial) {
  static kw_tls material;
  kw_plugin plugin{};
  Facade facade;
  kw_authenticator table{};
  table.tls = [](kw_plugin*, const char*, kw_tls** out, kw_error*) {
    *out = &material;
    return KW_OK + 0;
  };
  CheckedAuthenticator checked(Subject::Make("auth-x", Level::kCheap, TestSupervisor()), &plugin, table,
                               &facade);
  material = {sizeof(kw_tls)};
  material.chain = Slice("chain");
  material.release = [](kw_tls*) {};
  kw_tls* tls = nullptr;
  EXPECT_EXIT(checked.table().tls(&facade.plugin, "peer-server", &tls, nullptr), kCondemned,
              "authenticator.tls returned invalid TLS material .*\\(rule sound-material\\)");
}

TEST(AuthenticatorCheck, MaterialIsKept) {
  static std::string key = "key";
  static kw_tls material;
  kw_plugin plugin{};
  Facade facade;
  kw_authenticator table{};
  table.tls = [](kw_plugin*, const char*, kw_tls** out, kw_error*) {
    *out = &material;
    return KW_OK + 0;
  };
  CheckedAuthenticator checked(Subject::Make("auth-x", Level::kFull, TestSupervisor()), &plugin, table,
                               &facade);
  material = {sizeof(kw_tls)};
  material.key = Slice(key);
  material.release = [](kw_tls*) {};
  kw_tls* tls = nullptr;
  ASSERT_EQ(checked.table().tls(&facade.plugin, "peer-server", &tls, nullptr), KW_OK);
  key[0] = 'X';
  EXPECT_EXIT(tls->release(tls), kCondemned,
              "plugin auth-x broke the contract: authenticator.tls changed .*\\(rule results-keep\\)");
  key[0] = 'k';
  tls->release(tls);
}

TEST(ObserverCheck, NoException) {
  kw_plugin plugin{};
  Facade facade;
  kw_observer table{};
  table.render = [](kw_plugin*, const kw_sample*, size_t, kw_writer*, kw_error*) -> int32_t { throw 1; };
  CheckedObserver checked(Subject::Make("metrics-x", Level::kCheap, TestSupervisor()), &plugin, table,
                          &facade);
  EXPECT_EXIT(checked.table().render(&facade.plugin, nullptr, 0, nullptr, nullptr), kCondemned,
              "observer.render threw .*\\(rule no-exception\\)");
}

TEST(RequestObserverCheck, TakesWhatIsOffered) {
  kw_plugin plugin{};
  Facade facade;
  kw_request_observer table{};
  table.observe = [](kw_plugin*, const kw_observed* const*, size_t count) { return count + 1; };
  CheckedRequestObserver checked(Subject::Make("audit-x", Level::kCheap, TestSupervisor()), &plugin, table,
                                 &facade);
  EXPECT_EXIT(
      checked.table().observe(&facade.plugin, nullptr, 2), kCondemned,
      "request-observer.observe reported accepting 3 requests out of 2 \\(rule takes-what-is-offered\\)");
}

TEST(RequestObserverCheck, ArgumentLifetime) {
  InstallCrashHandlers();
  kw_plugin plugin{};
  Facade facade;
  kw_request_observer table{};
  static const volatile uint8_t* kept = nullptr;
  table.observe = [](kw_plugin*, const kw_observed* const* requests, size_t count) {
    EXPECT_EQ(requests[0]->caller.address.ptr[1], 't');  // The trace stands behind it.
    kept = requests[0]->touches[0].key.ptr;
    EXPECT_EQ(*kept + 0, 'a');
    return count;
  };
  CheckedRequestObserver checked(Subject::Make("audit-x", Level::kFull, TestSupervisor()), &plugin, table,
                                 &facade);
  const uint8_t bytes[] = {'a', 't'};
  const kw_touch touch{.key = {bytes, 1}};
  const kw_observed request{
      .caller = {.trace_bytes = 1, .address = {bytes, 1}}, .touches = &touch, .touch_count = 1};
  const kw_observed* const requests[] = {&request};

  ASSERT_EQ(checked.table().observe(&facade.plugin, requests, 1), 1u);

  EXPECT_EXIT(std::exit(*kept), kCondemned,
              "request-observer.observe used an argument .*\\(rule argument-lifetime\\)");
}

// ---- services of the host ------------------------------------------------------------------------

std::vector<kw_request*> in_kernel;
const kw_watch_sink* kernel_sink = nullptr;

// A host with keyway.kernel/1, identity and metrics, and the one that a plugin gets in its place.
class HostCheckTest : public ::testing::Test {
 protected:
  void SetUp() override {
    test_thread = KW_THREAD_CONTROL;
    InstallCrashHandlers();
    in_kernel.clear();
    kernel_.size = sizeof kernel_;
    kernel_.submit = [](const kw_host*, kw_request* const* requests, size_t count) {
      in_kernel.insert(in_kernel.end(), requests, requests + count);
    };
    kernel_.hold_record = kernel_.release_record = [](const kw_host*, kw_slice) {};
    kernel_.watch_open = [](const kw_host*, const kw_watch* watch) -> uint64_t {
      kernel_sink = watch->sink;
      return 7;
    };
    identity_.size = sizeof identity_;
    identity_.tls = [](const kw_host* host, const char*, kw_tls** out, kw_error*) {
      *out = static_cast<HostCheckTest*>(host->self)->material_;
      return KW_OK + 0;
    };
    metrics_.size = sizeof metrics_;
    metrics_.histogram = [](const kw_host*, const char*, const char*, const kw_field*, size_t, const double*,
                            size_t) -> uint64_t* { return nullptr; };
    real_ = {sizeof(kw_host),
             KW_ABI_MAJOR,
             KW_ABI_MINOR,
             this,
             "test",
             [](const kw_host* host, const char* id) -> const void* {
               const auto& self = *static_cast<const HostCheckTest*>(host->self);
               if (std::string_view(id) == KW_KERNEL) return &self.kernel_;
               if (std::string_view(id) == KW_IDENTITY) return &self.identity_;
               return std::string_view(id) == KW_METRICS ? &self.metrics_ : nullptr;
             }};
    request_.req.size = sizeof request_;
    request_.req.kind = KW_REQ_RANGE;
    request_.req.caller.kind = KW_CALLER_ANONYMOUS;
    request_.req.ctx = this;
    request_.req.done = [](kw_request* request, int32_t, const kw_error*, kw_reply* reply) {
      static_cast<HostCheckTest*>(request->ctx)->reply_ = reply;
    };
  }
  void Make(Level level) {
    subject_ = Subject::Make("api-x", level, TestSupervisor());
    check_ = std::make_unique<HostCheck>(subject_, &real_);
  }
  // As the plugin gets it.
  template <typename Table>
  const Table& Service(const char* id) {
    return *HostService<Table>(check_->host(), id);
  }
  void Submit() {
    kw_request* const requests[] = {&request_.req};
    Service<kw_kernel>(KW_KERNEL).submit(check_->host(), requests, 1);
  }
  // As the kernel would, with a reply of two records.
  void Answer() {
    static const kw_slice kRecords[] = {Slice("first"), Slice("second")};
    static kw_op_result result;
    result = {KW_OP_RANGE, 0, 2, kRecords, 2, nullptr, 0};
    inner_ = {};
    inner_.size = sizeof inner_;
    inner_.revision = 42;
    inner_.results = &result;
    inner_.result_count = 1;
    inner_.release = [](kw_reply* reply) { reply->revision = -1; };
    kw_request* request = in_kernel.back();
    in_kernel.pop_back();
    request->done(request, KW_OK, nullptr, &inner_);
  }

  kw_host real_{};
  kw_kernel kernel_{};
  kw_identity identity_{};
  kw_metrics metrics_{};
  kw_tls* material_ = nullptr;  // What the authenticator gives.
  kw_range_request request_{};
  kw_reply inner_{};
  kw_reply* reply_ = nullptr;
  Subject* subject_ = nullptr;
  std::unique_ptr<HostCheck> check_;
};

TEST_F(HostCheckTest, KeepsQuietAboutAGoodPlugin) {
  for (Level level : {Level::kCheap, Level::kFull}) {
    Make(level);
    for (int i = 0; i < 3; ++i) {
      Submit();
      Answer();
      EXPECT_EQ(reply_->revision, 42);
      EXPECT_EQ(View(reply_->results[0].records[1]), "second");
      reply_->release(reply_);
      EXPECT_EQ(inner_.revision, -1) << "the kernel's own reply is released";
    }
    check_->CheckStopped();
  }
}

TEST_F(HostCheckTest, SoundRequest) {
  Make(Level::kCheap);
  request_.req.kind = 99;
  EXPECT_EXIT(Submit(), kCondemned,
              "plugin api-x broke the contract: kernel.submit was given a request of kind 99 .*"
              "\\(rule sound-request\\)");
}

TEST_F(HostCheckTest, NamesItsCaller) {
  Make(Level::kCheap);
  request_.req.caller = {};
  EXPECT_EXIT(Submit(), kCondemned,
              "kernel.submit was given a caller of kind 0 .*\\(rule names-its-caller\\)");
  request_.req.caller = {KW_CALLER_USER, 0, {}};
  EXPECT_EXIT(Submit(), kCondemned, "of kind 2 with a name of 0 bytes \\(rule names-its-caller\\)");
  request_.req.caller = {KW_CALLER_ANONYMOUS, 0, Slice("alice")};
  EXPECT_EXIT(Submit(), kCondemned, "of kind 1 with a name of 5 bytes \\(rule names-its-caller\\)");
  const kw_watch_sink sink = {nullptr, [](void*, kw_delivery*) {}};
  kw_watch watch{};
  watch.size = sizeof watch;
  watch.sink = &sink;
  EXPECT_EXIT(Service<kw_kernel>(KW_KERNEL).watch_open(check_->host(), &watch), kCondemned,
              "kernel.watch_open was given .*\\(rule names-its-caller\\)");
}

TEST_F(HostCheckTest, NoCallAfterStop) {
  Make(Level::kCheap);
  subject_->SetStopped();
  EXPECT_EXIT(Submit(), kCondemned, "kernel.submit was called after stop.*\\(rule no-call-after-stop\\)");
}

TEST_F(HostCheckTest, NoCallBeforeStart) {
  Make(Level::kCheap);
  subject_->SetUnstarted(true);
  EXPECT_EXIT(Submit(), kCondemned, "kernel.submit was called before start.*\\(rule no-call-before-start\\)");
}

TEST_F(HostCheckTest, RequestOwnedByKernel) {
  Make(Level::kFull);
  Submit();
  EXPECT_EXIT(Submit(), kCondemned, "rule request-owned-by-kernel");
  EXPECT_EXIT(check_->CheckStopped(), kCondemned, "1 requests still pending \\(rule done-before-stop");
  Answer();
  EXPECT_EXIT(check_->CheckStopped(), kCondemned, "1 replies .*\\(rule released-before-stop\\)");
  reply_->release(reply_);
}

TEST_F(HostCheckTest, ReplyIsNotReadAfterItsRelease) {
  Make(Level::kFull);
  Submit();
  Answer();
  reply_->release(reply_);
  EXPECT_EXIT(
      {
        volatile int64_t revision = reply_->revision;
        (void)revision;
      },
      kCondemned,
      "plugin api-x broke the contract: reply.release used an argument .*\\(rule argument-lifetime");
  EXPECT_EXIT(reply_->release(reply_), kCondemned, "rule argument-lifetime");
}

TEST_F(HostCheckTest, DoneDoesNotThrow) {
  Make(Level::kFull);
  request_.req.done = [](kw_request*, int32_t, const kw_error*, kw_reply*) { throw 1; };
  // Only the child submits. A request that stayed pending here could share its address with that of a later test.
  EXPECT_EXIT((Submit(), Answer()), kCondemned, "request.done threw .*\\(rule no-exception\\)");
}

TEST_F(HostCheckTest, DeliveriesAreReleasedOnce) {
  Make(Level::kFull);
  static kw_delivery* given = nullptr;
  const kw_watch_sink sink = {nullptr, [](void*, kw_delivery* delivery) { given = delivery; }};
  kw_watch watch{};
  watch.size = sizeof watch;
  watch.caller.kind = KW_CALLER_ANONYMOUS;
  watch.sink = &sink;
  EXPECT_EQ(Service<kw_kernel>(KW_KERNEL).watch_open(check_->host(), &watch), 7u);
  kw_delivery inner{};
  inner.release = [](kw_delivery*) {};
  kernel_sink->deliver(kernel_sink->self, &inner);
  EXPECT_EXIT(check_->CheckStopped(), kCondemned, "1 deliveries .*\\(rule released-before-stop\\)");
  given->release(given);
  EXPECT_EXIT(given->release(given), kCondemned,
              "delivery.release was called twice \\(rule released-once\\)");
  check_->CheckStopped();
}

TEST_F(HostCheckTest, RecordsAreReleasedBeforeStop) {
  Make(Level::kCheap);
  const auto& kernel = Service<kw_kernel>(KW_KERNEL);
  kernel.hold_record(check_->host(), {});
  EXPECT_EXIT(check_->CheckStopped(), kCondemned, "1 records .*\\(rule released-before-stop\\)");
  kernel.release_record(check_->host(), {});
  check_->CheckStopped();
}

TEST_F(HostCheckTest, MaterialIsReleasedOnce) {
  Make(Level::kCheap);
  kw_tls given{sizeof(kw_tls)};
  given.release = [](kw_tls*) {};
  material_ = &given;
  kw_tls* tls = nullptr;
  ASSERT_EQ(Service<kw_identity>(KW_IDENTITY).tls(check_->host(), "peer-server", &tls, nullptr), KW_OK);
  EXPECT_EXIT(check_->CheckStopped(), kCondemned, "1 kw_tls .*\\(rule released-before-stop\\)");
  tls->release(tls);
  EXPECT_EXIT(tls->release(tls), kCondemned, "tls.release was called twice \\(rule released-once\\)");
}

TEST_F(HostCheckTest, HistogramOnTheControlThread) {
  Make(Level::kCheap);
  const auto make = [&] {
    Service<kw_metrics>(KW_METRICS).histogram(check_->host(), "h", "", nullptr, 0, nullptr, 0);
  };
  make();
  test_thread = KW_THREAD_OTHER;
  EXPECT_EXIT(make(), kCondemned,
              "metrics.histogram was called on a thread that is not the control thread "
              "\\(rule called-on-its-thread\\)");
}

TEST(Terminate, NamesTheCallThatItHappenedIn) {
  Subject* subject = Subject::Make("store-x", Level::kCheap, TestSupervisor());
  static constexpr Function kFunction{"kv-store.write"};
  EXPECT_EXIT(
      {
        InstallCrashHandlers();
        const std::function<void()> fails = [] { throw std::runtime_error("oops"); };
        Guarded(*subject, kFunction, [&]() noexcept { fails(); });
      },
      kCondemned, "kv-store.write ended in std::terminate: oops \\(rule no-exception\\)");
}

}  // namespace
}  // namespace keyway::check
