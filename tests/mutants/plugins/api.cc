// SPDX-License-Identifier: Apache-2.0
//
// mutant-api: keyway.api/1 in front of the real API plugin. Beside that it asks the kernel for one range
// and the host for an identity and for TLS material, rightly or with one defect. See mutants.md for the
// list.
#include <netinet/in.h>
#include <sys/socket.h>

#include <atomic>
#include <csignal>
#include <thread>

#include "keyway/kernel.h"
#include "mutant.h"

KW_PLUGIN_MANIFEST(
    "id=mutant-api;version=0.1.0;abi=1.0;license=Apache-2.0;stability=alpha;provides=keyway.api/1;"
    "needs=keyway.kernel/1,keyway.clock/1,keyway.log/1,keyway.metrics/1,keyway.exposition/1,"
    "keyway.identity/1");

namespace keyway::mutants {
namespace {

const kw_kernel* kernel = nullptr;  // Asked for in create(), and used from start() on.
const kw_identity& Identity() { return *static_cast<const kw_identity*>(me.host->get(me.host, KW_IDENTITY)); }

std::thread worker;
std::atomic<int> answers{0};
std::atomic<kw_reply*> last_reply{nullptr};
kw_range_request request = {};
// The second is for a defect: in one call, or the first might be done between two.
kw_request* const requests[] = {&request.req, &request.req};

void Done(kw_request*, int32_t, const kw_error*, kw_reply* reply) {
  if (me.is("throws-in-done")) throw std::runtime_error("a mutant's done");
  last_reply = reply;
  answers.fetch_add(1);
  answers.notify_all();
}

void Prepare() {
  request = {};
  request.req.size = sizeof request;
  request.req.kind = me.is("submits-garbage") ? 99 : KW_REQ_RANGE;
  request.req.flags = KW_REQ_SERIALIZABLE;
  request.req.caller.kind = me.is("submits-for-nobody") ? 0 : KW_CALLER_INTERNAL;
  request.req.done = Done;
  static const uint8_t kKey[] = {'k'};
  request.range.key = {kKey, 1};
}

// The done() of one holds up that of the other until the verdict ends the process, whichever thread runs first.
void SubmitWhatIsNotDone() {
  if (last_reply == nullptr) return;  // There is no node, and so no verdict.
  static std::vector<kw_range_request> both(2, request);
  std::vector<kw_request*> pointers;
  for (kw_range_request& each : both) {
    each.req.done = [](kw_request*, int32_t, const kw_error*, kw_reply*) {
      while (true) std::this_thread::sleep_for(std::chrono::hours(1));
    };
    pointers.push_back(&each.req);
  }
  kernel->submit(me.host, pointers.data(), pointers.size());
}

void Authenticated(kw_completion* completion, int32_t, const kw_error*) {
  auto* count = static_cast<std::atomic<int>*>(completion->ctx);
  count->fetch_add(1);
}

void AskIdentity() {
  static kw_evidence evidence = {};
  static kw_principal principal = {};
  static kw_completion completion = {};
  static std::atomic<int> fired{0};
  evidence.size = sizeof evidence;
  evidence.kind = KW_EVIDENCE_X509;
  principal.size = sizeof principal;
  completion.done = Authenticated;
  completion.ctx = &fired;
  Identity().authenticate(me.host, &evidence, &principal, &completion);
  kw_tls* tls = nullptr;
  kw_error error = NoError();
  if (Identity().tls(me.host, "material", &tls, &error) != KW_OK || tls == nullptr) return;
  if (me.is("leaks-tls-material")) return;
  tls->release(tls);
  if (me.is("releases-twice")) tls->release(tls);
}

void Work() {
  if (me.is("throws-on-its-own-thread")) throw std::runtime_error("a mutant's thread");
  if (me.is("makes-a-histogram-on-its-own-thread")) {
    const auto* metrics = static_cast<const kw_metrics*>(me.host->get(me.host, KW_METRICS));
    const double bounds[] = {1};
    metrics->histogram(me.host, "mutant_seconds", "help", nullptr, 0, bounds, 1);
  }
  Prepare();
  kernel->submit(me.host, requests, me.is("submits-twice") ? 2 : 1);
  answers.wait(0);
  kw_reply* reply = last_reply;
  if (reply == nullptr || me.is("leaks-a-reply")) return;
  reply->release(reply);
  if (me.is("uses-a-reply-after-release")) {
    static std::atomic<int64_t> sum;
    sum += reply->revision;
  }
}

// A port whose clients are waited for when it stops.
int port = -1;
std::thread client_thread;
void Listen() {
  sockaddr_in address = {};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  port = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  ::bind(port, reinterpret_cast<const sockaddr*>(&address), sizeof address);
  ::listen(port, 8);
  client_thread = std::thread([] {
    char byte;
    const int client = ::accept(port, nullptr, nullptr);
    if (client >= 0 && me.is("ignores-a-signal-for-a-client")) ::signal(SIGHUP, SIG_IGN);
    while (client >= 0 && me.is("waits-for-its-clients") && ::recv(client, &byte, 1, 0) > 0) {
    }
  });
}

int32_t Start(kw_plugin*, kw_error* error) {
  const int32_t code = me.inner->start(me.inner, error);
  if (code != KW_OK) return code;
  if (me.is("ignores-a-signal")) ::signal(SIGHUP, SIG_IGN);
  AskIdentity();
  answers = 0;
  last_reply = nullptr;
  worker = std::thread(Work);
  if (me.is("waits-for-its-clients") || me.is("ignores-a-signal-for-a-client")) Listen();
  return code;
}
void Stop(kw_plugin*) {
  worker.join();
  if (port >= 0) ::shutdown(port, SHUT_RDWR);  // Ends accept().
  if (port >= 0) client_thread.join();
  me.inner->stop(me.inner);
  if (me.is("stops-before-done")) SubmitWhatIsNotDone();
}
void Destroy(kw_plugin*) {
  if (me.is("submits-after-stop") && answers != 0) {  // It was started.
    Prepare();
    kernel->submit(me.host, requests, 1);
  }
  me.inner->destroy(me.inner);
}

int32_t CreateApi(const kw_host* host, const kw_config_item* items, size_t count, kw_plugin** out,
                  kw_error* error) {
  kernel = static_cast<const kw_kernel*>(host->get(host, KW_KERNEL));
  me.plugin = {sizeof(kw_plugin), 0, nullptr, Start, Stop, Destroy, [](kw_plugin*, const char* id) {
                 return me.inner->get(me.inner, id);
               }};
  return Create(&me, host, items, count, out, error);
}

constexpr kw_config_field kFields[] = {{"listen", "strings", "[]", "of the real plugin"},
                                       {"real", "path", nullptr, "the real plugin"},
                                       {"mutant", "string", "none", "the defect"}};
constexpr const char* kProvides[] = {KW_API, nullptr};
constexpr const char* kNeeds[] = {KW_KERNEL,     KW_CLOCK,    KW_LOG, KW_METRICS,
                                  KW_EXPOSITION, KW_IDENTITY, nullptr};
constexpr kw_descriptor kDescriptor = {sizeof(kw_descriptor),
                                       KW_ABI_MAJOR,
                                       0,
                                       "mutant-api",
                                       "0.1.0",
                                       "Apache-2.0",
                                       "alpha",
                                       kProvides,
                                       kNeeds,
                                       kFields,
                                       3,
                                       CreateApi};

}  // namespace
}  // namespace keyway::mutants

KW_PLUGIN_ENTRY(mutant_api) {
  static constexpr const kw_descriptor* kPlugins[] = {&keyway::mutants::kDescriptor};
  static constexpr kw_entry kEntry = {sizeof(kw_entry), KW_ABI_MAJOR, KW_ABI_MINOR, kPlugins, 1};
  return &kEntry;
}
