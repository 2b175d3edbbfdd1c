// SPDX-License-Identifier: Apache-2.0

// This program runs the Go rows of the client matrix. tests/harness/client_matrix/rows.py describes its interface.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const requestPause = 250 * time.Millisecond

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func connect(endpoints []string) *clientv3.Client {
	files := transport.TLSInfo{TrustedCAFile: os.Getenv("KEYWAY_TEST_CACERT"),
		CertFile: os.Getenv("KEYWAY_TEST_CERT"), KeyFile: os.Getenv("KEYWAY_TEST_KEY")}
	return must(clientv3.New(clientv3.Config{Endpoints: endpoints, TLS: must(files.ClientConfig()),
		Username: os.Getenv("KEYWAY_TEST_USER"), Password: os.Getenv("KEYWAY_TEST_PASSWORD"),
		Token: os.Getenv("KEYWAY_TEST_TOKEN")}))
}

func reportTime(activity, result string) {
	fmt.Printf("%s %s %.3f\n", activity, result, float64(time.Now().UnixMilli())/1000)
}

func reportSuccess(activity string, details ...any) {
	reportTime(activity, "served")
	fmt.Println(append([]any{activity, "ok"}, details...)...)
}

func reportResult(activity string, err error) {
	if err == nil {
		reportSuccess(activity)
		return
	}
	if errors.Is(rpctypes.Error(err), rpctypes.ErrNoLeader) {
		reportTime(activity, "told")
	}
	fmt.Println(activity, "failed", err)
}

func reportEvents(activity string, watch clientv3.WatchChan) {
	err := errors.New("the channel was closed")
	for response := range watch {
		if response.Err() != nil {
			err = response.Err()
		}
		for _, event := range response.Events {
			reportSuccess(activity, event.Kv.Version)
		}
	}
	reportResult(activity, err)
}

// openWatch repeats its attempt, because a member of etcd refuses the token of a login that it has not applied yet.
func openWatch(ctx context.Context, client *clientv3.Client, key string) clientv3.WatchChan {
	for ; ; time.Sleep(requestPause) {
		watch := client.Watch(ctx, key, clientv3.WithCreatedNotify())
		created := <-watch
		if created.Created {
			return watch
		}
		log.Println("cannot open the watch:", created.Err())
	}
}

// startQuietWatch watches a key that the newest revision has changed. The library resumes such a watch at that revision, so
// a member that ends the stream causes an extra event. The function returns when the first tick allows further writes.
//
// The watch has a connection of its own, because a member that spares it may spare all watches of its connection. It starts
// on the first endpoint, which the faults hit.
func startQuietWatch(ctx context.Context, endpoints []string, key string) {
	client := connect(endpoints[:1])
	written := must(client.Get(ctx, key)).Kvs[0].ModRevision
	watch := client.Watch(ctx, key, clientv3.WithCreatedNotify())
	if created := <-watch; !created.Created || created.Header.Revision != written {
		log.Fatalf("the quiet watch did not begin at revision %d: %+v", written, created)
	}
	go reportEvents("quiet", watch)
	fmt.Println("quiet opened")
	for must(client.Get(ctx, "/tick")).Count == 0 {
		time.Sleep(requestPause)
	}
	client.SetEndpoints(endpoints...)
}

func repeatRequest(activity string, send func() (any, error)) {
	for ; ; time.Sleep(requestPause) {
		_, err := send()
		reportResult(activity, err)
	}
}

func openSession(client *clientv3.Client, activity string, ttl int) *concurrency.Session {
	session := must(concurrency.NewSession(client, concurrency.WithTTL(ttl)))
	go func() {
		<-session.Done()
		fmt.Println(activity, "failed the session has ended")
	}()
	return session
}

func startWithDefaults(ctx context.Context, endpoints []string, name string, ttl int) {
	client := connect(endpoints)
	must(client.Put(ctx, "/leases/"+name, "", clientv3.WithLease(openSession(client, "lease", ttl).Lease())))
	if err := concurrency.NewMutex(openSession(client, "lock", ttl), "/locks/"+name).Lock(ctx); err != nil {
		log.Fatal(err)
	}
	go reportEvents("watch", openWatch(ctx, client, "/tick"))
	go repeatRequest("write", func() (any, error) { return client.Put(ctx, "/data/"+name, "value") })
	go repeatRequest("read", func() (any, error) { return client.Get(ctx, "/data/"+name) })
}

func main() {
	endpoints, name, ttl := strings.Split(os.Args[1], ","), os.Args[2], must(strconv.Atoi(os.Args[3]))
	ctx, start := context.Background(), startWithDefaults
	if os.Getenv("KEYWAY_TEST_REQUIRE_LEADER") != "" {
		ctx, start = clientv3.WithRequireLeader(ctx), startWithRequiredLeader
	}
	startQuietWatch(ctx, endpoints, "/quiet/"+name)
	start(ctx, endpoints, name, ttl)
	select {}
}
