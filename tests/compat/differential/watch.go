// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"sort"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
)

const (
	streams      = 4
	catchUpTime  = 300 * time.Millisecond // etcd looks each 100 ms after watches that start in the past.
	progressTime = 600 * time.Millisecond
)

// Who locks without a lease gets one, and a key that is named after it.
var chosenLease = regexp.MustCompile(`/[0-9a-f]{10,16}"|lease:\d{12,}`)

// A watchStream notes what each of its watches was told, in order. How the events were packed is not compared.
type watchStream struct {
	requests *io.PipeWriter
	leave    context.CancelFunc
	mutex    sync.Mutex
	told     map[int64][]string
	compared map[int64]int // How much of `told` was the same on both sides.
	saying   map[int64]int // How much of it say() gave last.
	progress int64         // Of the last answer to a request for progress.
	creating int           // The number of create requests without a response.
	ended    string
}

func (s *Side) stream(number int) *watchStream {
	if stream := s.streams[number]; stream != nil {
		return stream
	}
	reader, writer := io.Pipe()
	patient, leave := context.WithCancel(context.Background())
	stream := &watchStream{requests: writer, leave: leave, told: map[int64][]string{}, compared: map[int64]int{}}
	s.streams[number] = stream
	go stream.listen(s, s.request("etcdserverpb.Watch/Watch", nil, reader).WithContext(patient))
	return stream
}

func (w *watchStream) listen(s *Side, request *http.Request) {
	response, err := s.grpc.Do(request)
	end := fmt.Sprint(err)
	if err == nil {
		for {
			message, err := readFrame(response.Body)
			if err != nil {
				break
			}
			w.hear(s, message)
		}
		code, text := status(response)
		end = "code " + code + ": " + text
	}
	w.mutex.Lock()
	defer w.mutex.Unlock()
	w.ended = "the stream ended: " + end
}

func (w *watchStream) hear(s *Side, message []byte) {
	answer := &pb.WatchResponse{}
	check(proto.Unmarshal(message, answer))
	w.mutex.Lock()
	defer w.mutex.Unlock()
	if answer.Created {
		w.creating--
	}
	id, last := answer.WatchId, int64(0)
	if id == -1 && !answer.Created && !answer.Canceled {
		w.progress = answer.Header.GetRevision()
		return
	}
	for _, event := range answer.Events {
		text := prototext.MarshalOptions{}.Format(event)
		w.told[id] = append(w.told[id], chosenLease.ReplaceAllString(text, "<lease>"))
		last = event.Kv.ModRevision
	}
	if answer.Header.GetRevision() < last {
		w.told[id] = append(w.told[id], "the header is behind the events")
	}
	if len(answer.Events) == 0 {
		w.told[id] = append(w.told[id], s.text(answer))
	}
}

// say gives all that is new since both sides said the same.
func (w *watchStream) say() string {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	w.saying = map[int64]int{}
	ids := []int64{}
	for id, told := range w.told {
		w.saying[id] = len(told)
		if len(told) > w.compared[id] {
			ids = append(ids, id)
		}
	}
	sort.Slice(ids, func(i, j int) bool { return ids[i] < ids[j] })
	text := w.ended
	for _, id := range ids {
		text += fmt.Sprintf("\n    watch %d: %s", id, strings.Join(w.told[id][w.compared[id]:], "\n             "))
	}
	return text
}

// Before the next request: what say() gave last was compared.
func (w *watchStream) forget() {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	for id, count := range w.saying {
		w.compared[id] = count
	}
}

func (w *watchStream) send(request *pb.WatchRequest) {
	if request.GetCreateRequest() != nil {
		w.mutex.Lock()
		w.creating++
		w.mutex.Unlock()
	}
	w.requests.Write(frame(request, nil)) // If the stream has ended, say() tells so.
}

// waitForAnswers sends a request that is always refused. Its response follows those to all earlier requests.
func (w *watchStream) waitForAnswers() {
	empty := &pb.WatchCreateRequest{Key: []byte("z"), RangeEnd: []byte("a")}
	w.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: empty}})
	waitUntil(func() bool {
		w.mutex.Lock()
		defer w.mutex.Unlock()
		return w.creating == 0 || w.ended != ""
	})
}

func sayAll(s *Side) string {
	text := ""
	for number := range streams {
		if w := s.streams[number]; w != nil {
			text += w.say()
		}
	}
	return text
}

func forgetAll(s *Side) {
	for _, w := range s.streams {
		w.forget()
	}
}

func endWatches() Op {
	return Op{
		Name:  "end of all watches",
		Alone: true,
		Show:  func() string { return "" },
		Do: func(s *Side) string {
			for _, w := range s.streams {
				w.leave()
			}
			clear(s.streams)
			return ""
		},
	}
}

// watchEvents compares what all watches were told.
func (g *Gen) watchEvents() []Op {
	return []Op{{
		Name:  "watch events",
		Alone: true,
		Show:  func() string { return "since the last look" },
		Do: func(s *Side) string {
			forgetAll(s)
			return sayAll(s)
		},
		Again: sayAll,
	}}
}

func (g *Gen) watchRequests(requests []*pb.WatchRequest, stream int, wait time.Duration) []Op {
	if g.guarded {
		return g.watchAs() // Longer ones would differ once users change.
	}
	return append(g.watchEvents(), Op{
		Name:  "etcdserverpb.Watch/Watch",
		Alone: true,
		Show:  func() string { return fmt.Sprintf("on stream %d: %v", stream, requests) },
		Do: func(s *Side) string {
			forgetAll(s)
			for _, request := range requests {
				s.stream(stream).send(request)
			}
			s.stream(stream).waitForAnswers() // The answers name the revision: no write may come before them.
			time.Sleep(wait)
			return sayAll(s)
		},
		Again: sayAll,
	})
}

func (g *Gen) watchCreate() []Op {
	var requests []*pb.WatchRequest
	wait := time.Duration(0)
	for range 1 + g.Intn(6) {
		key := g.key()
		create := &pb.WatchCreateRequest{
			Key:            key,
			RangeEnd:       g.rangeEnd(key),
			StartRevision:  g.atRevision(),
			ProgressNotify: g.one(3),
			PrevKv:         g.one(2),
			Fragment:       g.one(4),
		}
		if g.one(3) {
			create.WatchId = pick[int64](g, 1, 2, 3, 50, -7) // Not -1, the id of all that are refused.
		}
		for g.one(3) {
			create.Filters = append(create.Filters, pb.WatchCreateRequest_FilterType(g.enum(2)))
		}
		if create.StartRevision > 0 && create.StartRevision <= g.revision {
			wait = catchUpTime
		}
		requests = append(requests, &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}})
	}
	if g.one(10) {
		requests = append(requests, &pb.WatchRequest{})
	}
	return g.watchRequests(requests, g.Intn(streams), wait)
}

func (g *Gen) watchCancel() []Op {
	var requests []*pb.WatchRequest
	for range 1 + g.Intn(8) {
		id := pick[int64](g, 0, 1, 2, 3, 4, 5, 6, 7, 8, 50, -1, -7)
		requests = append(requests, &pb.WatchRequest{
			RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: id}}})
	}
	return g.watchRequests(requests, g.Intn(streams), 0)
}

// As clients do, it asks until there is an answer; some streams get none.
func (g *Gen) watchProgress() []Op {
	if g.guarded {
		return g.watchAs()
	}
	number := g.Intn(streams)
	requestProgress := func(s *Side) string {
		w := s.stream(number)
		w.mutex.Lock()
		w.progress = 0
		w.mutex.Unlock()
		for start := time.Now(); time.Since(start) < progressTime; time.Sleep(20 * time.Millisecond) {
			w.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}})
			w.mutex.Lock()
			progress := w.progress
			w.mutex.Unlock()
			if progress == s.revision.Load() {
				return "there"
			}
		}
		return "no answer"
	}
	return append(g.watchEvents(), Op{
		Name:  "watch progress",
		Alone: true,
		Show:  func() string { return fmt.Sprintf("on stream %d", number) },
		Do:    requestProgress,
		Again: requestProgress,
	})
}
