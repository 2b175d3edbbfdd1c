// SPDX-License-Identifier: Apache-2.0
//
// keyway-kubeload: the storage traffic of a Kubernetes cluster, for any server with etcd's API.
//
// The program fills an empty store, prints the revision, and waits for a line or the end of its standard input. It then
// starts the API servers and sends the traffic, which commands.h lets a driver control. It prints a line of JSON for each
// start, for the beginning of the traffic (on CLOCK_MONOTONIC), for each second, and with the totals.
//
// It exits with 1 after a wrong result, and with 3 if the fill failed or the server fell too far behind. After the fill, a
// failed request is only counted.
#include <CLI/CLI.hpp>
#include <cinttypes>
#include <csignal>
#include <cstdio>
#include <memory>
#include <string>
#include <vector>

#include "commands.h"
#include "fill.h"
#include "traffic.h"

namespace keyway::kubeload {
namespace {

void PrintLatency(const char* name, const loadgen::Histogram& histogram) {
  printf("\"%s\": {\"count\": %" PRIu64 ", \"p50_us\": %" PRIu64 ", \"p99_us\": %" PRIu64
         ", \"p999_us\": %" PRIu64 ", \"max_us\": %" PRIu64 "}, ",
         name, histogram.count(), histogram.Quantile(0.5), histogram.Quantile(0.99),
         histogram.Quantile(0.999), histogram.max());
}

void PrintReport(const Measurements& measured, uint64_t failed_requests) {
  printf("{");
  PrintLatency("write", measured.write);
  PrintLatency("read", measured.read);
  PrintLatency("watch_lag", measured.watch_lag);
  PrintLatency("consistent_read", measured.consistent_read);
  PrintLatency("list", measured.list);
  PrintLatency("count", measured.count);
  printf("\"start_us\": %" PRIu64 ", \"longest_restart_us\": %" PRIu64 ", \"failed_requests\": %" PRIu64
         ", \"range_lists\": %" PRIu64 ", \"stream_lists\": %" PRIu64 ", ",
         measured.start_us, measured.longest_restart_us, failed_requests, measured.range_lists,
         measured.stream_lists);
  printf("\"longest_gap_us\": %" PRIu64 ", \"watch_bytes\": %" PRIu64 ", \"list_bytes\": %" PRIu64
         ", \"lists_overtaken\": %" PRIu64 ", \"compactions\": %" PRIu64 "}\n",
         measured.longest_gap_ns / 1000, measured.watch_bytes, measured.list_bytes, measured.lists_overtaken,
         measured.compactions);
}

void AddShapeOptions(CLI::App* app, Shape* shape) {
  app->add_option("--nodes", shape->nodes, "Number of nodes");
  app->add_option("--pods", shape->pods, "Number of pods");
  app->add_option("--events", shape->events, "Number of events at the start");
  app->add_option(
      "--history-bytes", shape->history_bytes,
      "Bytes of older pod versions at the start. Unless it is 0, compactions wait for the command 'compact'");
  app->add_option("--api-servers", shape->api_servers, "Number of API servers")->check(CLI::Range(1, 100));
  app->add_option("--old-api-servers", shape->old_api_servers,
                  "Number of those that act like Kubernetes 1.36 instead of 1.38");
  app->add_option("--pod-rate", shape->pod_lives_per_second, "Pods created and deleted per second")
      ->check(CLI::PositiveNumber);
  app->add_option("--object-bytes", shape->object_bytes, "Size of a node or pod")
      ->check(CLI::Range(300, 1'000'000));
  app->add_option("--event-bytes", shape->event_bytes, "Size of an event")->check(CLI::Range(300, 1'000'000));
  app->add_option("--event-ttl", shape->event_ttl_s, "Lifetime of an event, in seconds")
      ->check(CLI::Range(10, 1'000'000));
  app->add_option("--compaction-interval", shape->compaction_interval_s, "Seconds between compactions")
      ->check(CLI::PositiveNumber);
  app->add_option("--duration", shape->duration_s, "Seconds of traffic; 0 only fills the store")
      ->check(CLI::NonNegativeNumber);
}

int RunWorkload(int argc, char** argv) {
  Shape shape;
  std::vector<std::string> endpoints;
  std::string ca_file, certificate_file, key_file;
  CLI::App app{
      "Send the storage traffic of a Kubernetes cluster to an empty store, and check every watch event."};
  AddShapeOptions(&app, &shape);
  app.add_option("--endpoints", endpoints, "Members as IPV4:PORT, separated by commas")
      ->delimiter(',')
      ->required();
  app.add_option("--cacert", ca_file, "Use TLS, and verify the servers with this CA");
  app.add_option("--cert", certificate_file, "Client certificate");
  app.add_option("--key", key_file, "Client key");
  CLI11_PARSE(app, argc, argv);
  if (shape.duration_s > 0 &&
      (shape.nodes == 0 || static_cast<double>(shape.pods) < 2 * shape.pod_lives_per_second)) {
    fprintf(stderr, "traffic needs at least one node, and at least twice as many --pods as --pod-rate\n");
    return 2;
  }
  if (shape.old_api_servers > shape.api_servers) {
    fprintf(stderr, "--old-api-servers cannot exceed --api-servers\n");
    return 2;
  }
  if (shape.history_bytes > 0 && shape.pods == 0) {
    fprintf(stderr, "--history-bytes needs --pods above 0\n");
    return 2;
  }
  if (!ca_file.empty()) Connection::UseTls(ca_file, certificate_file, key_file);

  const auto model = std::make_unique<Model>(shape, endpoints);
  if (FillStore(model.get()) && shape.duration_s > 0) {
    printf("{\"filled_revision\": %" PRId64 "}\n", model->revision);
    fflush(stdout);
    AwaitFirstLine();
    model->client.TolerateFailures();
    Traffic(model.get()).Run();
    PrintReport(model->measured, model->client.failed_requests());
  }
  return static_cast<int>(model->client.outcome());
}

}  // namespace
}  // namespace keyway::kubeload

int main(int argc, char** argv) {
  signal(SIGPIPE, SIG_IGN);
  return keyway::kubeload::RunWorkload(argc, argv);
}
