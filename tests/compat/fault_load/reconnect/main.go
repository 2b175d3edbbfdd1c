// SPDX-License-Identifier: Apache-2.0

// Command reconnect runs many etcd clients with passwords, and reports which watches and leases survive a restart.
//
// It prints "ready" when all of them are established. The caller then restarts the server, and writes the key "a" once.
// The last line counts the outcomes, as a JSON object.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func awaitEvent(watch clientv3.WatchChan) string {
	for response := range watch {
		if err := response.Err(); err != nil {
			return "watch ended: " + err.Error()
		}
		if len(response.Events) != 0 {
			return "watch resumed"
		}
	}
	return "watch ended"
}

// awaitRenewal waits for a renewal that follows the caller's write.
func awaitRenewal(renewals <-chan *clientv3.LeaseKeepAliveResponse, grant *clientv3.LeaseGrantResponse) string {
	for renewal := range renewals {
		if renewal.Revision > grant.Revision {
			return fmt.Sprintf("lease of %d s renewed", grant.TTL)
		}
	}
	return fmt.Sprintf("lease of %d s lost", grant.TTL)
}

func main() {
	endpoint := flag.String("endpoint", "", "the address of the server")
	count := flag.Int("clients", 1, "the number of clients. Each has a watch, and every fourth has a lease.")
	shortTTL := flag.Int64("short-ttl", 60, "the TTL of half of the leases, in seconds")
	longTTL := flag.Int64("long-ttl", 300, "the TTL of the other leases, in seconds")
	flag.Parse()

	ctx := context.Background()
	outcomes := map[string]int{}
	var mutex sync.Mutex
	var waiting sync.WaitGroup
	record := func(outcome string) {
		mutex.Lock()
		defer mutex.Unlock()
		outcomes[outcome]++
	}
	for number := range *count {
		client := must(clientv3.New(clientv3.Config{
			Endpoints: []string{*endpoint}, Username: "alice", Password: "secret",
			DialTimeout: time.Minute, Logger: zap.NewNop(),
		}))
		watch := client.Watch(ctx, "a", clientv3.WithCreatedNotify())
		if created := <-watch; !created.Created || created.Err() != nil {
			log.Fatalf("cannot create a watch: %v", created.Err())
		}
		waiting.Go(func() { record(awaitEvent(watch)) })
		if number%4 != 0 {
			continue
		}
		grant := must(client.Grant(ctx, []int64{*shortTTL, *longTTL}[number/4%2]))
		renewals := must(client.KeepAlive(ctx, grant.ID))
		<-renewals
		waiting.Go(func() { record(awaitRenewal(renewals, grant)) })
	}
	fmt.Println("ready")
	waiting.Wait()
	if err := json.NewEncoder(os.Stdout).Encode(outcomes); err != nil {
		log.Fatal(err)
	}
}
