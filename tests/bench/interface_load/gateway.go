// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"slices"
	"sync"

	"github.com/gorilla/websocket"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

const (
	readBufferBytes = 256 << 10
	watchedWriters  = 4
)

// Keyway has a field in its headers that the messages of etcd 3.7 lack.
var decoder = protojson.UnmarshalOptions{DiscardUnknown: true}

// connection sends one HTTP/1.1 request at a time. It needs far less CPU time than an http.Client.
type connection struct {
	socket net.Conn
	reader *bufio.Reader
}

func connect(int) connection {
	socket := must(net.Dial("tcp", *endpoint))
	return connection{socket, bufio.NewReaderSize(socket, readBufferBytes)}
}

func encodeRequest(path string, message proto.Message) []byte {
	body := must(protojson.Marshal(message))
	const format = "POST %s HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n\r\n%s"
	return fmt.Appendf(nil, format, path, *endpoint, len(body), body)
}

func (c connection) send(request []byte) io.Reader {
	must(c.socket.Write(request))
	response := must(http.ReadResponse(c.reader, nil))
	if response.StatusCode != http.StatusOK {
		log.Fatalf("a request failed with %s: %s", response.Status, must(io.ReadAll(response.Body)))
	}
	return response.Body
}

// sendAll returns the body of each response.
func sendAll(connections []connection, requests [][]byte) [][]byte {
	bodies := make([][]byte, len(requests))
	buffers := make([]bytes.Buffer, len(connections))
	distribute(len(connections), len(requests), func(worker, number int) {
		buffer := &buffers[worker]
		buffer.Reset()
		must(buffer.ReadFrom(connections[worker].send(requests[number])))
		// Equal responses share their memory, because fresh pages would be the client's main cost.
		if previous := number - 1; len(connections) == 1 && previous >= 0 && bytes.Equal(buffer.Bytes(), bodies[previous]) {
			bodies[number] = bodies[previous]
		} else {
			bodies[number] = bytes.Clone(buffer.Bytes())
		}
	})
	return bodies
}

func measureRequests(requests [][]byte) (bodies [][]byte) {
	connections := generate(*clients, connect)
	measure(func() { bodies = sendAll(connections, requests) })
	return bodies
}

func encodePut(number int) []byte {
	return encodeRequest("/v3/kv/put", &pb.PutRequest{Key: keyOf(number), Value: values()[number]})
}

func decodeRange(body []byte) []*mvccpb.KeyValue {
	var response pb.RangeResponse
	check(decoder.Unmarshal(body, &response))
	return response.Kvs
}

func putJSON() {
	revisions := map[int64]bool{}
	for _, body := range measureRequests(generate(*count, encodePut)) {
		var response pb.PutResponse
		check(decoder.Unmarshal(body, &response))
		revisions[response.Header.Revision] = true
	}
	if len(revisions) != *count {
		log.Fatalf("%d puts returned %d revisions", *count, len(revisions))
	}
}

func getJSON() {
	requests := generate(*count, func(number int) []byte {
		return encodeRequest("/v3/kv/range", &pb.RangeRequest{Key: keyOf(number)})
	})
	for number, body := range measureRequests(requests) {
		selectRecords(number, *count).checkList(decodeRange(body))
	}
}

func listJSON() {
	request := encodeRequest("/v3/kv/range", &pb.RangeRequest{Key: []byte(*prefix), RangeEnd: rangeEndOf(*prefix)})
	for _, body := range slices.CompactFunc(measureRequests(slices.Repeat([][]byte{request}, *lists)), bytes.Equal) {
		selectRecords(0, 1).checkList(decodeRange(body))
	}
}

// watch returns the next message of a stream. The message is valid until the next call.
type watch func() []byte

func openHTTPWatch(request *pb.WatchRequest) watch {
	lines := bufio.NewScanner(connect(0).send(encodeRequest("/v3/watch", request)))
	lines.Buffer(make([]byte, readBufferBytes), 1<<30)
	return func() []byte {
		if !lines.Scan() {
			log.Fatalf("a watch has ended: %v", lines.Err())
		}
		return lines.Bytes()
	}
}

func openWebSocketWatch(request *pb.WatchRequest) watch {
	dialer := websocket.Dialer{ReadBufferSize: readBufferBytes}
	socket, _, err := dialer.Dial("ws://"+*endpoint+"/v3/watch", nil)
	check(err)
	check(socket.WriteMessage(websocket.TextMessage, must(protojson.Marshal(request))))
	var buffer bytes.Buffer
	return func() []byte {
		_, message, err := socket.NextReader()
		check(err)
		buffer.Reset()
		must(buffer.ReadFrom(message))
		return buffer.Bytes()
	}
}

func decodeEvents(messages [][]byte) (events []*mvccpb.Event) {
	for _, message := range messages {
		result, isResult := bytes.CutPrefix(message, []byte(`{"result":`))
		if !isResult {
			log.Fatalf("a watch has failed: %s", message)
		}
		var response pb.WatchResponse
		check(decoder.Unmarshal(bytes.TrimSuffix(result, []byte("}")), &response))
		events = append(events, response.Events...)
	}
	return events
}

// watchJSON times the puts until every watch has received all of them. Each watch has its own connection.
func watchJSON(open func(*pb.WatchRequest) watch) {
	request := encodeWatch(*prefix, 0)
	watches := generate(*clients, func(int) watch {
		next := open(request)
		next() // The server confirms the creation.
		return next
	})
	writers, puts := generate(watchedWriters, connect), generate(*count, encodePut)
	messages := make([][][]byte, len(watches))
	measure(func() {
		var group sync.WaitGroup
		group.Go(func() { sendAll(writers, puts) })
		distribute(len(watches), len(watches), func(_, number int) {
			for events := 0; events < *count; {
				message := watches[number]()
				// Base64 has no colon, so this text occurs only as the name of a field.
				events += bytes.Count(message, []byte(`kv":`))
				messages[number] = append(messages[number], bytes.Clone(message))
			}
		})
		group.Wait()
	})
	expected := selectRecords(0, 1)
	for _, received := range messages {
		expected.checkEvents(decodeEvents(received))
	}
}
