// SPDX-License-Identifier: Apache-2.0
#include <gtest/gtest.h>

#include "keyway/slice.hpp"
#include "keyway/testing/faults.hpp"
#include "spans.h"

extern "C" const kw_entry* kw_plugin_entry_traces_otlp(void);

namespace keyway::traces_otlp {
namespace {

constexpr char kParent[] = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

uint64_t last_drawn = 0;
uint64_t Draw() { return ++last_drawn; }

// The examples of W3C Trace Context, and what is near them.
TEST(TraceParent, ThatIsMalformedDoesNotCount) {
  const auto parent = ParseTraceParent(kParent);
  ASSERT_TRUE(parent.has_value());
  EXPECT_EQ(parent->trace, "4bf92f3577b34da6a3ce929d0e0e4736");
  EXPECT_EQ(parent->parent, "00f067aa0ba902b7");
  EXPECT_TRUE(parent->is_sampled);
  EXPECT_FALSE(ParseTraceParent("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00")->is_sampled);
  EXPECT_TRUE(ParseTraceParent("cc-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01-more").has_value());
  for (const char* text : {"", "00", "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01-more",
                           "ff-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01",
                           "00-00000000000000000000000000000000-00f067aa0ba902b7-01",
                           "00-4bf92f3577b34da6a3ce929d0e0e4736-0000000000000000-01",
                           "00-4BF92F3577B34DA6A3CE929D0E0E4736-00f067aa0ba902b7-01",
                           "00-4bf92f3577b34da6a3ce929d0e0e4736_00f067aa0ba902b7-01"}) {
    EXPECT_FALSE(ParseTraceParent(text).has_value()) << text;
  }
}

TEST(Spans, PhasesAreBelowTheirRequestAndLeaveNoGap) {
  last_drawn = 0;
  kw_observed request = {};
  request.kind = KW_OBSERVED_PUT;
  request.code = KW_UNAVAILABLE;
  request.caller.name = Slice("al\"ice");
  request.wall_ns = 1'000'000'900;
  const uint64_t at_ns[KW_AT_END] = {100, 300, 300, 0, 0, 900};  // It was proposed, and never committed.
  std::copy_n(at_ns, size_t{KW_AT_END}, request.at_ns);
  std::string spans;

  AppendSpans(request, ParseTraceParent(kParent), &Draw, &spans);

  const std::string trace = R"({"traceId":"4bf92f3577b34da6a3ce929d0e0e4736","spanId":"000000000000000)";
  EXPECT_EQ(
      spans,
      trace +
          R"(1","parentSpanId":"00f067aa0ba902b7","name":"put","kind":2,"startTimeUnixNano":"1000000100",)"
          R"("endTimeUnixNano":"1000000900","attributes":[{"key":"enduser.id","value":{"stringValue":"al\"ice"}},)"
          R"({"key":"rpc.grpc.status_code","value":{"stringValue":"14"}}],"status":{"code":2}},)" +
          trace +
          R"(2","parentSpanId":"0000000000000001","name":"inbox","kind":1,"startTimeUnixNano":"1000000100",)"
          R"("endTimeUnixNano":"1000000300"},)" +
          trace +
          R"(3","parentSpanId":"0000000000000001","name":"raft","kind":1,"startTimeUnixNano":"1000000300",)"
          R"("endTimeUnixNano":"1000000900"})");
}

TEST(Spans, Utf8StaysIntactAndOtherBytesAreReplaced) {
  kw_observed request = {};
  request.caller.name = Slice("Jürgen 李\xff{\"traceId\":");
  std::string spans;

  AppendSpans(request, std::nullopt, [] { return uint64_t{1}; }, &spans);

  EXPECT_NE(spans.find("\"Jürgen 李\xef\xbf\xbd{"), std::string::npos) << spans;
  EXPECT_EQ(CountSpans(spans), 1u);
}

// What a put waited for: the disk of this member, and then the others.
TEST(Spans, LogOfTheMemberIsWithinRaft) {
  kw_observed request = {};
  request.size = sizeof request;
  request.kind = KW_OBSERVED_PUT;
  request.wall_ns = 1900;
  const uint64_t at_ns[KW_AT_END] = {100, 100, 100, 800, 800, 900};
  std::copy_n(at_ns, size_t{KW_AT_END}, request.at_ns);
  request.log_begin_ns = 200;
  request.log_end_ns = 600;
  std::string spans;

  AppendSpans(request, ParseTraceParent(kParent), &Draw, &spans);

  const size_t raft = spans.find(R"("name":"raft")"), log = spans.find(R"("name":"log")");
  ASSERT_LT(raft, log);
  ASSERT_NE(log, std::string::npos);
  const auto id_before = [&](size_t at, const std::string& field) {
    return spans.substr(spans.rfind(field, at) + field.size(), 16);
  };
  EXPECT_EQ(id_before(log, R"("parentSpanId":")"), id_before(raft, R"("spanId":")"));
  EXPECT_NE(spans.find(R"("startTimeUnixNano":"1200","endTimeUnixNano":"1600")", log), std::string::npos);
}

TEST(TracesPlugin, CollectorThatCannotBeReachedIsRefusedBeforeTheStart) {
  const kw_descriptor& plugin = *kw_plugin_entry_traces_otlp()->plugins[0];
  EXPECT_EQ(FaultsOf(plugin, {{"collector", "http://127.0.0.1:4318"}}), "");
  EXPECT_EQ(FaultsOf(plugin, {{"collector", "unix:///run/collector"}}),
            "collector: the URL must begin with https://, or with http:// for an unencrypted connection\n");
  EXPECT_EQ(FaultsOf(plugin, {{"collector", "https://collector:4318"}, {"ca_file", "/nowhere"}}),
            "collector: ca_file: cannot read /nowhere: No such file or directory: put the file there, or "
            "correct the path\n");
}

}  // namespace
}  // namespace keyway::traces_otlp
