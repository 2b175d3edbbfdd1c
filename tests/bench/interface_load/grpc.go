// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"log"
	"math"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
)

const (
	fillWriters   = 100
	resumeStreams = 10
	eventsField   = 11 // The number of WatchResponse.events.
)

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

func encodeWatch(folder string, startRevision int64) *pb.WatchRequest {
	create := &pb.WatchCreateRequest{Key: []byte(folder), RangeEnd: rangeEndOf(folder), StartRevision: startRevision}
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}
}

func countEvents(response []byte) (events int) {
	for len(response) > 0 {
		field, _, length := protowire.ConsumeField(response)
		check(protowire.ParseError(length))
		if field == eventsField {
			events++
		}
		response = response[length:]
	}
	return events
}

// receiveEvents returns the encoded responses that have the next `total` events.
func receiveEvents(stream pb.Watch_WatchClient, total int) (responses [][]byte) {
	for events := 0; events < total; {
		var undecoded emptypb.Empty // It keeps every field as an unknown one.
		check(stream.RecvMsg(&undecoded))
		response := undecoded.ProtoReflect().GetUnknown()
		responses = append(responses, response)
		events += countEvents(response)
	}
	return responses
}

// resumeWatches times the watches from their creation until they have all past events of their folders.
func resumeWatches() {
	expected := generate(folders, func(folder int) recordSet { return selectRecords(folder, folders) })
	streams := generate(resumeStreams, func(int) pb.Watch_WatchClient { return must(pb.NewWatchClient(dial(0)).Watch(ctx)) })
	watchesPerStream := *clients / resumeStreams
	responses := make([][][]byte, resumeStreams)
	measure(func() {
		distribute(resumeStreams, resumeStreams, func(_, number int) {
			total := 0
			for id := range watchesPerStream {
				check(streams[number].Send(encodeWatch(folderOf(id), *revision)))
				total += len(expected[id%folders])
			}
			responses[number] = receiveEvents(streams[number], total)
		})
	})
	for _, received := range responses {
		// A stream numbers its watches from 0.
		events := make([][]*mvccpb.Event, watchesPerStream)
		for _, encoded := range received {
			var response pb.WatchResponse
			check(proto.Unmarshal(encoded, &response))
			if response.Canceled {
				log.Fatalf("a watch was canceled: %v", &response)
			}
			events[response.WatchId] = append(events[response.WatchId], response.Events...)
		}
		for id := range events {
			expected[id%folders].checkEvents(events[id])
		}
	}
}
