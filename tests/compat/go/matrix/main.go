// SPDX-License-Identifier: Apache-2.0

// This program is the Go row of the client matrix. tests/harness/client_matrix/rows.py describes its interface.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func repeatRequest(activity string, send func() (any, error)) {
	for ; ; time.Sleep(250 * time.Millisecond) {
		if _, err := send(); err != nil {
			fmt.Println(activity, "failed", err)
		} else {
			fmt.Println(activity, "ok")
		}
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

func main() {
	endpoints, name, ttl := strings.Split(os.Args[1], ","), os.Args[2], must(strconv.Atoi(os.Args[3]))
	files := transport.TLSInfo{TrustedCAFile: os.Getenv("KEYWAY_TEST_CACERT"),
		CertFile: os.Getenv("KEYWAY_TEST_CERT"), KeyFile: os.Getenv("KEYWAY_TEST_KEY")}
	client := must(clientv3.New(clientv3.Config{Endpoints: endpoints, TLS: must(files.ClientConfig()),
		Username: os.Getenv("KEYWAY_TEST_USER"), Password: os.Getenv("KEYWAY_TEST_PASSWORD")}))
	ctx := context.Background()

	must(client.Put(ctx, "/leases/"+name, "", clientv3.WithLease(openSession(client, "lease", ttl).Lease())))
	if err := concurrency.NewMutex(openSession(client, "lock", ttl), "/locks/"+name).Lock(ctx); err != nil {
		log.Fatal(err)
	}
	go repeatRequest("write", func() (any, error) { return client.Put(ctx, "/data/"+name, "value") })
	go repeatRequest("read", func() (any, error) { return client.Get(ctx, "/data/"+name) })
	var err error
	for response := range client.Watch(ctx, "/tick") {
		err = response.Err()
		for _, event := range response.Events {
			fmt.Println("watch ok", event.Kv.Version)
		}
	}
	fmt.Println("watch failed the channel was closed:", err)
	select {}
}
