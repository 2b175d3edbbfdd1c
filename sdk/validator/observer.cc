// SPDX-License-Identifier: Apache-2.0
//
// What keyway.observer/1 and keyway.request-observer/1 promise.
#include "keyway/observer.h"

#include "observed.h"
#include "running.h"
#include "subject.h"

namespace keyway::validator {
namespace {

class ObserverTest : public ::testing::Test {
 protected:
  void Start(const kw_descriptor& descriptor) {
    ASSERT_EQ(running_.Start(descriptor), KW_OK) << running_.error.text;
  }

  Running running_;
};

class Observer : public ObserverTest {
 protected:
  struct Page {
    std::string text;
    size_t bytes_max = SIZE_MAX;
  };
  int32_t Render(Page* page) {
    const kw_field label = {"method", Slice("put")};
    const double bounds[] = {0.1, 1};
    const uint64_t buckets[] = {3, 2, 1};
    const kw_sample samples[] = {{"test_requests_total", "Requests.", &label, 1, KW_METRIC_COUNTER, 0, 7},
                                 {"test_leader", "Whether it leads.", nullptr, 0, KW_METRIC_GAUGE, 0, 1},
                                 {"test_seconds", "Time.", nullptr, 0, 2, 0, 0, bounds, buckets, 2, 4.5}};
    kw_writer writer = {page, [](void* self, kw_slice bytes) -> int32_t {
                          auto* out = static_cast<Page*>(self);
                          out->text += View(bytes);
                          return out->text.size() > out->bytes_max ? KW_ABORTED : KW_OK;
                        }};
    const auto table = TableOf<kw_observer>(running_.plugin, KW_OBSERVER);
    return table.render(running_.plugin, samples, std::size(samples), &writer, &running_.error);
  }
};

PROMISE(Observer, KeepsTheContract,
        "abi.h: the rules for threads, lifetimes, result codes and errors (see RULES.md)") {
  Start(CheckedProvider(KW_OBSERVER));
  Page page;
  if (!HasFailure()) Render(&page);
}

PROMISE(Observer, RendersEverySample, "render: writes the text form of the samples") {
  Start(Provider(KW_OBSERVER));
  if (HasFailure()) return;
  Page page;
  ASSERT_EQ(Render(&page), KW_OK) << running_.error.text;
  for (const char* name : {"test_requests_total", "test_leader", "test_seconds", "put"}) {
    EXPECT_NE(page.text.find(name), std::string::npos) << name << " is missing";
  }
}

PROMISE(Observer, EndsWhenItsReaderHasGone,
        "kw_writer: if the writer fails, render() stops and returns its code") {
  Start(Provider(KW_OBSERVER));
  if (HasFailure()) return;
  Page page = {"", 0};
  EXPECT_EQ(Render(&page), KW_ABORTED);
}

class RequestObserver : public ObserverTest {
 protected:
  size_t Observe(size_t count) { return ObserveAll(running_.plugin, count, flags.time_limit_s * 500); }
};

PROMISE(RequestObserver, KeepsTheContract,
        "abi.h: the rules for threads, lifetimes, result codes and errors (see RULES.md)") {
  Start(CheckedProvider(KW_REQUEST_OBSERVER));
  if (!HasFailure()) Observe(100);
}

PROMISE(RequestObserver, TakesAllRequestsInTheEnd,
        "observe: returns the number of accepted requests, and eventually accepts all") {
  Start(Provider(KW_REQUEST_OBSERVER));
  if (HasFailure()) return;
  EXPECT_EQ(Observe(20000), 0u) << "observe() never accepted some requests";
}

}  // namespace
}  // namespace keyway::validator
