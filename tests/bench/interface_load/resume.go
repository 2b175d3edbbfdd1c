// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"log"
	"math"
	"net"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

const (
	resumeStreams      = 10
	eventsField        = 11 // The number of WatchResponse.events.
	messagePrefixBytes = 5
	streamID           = 1
	eventOverheadBytes = 200
)

func encodeWatch(folder string, startRevision int64) *pb.WatchRequest {
	create := &pb.WatchCreateRequest{Key: []byte(folder), RangeEnd: rangeEndOf(folder), StartRevision: startRevision}
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}
}

// watchStream is one Watch call on its own connection. With gRPC's library, the client would be slower than the server.
type watchStream struct {
	socket    net.Conn
	framer    *http2.Framer
	requests  bytes.Buffer // The frames that create the watches.
	buffer    []byte       // The data behind the last complete response.
	responses [][]byte
}

// openWatchStream grants the largest windows, so that no update is needed. Watch number N reads folder N.
func openWatchStream(watches, responseBytes int) *watchStream {
	socket := must(net.Dial("tcp", *endpoint))
	stream := &watchStream{socket: socket, framer: http2.NewFramer(socket, bufio.NewReaderSize(socket, readBufferBytes))}
	stream.buffer = bytes.Repeat([]byte{1}, responseBytes)[:0] // The page faults occur before the timed period.
	var head bytes.Buffer
	encoder := hpack.NewEncoder(&head)
	for _, field := range [][2]string{{":method", "POST"}, {":scheme", "http"}, {":path", pb.Watch_Watch_FullMethodName},
		{":authority", *endpoint}, {"content-type", "application/grpc"}, {"te", "trailers"}} {
		check(encoder.WriteField(hpack.HeaderField{Name: field[0], Value: field[1]}))
	}
	must(io.WriteString(socket, http2.ClientPreface))
	check(stream.framer.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: math.MaxInt32}))
	check(stream.framer.WriteWindowUpdate(0, math.MaxInt32-math.MaxUint16))
	must(stream.framer.ReadFrame()) // The server's settings come first.
	check(stream.framer.WriteSettingsAck())
	check(stream.framer.WriteHeaders(http2.HeadersFrameParam{StreamID: streamID, BlockFragment: head.Bytes(), EndHeaders: true}))
	requests := http2.NewFramer(&stream.requests, nil)
	for number := range watches {
		message := must(proto.Marshal(encodeWatch(folderOf(number), *revision)))
		check(requests.WriteData(streamID, false, append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...)))
	}
	return stream
}

// receive returns the next encoded response, and keeps it.
func (s *watchStream) receive() []byte {
	for {
		if len(s.buffer) >= messagePrefixBytes {
			if end := messagePrefixBytes + int(binary.BigEndian.Uint32(s.buffer[1:])); end <= len(s.buffer) {
				response := s.buffer[messagePrefixBytes:end]
				s.responses, s.buffer = append(s.responses, response), s.buffer[end:]
				return response
			}
		}
		switch frame := must(s.framer.ReadFrame()).(type) {
		case *http2.DataFrame:
			s.buffer = append(s.buffer, frame.Data()...)
		case *http2.PingFrame:
			check(s.framer.WritePing(true, frame.Data))
		case *http2.HeadersFrame:
			if frame.StreamEnded() {
				log.Fatal("the server has ended a watch stream")
			}
		case *http2.RSTStreamFrame, *http2.GoAwayFrame:
			log.Fatalf("the server has broken a watch stream: %v", frame)
		}
	}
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

// resumeWatches times the watches from their creation until they have all past events of their folders.
func resumeWatches() {
	watches, total, responseBytes := *clients/resumeStreams, 0, 0
	expected := generate(watches, func(number int) recordSet { return selectRecords(number%folders, folders) })
	for _, records := range expected {
		total += len(records)
		for _, value := range records {
			responseBytes += len(value) + eventOverheadBytes
		}
	}
	streams := generate(resumeStreams, func(int) *watchStream { return openWatchStream(watches, responseBytes) })
	measure(func() {
		distribute(len(streams), len(streams), func(_, number int) {
			stream := streams[number]
			must(stream.requests.WriteTo(stream.socket))
			for events := 0; events < total; {
				events += countEvents(stream.receive())
			}
		})
	})
	for _, stream := range streams {
		events := make([][]*mvccpb.Event, watches) // A stream numbers its watches from 0.
		for _, encoded := range stream.responses {
			var response pb.WatchResponse
			check(proto.Unmarshal(encoded, &response))
			events[response.WatchId] = append(events[response.WatchId], response.Events...)
		}
		for number := range events {
			expected[number].checkEvents(events[number])
		}
	}
}
