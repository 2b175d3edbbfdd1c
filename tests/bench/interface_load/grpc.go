// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"math"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
)

const fillWriters = 100

var ctx = context.Background()

func dial(int) *grpc.ClientConn {
	return must(grpc.NewClient(*endpoint, grpc.WithNoProxy(), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32))))
}

// fill writes each key in a revision of its own.
func fill() {
	client := pb.NewKVClient(dial(0))
	distribute(fillWriters, *count, func(_, number int) {
		must(client.Put(ctx, &pb.PutRequest{Key: keyOf(number), Value: values()[number]}))
	})
}

// verify requires the keys of fill, and no others.
func verify() {
	request := &pb.RangeRequest{Key: []byte(*prefix), RangeEnd: rangeEndOf(*prefix)}
	selectRecords(0, 1).checkList(must(pb.NewKVClient(dial(0)).Range(ctx, request)).Kvs)
}

func logIn() {
	name, password, _ := strings.Cut(*user, ":")
	connections, tokens := generate(*clients, dial), make([]string, *count)
	measure(func() {
		distribute(*clients, *count, func(worker, number int) {
			request := &pb.AuthenticateRequest{Name: name, Password: password}
			tokens[number] = must(pb.NewAuthClient(connections[worker]).Authenticate(ctx, request)).Token
		})
	})
	for _, token := range tokens {
		authorized := metadata.AppendToOutgoingContext(ctx, "token", token)
		must(pb.NewKVClient(connections[0]).Range(authorized, &pb.RangeRequest{Key: keyOf(0)}))
	}
}
