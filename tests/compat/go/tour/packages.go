// SPDX-License-Identifier: Apache-2.0

package main

import (
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/leasing"
	"go.etcd.io/etcd/client/v3/mirror"
	"go.etcd.io/etcd/client/v3/namespace"
	"go.etcd.io/etcd/client/v3/naming/endpoints"
	"go.etcd.io/etcd/client/v3/ordering"
)

// The packages beside the client that others build upon.
func packages(client *clientv3.Client) {
	mirrored(client)
	leased(client)
	named(client)
	in := clientv3.NewCtxClient(ctx)
	ordered := ordering.NewKV(client.KV, ordering.NewOrderViolationSwitchEndpointClosure(client))
	in.KV, in.Watcher = namespace.NewKV(ordered, "in/"), namespace.NewWatcher(client.Watcher, "in/")
	put(in, "namespace put", "a", "1")
	get(in, "namespace get", "", clientv3.WithPrefix())
	watch(in, "namespace watch", "a", 1, clientv3.WithRev(2))
	del(client, "namespace delete", "in/", clientv3.WithPrefix())
}

func mirrored(client *clientv3.Client) {
	syncer := mirror.NewSyncer(client, "k/", 0)
	base, errors := syncer.SyncBase(ctx)
	for reply := range base {
		say("mirror base", "%s", pairs(reply.Kvs))
	}
	say("mirror base", "err %v", <-errors)
	updates := syncer.SyncUpdates(ctx)
	put(client, "mirror put", "k/mirrored", "1")
	for _, event := range (<-updates).Events {
		say("mirror update", "%s %s", event.Type, pair(event.Kv))
	}
	del(client, "mirror delete", "k/mirrored")
}

// A key that is kept by the client is given up when another one writes it.
func leased(client *clientv3.Client) {
	kept, leave, err := leasing.NewKV(client, "leasing/")
	if err != nil {
		fail("leasing", err)
		return
	}
	defer leave()
	_, err = kept.Put(ctx, "kept", "1")
	say("leasing put", "err %v", err)
	for range 2 {
		reply, err := kept.Get(ctx, "kept")
		say("leasing get", "%s err %v", pairs(reply.Kvs), err)
	}
	other, leaveOther, err := leasing.NewKV(client, "leasing/")
	if err != nil {
		fail("leasing", err)
		return
	}
	defer leaveOther()
	_, err = other.Put(ctx, "kept", "2")
	say("leasing put of another", "err %v", err)
	reply, err := kept.Get(ctx, "kept")
	say("leasing get", "%s err %v", reply.Kvs[0].Value, err)
	_, err = kept.Delete(ctx, "kept")
	say("leasing delete", "err %v", err)
}

func named(client *clientv3.Client) {
	manager, err := endpoints.NewManager(client, "service")
	if err != nil {
		fail("naming", err)
		return
	}
	updates, err := manager.NewWatchChannel(ctx)
	say("naming watch", "err %v", err)
	for _, name := range []string{"a", "b"} {
		say("naming add", "err %v", manager.AddEndpoint(ctx, "service/"+name, endpoints.Endpoint{Addr: "host-" + name}))
		select {
		case found := <-updates:
			say("naming update", "%d %s %s", found[0].Op, found[0].Key, found[0].Endpoint.Addr)
		case <-time.After(90 * time.Second):
			say("naming update", "none")
		}
	}
	list, err := manager.List(ctx)
	names := []string{}
	for name := range list {
		names = append(names, name)
	}
	slices.Sort(names)
	say("naming list", "%s err %v", names, err)
	say("naming delete", "err %v", manager.DeleteEndpoint(ctx, "service/a"))
	del(client, "naming delete all", "service/", clientv3.WithPrefix())
}
