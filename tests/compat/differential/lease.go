// SPDX-License-Identifier: Apache-2.0

package main

import (
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

func (g *Gen) lease() int64 {
	if g.one(20) {
		return pick[int64](g, 0, -1, math.MaxInt64, math.MinInt64, 99)
	}
	return int64(1 + g.Intn(9))
}

// None of these ends during the test.
func (g *Gen) leaseGrant() []Op {
	ttl := pick[int64](g, 100_000, 200_000, 9_000_000_000, 9_000_000_001, math.MaxInt64)
	id := g.lease()
	if id == 0 {
		return g.shortLease()
	}
	return g.unary("etcdserverpb.Lease/LeaseGrant", &pb.LeaseGrantRequest{TTL: ttl, ID: id}, true)
}

func (g *Gen) leaseRevoke() []Op {
	return g.unary("etcdserverpb.Lease/LeaseRevoke", &pb.LeaseRevokeRequest{ID: g.lease()}, true)
}

func (g *Gen) leaseTimeToLive() []Op {
	return g.unary("etcdserverpb.Lease/LeaseTimeToLive", &pb.LeaseTimeToLiveRequest{ID: g.lease(), Keys: g.one(2)}, false)
}

func (g *Gen) leaseList() []Op {
	return g.unary("etcdserverpb.Lease/LeaseLeases", &pb.LeaseLeasesRequest{}, false)
}

// One that would end soon, or whose id the server chooses: it is revoked at once.
func (g *Gen) shortLease() []Op {
	ttl := pick[int64](g, 0, 1, 2, 3, 60, -1, math.MinInt64)
	headers := g.who()
	op := call("etcdserverpb.Lease/LeaseGrant", &pb.LeaseGrantRequest{TTL: ttl}, nil, true, headers)[0]
	op.Do = func(s *Side) string {
		const method = "etcdserverpb.Lease/LeaseGrant"
		reply := s.call(method, headers, frame(&pb.LeaseGrantRequest{TTL: ttl}, nil))
		granted := &pb.LeaseGrantResponse{}
		if len(reply.messages) != 1 || proto.Unmarshal(reply.messages[0], granted) != nil || granted.ID <= 0 {
			return "no lease: " + s.say(method, reply)
		}
		id := granted.ID
		granted.ID = 1
		revoked := s.unary(headers, "etcdserverpb.Lease/LeaseRevoke", &pb.LeaseRevokeRequest{ID: id})
		if granted.TTL < 60 { // It may have expired first.
			revoked = ""
		}
		return s.text(granted) + revoked
	}
	return []Op{op}
}

func (g *Gen) leaseKeepAlive() []Op {
	const method = "etcdserverpb.Lease/LeaseKeepAlive"
	first := &pb.LeaseKeepAliveRequest{ID: g.lease()}
	headers := g.who()
	op := call(method, first, nil, false, headers)[0]
	body := frame(first, nil)
	for range g.Intn(3) {
		body = append(body, frame(&pb.LeaseKeepAliveRequest{ID: g.lease()}, nil)...)
	}
	op.Do = func(s *Side) string { return s.say(method, s.call(method, headers, body)) }
	return []Op{op}
}
