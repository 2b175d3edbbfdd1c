// SPDX-License-Identifier: Apache-2.0
//
// The Watch RPC, message by message, as etcd's semantics have them.
#include "api_fixture.h"
#include "options.h"

namespace keyway::api_etcd::testing {
namespace {

namespace pb = ::etcdserverpb;

TEST(Watch, IdsAreAssignedFromZeroAndMayBeChosen) {
  Api api;
  Client client(api.port());
  WatchClient watch(&client);
  const auto key = [](auto* create) { create->set_key("a"); };
  watch.Create(key);
  watch.Create(key);
  watch.Create([](auto* create) {
    create->set_key("a");
    create->set_watch_id(2);
  });
  watch.Create(key);  // 2 is taken: 3.
  watch.Create([](auto* create) {
    create->set_key("a");
    create->set_watch_id(1);
  });
  // Refusals are answered at once, so they may come before the kernel's answers.
  std::vector<int64_t> ids;
  pb::WatchResponse duplicate;
  for (size_t i = 0; i < 5; ++i) {
    const pb::WatchResponse response = watch.At(i);
    EXPECT_TRUE(response.created());
    if (response.canceled()) {
      duplicate = response;
    } else {
      ids.push_back(response.watch_id());
    }
  }

  EXPECT_EQ(ids, (std::vector<int64_t>{0, 1, 2, 3}));
  EXPECT_EQ(duplicate.watch_id(), -1);
  EXPECT_EQ(duplicate.cancel_reason(), "mvcc: duplicate watch ID provided on the WatchStream");
}

// A turn gives out so many, the next ones the rest.
TEST(Watch, EventsOfThousandsOfWatchesOfOneKeyComeAllAndInOrder) {
  Api api;
  Client client(api.port());
  WatchClient watch(&client);
  constexpr size_t kWatches = 1500, kPuts = 5;
  for (size_t i = 0; i < kWatches; ++i) watch.Create([](auto* create) { create->set_key("a"); });
  ASSERT_TRUE(client.Until([&] { return watch.count() == kWatches; }));

  for (size_t i = 0; i < kPuts; ++i) EXPECT_EQ(PutKey(&client, "a", "1"), 0);
  ASSERT_TRUE(client.Until([&] { return watch.count() == kWatches * (1 + kPuts); }));

  std::map<int64_t, int64_t> last;
  for (const std::string& message : Unframe(client.reply(watch.stream_id()).body)) {
    pb::WatchResponse response;
    ASSERT_TRUE(response.ParseFromString(message));
    if (response.created()) continue;
    int64_t& revision = last[response.watch_id()];
    EXPECT_LT(revision, response.events(0).kv().mod_revision());
    revision = response.events(0).kv().mod_revision();
  }
  EXPECT_EQ(last.size(), kWatches);
}

TEST(Watch, OpeningsDoNotHoldUpTheRenewalsOfLeases) {
  Api api;
  Client client(api.port());
  WatchClient watch(&client);
  api.kernel().PauseAll();
  for (size_t i = 0; i < 2 * kOpeningWatchesMax; ++i)
    watch.Create([](auto* create) { create->set_key("a"); });
  ASSERT_TRUE(client.Until([&] { return api.kernel().open_watches() >= kOpeningWatchesMax; }));

  pb::LeaseKeepAliveRequest renewal;
  renewal.set_id(5);
  client.Open("/etcdserverpb.Lease/LeaseKeepAlive", {}, Frame(renewal.SerializeAsString()), false);

  EXPECT_TRUE(client.Until([&] { return api.kernel().requests_waiting() == 1; }));
  EXPECT_EQ(api.kernel().open_watches(), kOpeningWatchesMax);
  api.kernel().Resume();
  EXPECT_TRUE(client.Until([&] { return watch.count() == 2 * kOpeningWatchesMax; }));
}

TEST(Watch, EventsCarryWhatTheWatchAskedFor) {
  Api api;
  Client client(api.port());
  WatchClient plain(&client);
  plain.Create([](auto* create) { create->set_key("a"); });
  EXPECT_TRUE(plain.At(0).created());
  EXPECT_EQ(plain.At(0).header().revision(), 1);
  WatchClient full(&client);
  full.Create([](auto* create) {
    create->set_key("a");
    create->set_range_end("b");
    create->set_prev_kv(true);
  });
  EXPECT_TRUE(full.At(0).created());
  WatchClient no_put(&client);
  no_put.Create([](auto* create) {
    create->set_key("");
    create->set_range_end(std::string("\0", 1));
    create->add_filters(pb::WatchCreateRequest::NOPUT);
  });
  EXPECT_TRUE(no_put.At(0).created());
  ASSERT_EQ(PutKey(&client, "a", "1"), 0);
  ASSERT_EQ(PutKey(&client, "a", "2"), 0);
  pb::DeleteRangeRequest del;
  del.set_key("a");
  ASSERT_EQ(client.Unary("/etcdserverpb.KV/DeleteRange", del, static_cast<pb::DeleteRangeResponse*>(nullptr)),
            0);

  std::vector<mvccpb::Event> events;
  for (size_t i = 1; events.size() < 3; ++i) {
    const pb::WatchResponse response = full.At(i);
    EXPECT_EQ(response.watch_id(), 0);
    EXPECT_EQ(response.header().revision(), response.events().rbegin()->kv().mod_revision());
    events.insert(events.end(), response.events().begin(), response.events().end());
  }
  EXPECT_FALSE(events[0].has_prev_kv());
  EXPECT_EQ(events[1].prev_kv().value(), "1");
  EXPECT_EQ(events[1].kv().value(), "2");
  EXPECT_EQ(events[2].type(), mvccpb::Event::DELETE);
  EXPECT_EQ(events[2].kv().mod_revision(), 4);
  EXPECT_EQ(events[2].prev_kv().value(), "2");
  EXPECT_FALSE(plain.At(1).events(0).has_prev_kv());
  const pb::WatchResponse deleted = no_put.At(1);
  ASSERT_EQ(deleted.events_size(), 1);
  EXPECT_EQ(deleted.events(0).type(), mvccpb::Event::DELETE);
}

TEST(Watch, RefusalsAreCreatedAndCanceledAtOnce) {
  Api api;
  Client client(api.port());
  WatchClient watch(&client);
  watch.Create([](auto* create) {
    create->set_key("b");
    create->set_range_end("a");
  });
  pb::WatchResponse response = watch.At(0);
  EXPECT_EQ(response.watch_id(), -1);
  EXPECT_TRUE(response.created() && response.canceled());
  EXPECT_EQ(response.cancel_reason(), "mvcc: watcher range is empty");

  watch.Create([](auto* create) {
    create->set_key("b");
    create->set_range_end("a");  // The revision counts first.
    create->set_start_revision(-1);
  });
  response = watch.At(1);
  EXPECT_EQ(response.watch_id(), -1);
  EXPECT_TRUE(response.created() && response.canceled());
  EXPECT_EQ(response.cancel_reason(), "etcdserver: mvcc: required revision has been compacted");

  watch.Create([](auto* create) { create->set_key("forbidden"); });
  response = watch.At(2);
  EXPECT_EQ(response.watch_id(), -1);
  EXPECT_TRUE(response.created() && response.canceled());
  EXPECT_TRUE(response.cancel_reason().starts_with("rpc error: code = PermissionDenied desc = "));
}

TEST(Watch, ACompactedStartIsCreatedFirstAndThenCanceledWithTheRevision) {
  Api api;
  Client client(api.port());
  for (int i = 0; i < 5; ++i) ASSERT_EQ(PutKey(&client, "a", "v"), 0);
  pb::CompactionRequest compact;
  compact.set_revision(4);
  ASSERT_EQ(client.Unary("/etcdserverpb.KV/Compact", compact, static_cast<pb::CompactionResponse*>(nullptr)),
            0);
  WatchClient watch(&client);
  watch.Create([](auto* create) {
    create->set_key("a");
    create->set_start_revision(2);
  });

  const pb::WatchResponse created = watch.At(0);
  EXPECT_TRUE(created.created());
  EXPECT_FALSE(created.canceled());
  const pb::WatchResponse canceled = watch.At(1);
  EXPECT_FALSE(canceled.created());
  EXPECT_TRUE(canceled.canceled());
  EXPECT_EQ(canceled.watch_id(), 0);
  EXPECT_EQ(canceled.compact_revision(), 4);
  EXPECT_EQ(canceled.cancel_reason(), "");
}

// As with etcd, which keeps such a watch until the client has cancelled it, too.
TEST(Watch, ACompactedWatchKeepsItsStreamFromProgressUntilItIsCancelled) {
  Api api;
  Client client(api.port());
  for (int i = 0; i < 5; ++i) ASSERT_EQ(PutKey(&client, "a", "v"), 0);
  pb::CompactionRequest compact;
  compact.set_revision(4);
  ASSERT_EQ(client.Unary("/etcdserverpb.KV/Compact", compact, static_cast<pb::CompactionResponse*>(nullptr)),
            0);
  WatchClient watch(&client);
  watch.Create([](auto* create) {
    create->set_key("a");
    create->set_start_revision(2);
  });
  EXPECT_EQ(watch.At(1).compact_revision(), 4);
  watch.Create([](auto* create) { create->set_key("a"); });
  EXPECT_EQ(watch.At(2).watch_id(), 1);

  watch.Progress();
  watch.Cancel(0);
  watch.Progress();

  const pb::WatchResponse canceled = watch.At(3);
  EXPECT_EQ(canceled.watch_id(), 0);
  EXPECT_TRUE(canceled.canceled());
  EXPECT_EQ(canceled.compact_revision(), 0);
  EXPECT_EQ(watch.At(4).watch_id(), -1);
}

TEST(Watch, CancelAnswersOnceAndUnknownIdsAreIgnored) {
  Api api;
  Client client(api.port());
  WatchClient watch(&client);
  watch.Create([](auto* create) { create->set_key("a"); });
  EXPECT_TRUE(watch.At(0).created());
  watch.Cancel(99);
  watch.Cancel(0);
  watch.Cancel(0);
  const pb::WatchResponse canceled = watch.At(1);
  EXPECT_TRUE(canceled.canceled());
  EXPECT_EQ(canceled.watch_id(), 0);
  EXPECT_EQ(canceled.cancel_reason(), "");
  EXPECT_EQ(canceled.compact_revision(), 0);
  // No event after that, and the id may be chosen again.
  ASSERT_EQ(PutKey(&client, "a", "1"), 0);
  watch.Create([](auto* create) {
    create->set_key("a");
    create->set_watch_id(7);
  });
  EXPECT_EQ(watch.At(2).watch_id(), 7);
  ASSERT_TRUE(client.Until([&] { return api.kernel().open_watches() == 1; }));
}

TEST(Watch, ACancelThatOvertakesTheCreationStillComesSecond) {
  Api api;
  Client client(api.port());
  WatchClient watch(&client);
  watch.Create([](auto* create) { create->set_key("a"); });
  watch.Cancel(0);
  EXPECT_TRUE(watch.At(0).created());
  EXPECT_FALSE(watch.At(0).canceled());
  EXPECT_TRUE(watch.At(1).canceled());
}

TEST(Watch, ProgressRequestsAreAnsweredForTheWholeStream) {
  Api api;
  Client client(api.port());
  WatchClient watch(&client);
  watch.Progress();  // Without a watch: no answer.
  watch.Create([](auto* create) { create->set_key("a"); });
  EXPECT_TRUE(watch.At(0).created());
  ASSERT_EQ(PutKey(&client, "other", "1"), 0);
  watch.Progress();
  const pb::WatchResponse progress = watch.At(1);
  EXPECT_EQ(progress.watch_id(), -1);
  EXPECT_EQ(progress.header().revision(), 2);
  EXPECT_EQ(progress.events_size(), 0);
  // A watch of the future is not in sync: no answer until it is.
  watch.Create([](auto* create) {
    create->set_key("a");
    create->set_start_revision(100);
  });
  EXPECT_TRUE(watch.At(2).created());
  watch.Progress();
  ASSERT_EQ(PutKey(&client, "a", "1"), 0);
  EXPECT_EQ(watch.At(3).events_size(), 1);
}

TEST(Watch, ProgressNotifyComesByItselfWhenIdle) {
  Api api(ApiOptions{{"watch_progress_notify_interval", "100"}});
  Client client(api.port());
  WatchClient watch(&client);
  watch.Create([](auto* create) { create->set_key("b"); });
  watch.Create([](auto* create) {
    create->set_key("a");
    create->set_progress_notify(true);
  });
  EXPECT_TRUE(watch.At(1).created());
  for (size_t i = 2; i < 5; ++i) {
    const pb::WatchResponse progress = watch.At(i);
    EXPECT_EQ(progress.watch_id(), 1);
    EXPECT_EQ(progress.events_size(), 0);
    EXPECT_FALSE(progress.created());
  }
}

// In steps, and again with the next tick.
TEST(Watch, ProgressNotifyComesToThousandsOfWatchesOfAStream) {
  Api api(ApiOptions{{"watch_progress_notify_interval", "500"}});
  Client client(api.port());
  WatchClient watch(&client);
  constexpr size_t kWatches = 4500, kEvery = 500;
  for (size_t i = 0; i < kWatches; ++i) {
    watch.Create([i](auto* create) {
      create->set_key("a");
      create->set_progress_notify(i % kEvery == kEvery - 1);
    });
  }
  // Notifications for the first watches may precede the creation of the last one.
  for (size_t i = kWatches - 1; watch.At(i).watch_id() != int64_t{kWatches - 1}; ++i) ASSERT_FALSE(HasFailure());
  const size_t before = watch.count(), each = kWatches / kEvery;
  ASSERT_TRUE(client.Until([&] { return watch.count() >= before + 4 * each; }));

  std::map<int64_t, int> told;
  for (const std::string& message : Unframe(client.reply(watch.stream_id()).body)) {
    pb::WatchResponse response;
    ASSERT_TRUE(response.ParseFromString(message));
    if (!response.created()) ++told[response.watch_id()];
  }
  EXPECT_EQ(told.size(), each);
  EXPECT_GE(told[kWatches - 1], 2);
}

// gRPC's default limit of 4 MB, which Python's and others' clients have.
TEST(Watch, ManyRevisionsComeInResponsesThatEveryClientTakes) {
  Api api;
  Client client(api.port());
  const std::string value(300'000, 'v');
  for (int i = 0; i < 12; ++i) ASSERT_EQ(PutKey(&client, "a", value), 0);
  // From history, so that the kernel gives as many at once as the credit allows.
  WatchClient watch(&client);
  watch.Create([](auto* create) {
    create->set_key("a");
    create->set_start_revision(2);
    create->set_prev_kv(true);
  });
  EXPECT_TRUE(watch.At(0).created());
  int64_t next_revision = 2;
  for (size_t index = 1; next_revision < 14; ++index) {
    const pb::WatchResponse response = watch.At(index);
    EXPECT_LE(response.ByteSizeLong(), kWatchResponseBytes + 100);
    EXPECT_FALSE(response.fragment());
    ASSERT_GT(response.events_size(), 0);
    for (const auto& event : response.events()) {
      EXPECT_EQ(event.kv().mod_revision(), next_revision++);
      EXPECT_EQ(event.has_prev_kv(), event.kv().version() > 1);
    }
    // Who connects anew after this response and goes on from its header misses nothing.
    EXPECT_EQ(response.header().revision(), next_revision - 1);
  }
}

// As etcd: the limit is max_request_bytes and 512 KiB, and a revision is whole unless fragments are asked for.
TEST(Watch, FragmentsSplitARevisionAndOnlyTheLastIsUnmarked) {
  Api api(ApiOptions{{"max_request_bytes", "65536"}});
  Client client(api.port());
  constexpr int kKeys = 25;
  for (int i = 0; i < kKeys; ++i) {
    ASSERT_EQ(PutKey(&client, "f" + std::to_string(i), std::string(60'000, 'f')), 0);
  }
  for (const bool is_fragmented : {true, false}) {
    WatchClient watch(&client);
    watch.Create([&](auto* create) {
      create->set_key("f");
      create->set_range_end("g");
      create->set_start_revision(kKeys + 2);
      create->set_fragment(is_fragmented);
      create->set_prev_kv(true);
    });
    EXPECT_TRUE(watch.At(0).created());
    if (is_fragmented) {
      pb::DeleteRangeRequest del;
      del.set_key("f");
      del.set_range_end("g");
      ASSERT_EQ(
          client.Unary("/etcdserverpb.KV/DeleteRange", del, static_cast<pb::DeleteRangeResponse*>(nullptr)),
          0);
    }
    int events = 0;
    size_t index = 1;
    while (events < kKeys) {
      const pb::WatchResponse response = watch.At(index++);
      ASSERT_GT(response.events_size(), 0);
      events += response.events_size();
      if (is_fragmented) {
        EXPECT_LT(response.ByteSizeLong(), 65536u + (512 << 10));
      }
      EXPECT_EQ(response.fragment(), is_fragmented && events < kKeys);
      EXPECT_EQ(response.header().revision(), kKeys + 2);
    }
    EXPECT_EQ(index, is_fragmented ? 4u : 2u);
  }
}

// A client goes on elsewhere if the stream ends as unavailable; a canceled watch it gives up.
TEST(Watch, WatchesOfANodeThatFailedEndWithTheirStream) {
  Api api;
  Client client(api.port());
  WatchClient watch(&client);
  for (int i = 0; i < 3; ++i) watch.Create([](auto* create) { create->set_key("a"); });
  EXPECT_TRUE(watch.At(2).created());

  api.kernel().Fail();

  ASSERT_TRUE(client.Until([&] { return client.reply(watch.stream_id()).is_closed; }));
  EXPECT_EQ(client.StatusOf(watch.stream_id()), KW_UNAVAILABLE);
  EXPECT_EQ(watch.count(), 3u);
}

TEST(Watch, ManyWatchesOnOneStreamGetEveryEventInOrder) {
  Api api(ApiOptions{{"watch_buffer_bytes", "65536"}});
  Client client(api.port());
  WatchClient watch(&client);
  constexpr size_t kWatches = 50;
  constexpr int kPuts = 40;
  for (size_t i = 0; i < kWatches; ++i) watch.Create([](auto* create) { create->set_key("k"); });
  watch.At(kWatches - 1);
  Client writer(api.port());
  for (int i = 0; i < kPuts; ++i) {
    ASSERT_EQ(PutKey(&writer, "k", std::string(4000, 'x') + std::to_string(i)), 0);
  }
  // More bytes than the credit of a watch: it must have been given back.
  std::map<int64_t, std::vector<int64_t>> revisions;
  const auto is_complete = [&] {
    revisions.clear();
    for (const std::string& message : Unframe(client.reply(watch.stream_id()).body)) {
      pb::WatchResponse response;
      if (!response.ParseFromString(message)) return false;
      for (const auto& event : response.events()) {
        revisions[response.watch_id()].push_back(event.kv().mod_revision());
      }
    }
    if (revisions.size() != kWatches) return false;
    for (const auto& [id, list] : revisions) {
      if (list.size() != kPuts) return false;
    }
    return true;
  };
  size_t body_bytes = 0;
  ASSERT_TRUE(client.Until([&] {
    // Parsing megabytes at each step is slow; look once the bytes could be there.
    const size_t now = client.reply(watch.stream_id()).body.size();
    if (now < kWatches * kPuts * 4000 || now == body_bytes) return false;
    body_bytes = now;
    return is_complete();
  }));

  for (const auto& [id, list] : revisions) {
    for (size_t i = 0; i < list.size(); ++i) EXPECT_EQ(list[i], static_cast<int64_t>(i) + 2);
  }
}

TEST(Watch, ClosingTheStreamClosesItsWatches) {
  Api api;
  Client client(api.port());
  WatchClient watch(&client);
  for (int i = 0; i < 10; ++i) watch.Create([](auto* create) { create->set_key("a"); });
  watch.At(9);
  EXPECT_EQ(api.kernel().open_watches(), 10u);
  client.Reset(watch.stream_id());
  EXPECT_TRUE(client.Until([&] { return api.kernel().open_watches() == 0; }));
}

TEST(Watch, AVanishedConnectionClosesItsWatches) {
  Api api;
  Client other(api.port());
  {
    Client client(api.port());
    WatchClient watch(&client);
    watch.Create([](auto* create) { create->set_key("a"); });
    watch.At(0);
  }
  EXPECT_TRUE(other.Until([&] { return api.kernel().open_watches() == 0; }));
}

}  // namespace
}  // namespace keyway::api_etcd::testing
