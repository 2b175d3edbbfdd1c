// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/protobuf/proto"
)

const (
	lock     = "v3lockpb.Lock/"
	election = "v3electionpb.Election/"
)

// within gives up a call that waits for others.
func within(timeout string, headers http.Header) http.Header {
	headers = headers.Clone()
	if headers == nil {
		headers = http.Header{}
	}
	headers.Set("Grpc-Timeout", timeout)
	return headers
}

func (g *Gen) coordinationName() []byte {
	return []byte(pick(g, "lock", "lock", "l/l", "", "\xff", "ä"))
}

// clear removes what the name's owners have left: the other requests know few keys.
func (s *Side) clear(name []byte) string {
	key, end := append(bytes.Clone(name), '/'), append(bytes.Clone(name), '/'+1)
	return s.unary(asRoot, "etcdserverpb.KV/DeleteRange", &pb.DeleteRangeRequest{Key: key, RangeEnd: end})
}

// A lease that the server chose is hidden, and ends.
func (s *Side) endLease(key []byte, text string) string {
	hex := string(key[bytes.LastIndexByte(key, '/')+1:])
	id, err := strconv.ParseInt(hex, 16, 64)
	if err != nil || id < 1000 {
		return text
	}
	s.unary(asRoot, "etcdserverpb.Lease/LeaseRevoke", &pb.LeaseRevokeRequest{ID: id})
	return strings.NewReplacer(hex, "<lease>", fmt.Sprint(id), "<lease>").Replace(text)
}

func (s *Side) waitForDeletion(key []byte) {
	waitUntil(func() bool {
		reply := s.call("etcdserverpb.KV/Range", asRoot, frame(&pb.RangeRequest{Key: key}, nil))
		found := &pb.RangeResponse{}
		return len(reply.messages) != 1 || proto.Unmarshal(reply.messages[0], found) != nil || found.Count == 0
	})
}

func (g *Gen) lock() []Op {
	name, headers := g.coordinationName(), within("50S", g.who())
	lease, other, waits := g.lease(), g.lease(), g.one(10) && !g.guarded
	unlocked := pick(g, "", "none", "lock/1")
	return []Op{{
		Name:  "lock",
		Alone: true,
		Show: func() string {
			return fmt.Sprintf("%q, with lease %d, then with %d (waits: %t) and %q; unlock %q", name, lease, other, waits, headers, unlocked)
		},
		Do: func(s *Side) string {
			request := &v3lockpb.LockRequest{Name: name, Lease: lease}
			reply := s.call(lock+"Lock", headers, frame(request, nil))
			locked := &v3lockpb.LockResponse{}
			if len(reply.messages) == 1 {
				check(proto.Unmarshal(reply.messages[0], locked))
			}
			said := s.say(lock+"Lock", reply)
			if lease != 0 {
				said += s.unary(headers, lock+"Lock", request)
			}
			if waits && other != 0 && other != lease && len(locked.Key) != 0 {
				// Its answer is not compared: etcd may cancel the stream. Who gives up takes the key along, sooner or later.
				s.unary(within("4S", headers), lock+"Lock", &v3lockpb.LockRequest{Name: name, Lease: other})
				s.waitForDeletion(fmt.Appendf(nil, "%s/%x", name, other))
			}
			said += s.unary(headers, lock+"Unlock", &v3lockpb.UnlockRequest{Key: locked.Key}) +
				s.unary(headers, lock+"Unlock", &v3lockpb.UnlockRequest{Key: []byte(unlocked)}) + s.clear(name)
			return s.endLease(locked.Key, said)
		},
	}}
}

func (g *Gen) election() []Op {
	name, lease, headers := g.coordinationName(), g.lease(), within("50S", g.who())
	odd := pick(g, nil, &v3electionpb.LeaderKey{Lease: lease}, &v3electionpb.LeaderKey{Name: name, Key: []byte("none"), Rev: 1, Lease: lease})
	return []Op{{
		Name:  "election",
		Alone: true,
		Show: func() string {
			return fmt.Sprintf("%q, with lease %d and %q; the leader %v", name, lease, headers, odd)
		},
		Do: func(s *Side) string {
			ask := func(method string, request proto.Message) string { return s.unary(headers, election+method, request) }
			said := ask("Leader", &v3electionpb.LeaderRequest{Name: name})
			reply := s.call(election+"Campaign", headers,
				frame(&v3electionpb.CampaignRequest{Name: name, Lease: lease, Value: []byte("1")}, nil))
			won := &v3electionpb.CampaignResponse{}
			if len(reply.messages) == 1 {
				check(proto.Unmarshal(reply.messages[0], won))
			}
			said += s.say(election+"Campaign", reply)
			if leader := won.Leader; leader != nil {
				said += ask("Campaign", &v3electionpb.CampaignRequest{Name: name, Lease: leader.Lease, Value: []byte("2")}) +
					ask("Proclaim", &v3electionpb.ProclaimRequest{Leader: leader, Value: []byte("3")}) +
					ask("Leader", &v3electionpb.LeaderRequest{Name: name}) +
					s.firstAnswer(election+"Observe", headers, &v3electionpb.LeaderRequest{Name: name}) +
					ask("Resign", &v3electionpb.ResignRequest{Leader: leader}) +
					ask("Resign", &v3electionpb.ResignRequest{Leader: leader}) +
					ask("Proclaim", &v3electionpb.ProclaimRequest{Leader: leader, Value: []byte("4")})
			}
			said += ask("Proclaim", &v3electionpb.ProclaimRequest{Leader: odd}) +
				ask("Resign", &v3electionpb.ResignRequest{Leader: odd}) + s.clear(name)
			return s.endLease(won.Leader.GetKey(), said)
		},
	}}
}
