// SPDX-License-Identifier: Apache-2.0

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.KV;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.support.Observers;
import java.io.File;
import java.util.Arrays;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;

/** The jetcd row of the client matrix. tests/harness/client_matrix/rows.py describes its interface. */
public final class Matrix {
  private static ByteSequence bytes(String text) {
    return ByteSequence.from(text.getBytes());
  }

  private static File findFile(String name) {
    return new File(System.getenv("KEYWAY_TEST_" + name));
  }

  private static void repeatRequest(String activity, Supplier<Future<?>> send) {
    Runnable request = () -> {
      try {
        send.get().get();
        System.out.println(activity + " ok");
      } catch (Exception error) {
        System.out.println(activity + " failed " + error.getMessage());
      }
    };
    Executors.newSingleThreadScheduledExecutor().scheduleWithFixedDelay(request, 0, 250, TimeUnit.MILLISECONDS);
  }

  // jetcd also reports the stream errors from which it recovers. They do not count as failures.
  private static long holdLease(Client client, long ttl) throws Exception {
    long lease = client.getLeaseClient().grant(ttl).get().getID();
    // jetcd abandons a lease whose first renewal takes 5 s, on any server. A fault must therefore begin after it.
    var renewed = new CountDownLatch(1);
    client.getLeaseClient().keepAlive(lease, Observers.observer(_ -> renewed.countDown()));
    renewed.await();
    return lease;
  }

  private static void reportEvents(Client client, String activity, String key) {
    client.getWatchClient().watch(
        bytes(key),
        response -> response.getEvents().forEach(
            event -> System.out.println(activity + " ok " + event.getKeyValue().getVersion())),
        error -> System.err.println(error));
  }

  public static void main(String[] arguments) throws Exception {
    String name = arguments[1];
    long ttl = Long.parseLong(arguments[2]);
    Client client = Client.builder()
        .endpoints(Arrays.stream(arguments[0].split(",")).map(one -> "https://" + one).toArray(String[]::new))
        .authority("localhost")
        .sslContext(context -> context.trustManager(findFile("CACERT")).keyManager(findFile("CERT"), findFile("KEY")))
        .user(bytes(System.getenv("KEYWAY_TEST_USER")))
        .password(bytes(System.getenv("KEYWAY_TEST_PASSWORD")))
        .build();
    KV kv = client.getKVClient();
    kv.put(bytes("/leases/" + name), bytes(""), PutOption.builder().withLeaseId(holdLease(client, ttl)).build()).get();
    client.getLockClient().lock(bytes("/locks/" + name), holdLease(client, ttl)).get();
    repeatRequest("write", () -> kv.put(bytes("/data/" + name), bytes("value")));
    repeatRequest("read", () -> kv.get(bytes("/data/" + name)));
    kv.put(bytes("/quiet/" + name), bytes("")).get();
    reportEvents(client, "quiet", "/quiet/" + name);
    reportEvents(client, "watch", "/tick");
  }
}
