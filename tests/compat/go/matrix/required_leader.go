// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// This is also the time after which a member gives up on a request.
const requestTimeout = 7 * time.Second

// sendRegularly does not wait for a response, so a request that was lost at the start of a fault cannot hide the answers
// to later ones.
func sendRegularly(ctx context.Context, activity string, pause time.Duration, send func(context.Context) (any, error)) {
	for ; ; time.Sleep(pause) {
		go func() {
			ctx, cancel := context.WithTimeout(ctx, requestTimeout)
			defer cancel()
			_, err := send(ctx)
			reportResult(activity, err)
		}()
	}
}

// reportRenewals deduces why the library has closed the channel: a lease that cannot have expired yet has lost its leader.
func reportRenewals(renewals <-chan *clientv3.LeaseKeepAliveResponse, ttl time.Duration) {
	renewed := time.Now()
	for range renewals {
		renewed = time.Now()
		reportSuccess("lease")
	}
	if time.Since(renewed) < ttl-time.Second {
		reportResult("lease", rpctypes.ErrNoLeader)
	} else {
		reportResult("lease", errors.New("the lease has expired"))
	}
}

// probeRenewals shows whether the client's keep-alive stream is served. The library renews a lease only after a third of
// its TTL, but sends the first renewal of each call within half a second.
func probeRenewals(ctx context.Context, client *clientv3.Client) {
	const ttl = 3600
	lease := must(client.Grant(ctx, ttl)).ID
	for ; ; time.Sleep(requestPause) {
		ctx, cancel := context.WithCancel(ctx)
		if <-must(client.KeepAlive(ctx, lease)) != nil {
			reportTime("lease", "served")
		}
		cancel()
	}
}

// startWithRequiredLeader opens its streams on the first endpoint, which the faults hit, and then adds the other endpoints.
func startWithRequiredLeader(ctx context.Context, endpoints []string, name string, ttl int) {
	client := connect(endpoints[:1])
	lease := must(client.Grant(ctx, int64(ttl))).ID
	renewals := must(client.KeepAlive(ctx, lease))
	if <-renewals == nil {
		panic("the first renewal has failed")
	}
	go reportRenewals(renewals, time.Duration(ttl)*time.Second)
	go probeRenewals(ctx, client)
	must(client.Put(ctx, "/leases/"+name, "", clientv3.WithLease(lease)))
	go reportEvents("watch", client.Watch(ctx, "/tick"))
	client.SetEndpoints(endpoints...)

	// If the writes shared the rotation over the endpoints with the reads, they could always miss the first member.
	writer := connect(endpoints)
	go sendRegularly(ctx, "write", requestPause, func(ctx context.Context) (any, error) {
		return writer.Put(ctx, "/data/"+name, "value")
	})
	// Reads are rarer, because the library repeats each refused read 100 times.
	go sendRegularly(ctx, "read", 2*requestPause, func(ctx context.Context) (any, error) {
		return client.Get(ctx, "/data/"+name)
	})
}
