// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

func (g *Gen) hashKV() []Op {
	return g.unary("etcdserverpb.Maintenance/HashKV", &pb.HashKVRequest{Revision: g.atRevision()}, false)
}

func (g *Gen) statusRequest() []Op {
	if g.one(3) {
		return g.unary("etcdserverpb.Cluster/MemberList", &pb.MemberListRequest{Linearizable: g.one(2)}, false)
	}
	return g.unary("etcdserverpb.Maintenance/Status", &pb.StatusRequest{}, false)
}

func (g *Gen) peerURLs() []string {
	return pick(g, nil, []string{""}, []string{"http://127.0.0.1"}, []string{"127.0.0.1:1"}, []string{"ftp://127.0.0.1:1"},
		[]string{"http://127.0.0.1:1/path"}, []string{"http://"}, []string{"http://127.0.0.1:x"}, []string{"://"},
		[]string{"http://127.0.0.1:1", "bad"}, []string{"http://127.0.0.1:1", "http://127.0.0.1:1"},
		[]string{"HTTP://127.0.0.1:2"}, []string{" http://127.0.0.1:2"}, []string{"unix://a:1"}, []string{"http://127.0.0.1:99999"})
}

// Changes that no member is asked to make: nobody has these ids.
func (g *Gen) memberChange() []Op {
	id := uint64(g.Intn(3))
	switch g.Intn(5) {
	case 0:
		return g.unary("etcdserverpb.Cluster/MemberUpdate", &pb.MemberUpdateRequest{ID: id, PeerURLs: g.peerURLs()}, true)
	case 1:
		return g.unary("etcdserverpb.Cluster/MemberRemove", &pb.MemberRemoveRequest{ID: id}, true)
	case 2:
		return g.unary("etcdserverpb.Cluster/MemberPromote", &pb.MemberPromoteRequest{ID: id}, true)
	case 3:
		return g.unary("etcdserverpb.Maintenance/MoveLeader", &pb.MoveLeaderRequest{TargetID: id}, true)
	}
	return g.ownMember()
}

// What is asked of the member that answers: its id differs.
func (g *Gen) ownMember() []Op {
	kind, urls, headers := g.Intn(4), g.peerURLs(), g.who()
	return []Op{{
		Name:  "own member",
		Alone: true,
		Show:  func() string { return fmt.Sprintf("change %d of the member itself, URLs %q", kind, urls) },
		Do: func(s *Side) string {
			own := s.member
			switch kind {
			case 0:
				return s.unary(headers, "etcdserverpb.Cluster/MemberPromote", &pb.MemberPromoteRequest{ID: own.ID})
			case 1:
				return s.unary(headers, "etcdserverpb.Cluster/MemberUpdate", &pb.MemberUpdateRequest{ID: own.ID, PeerURLs: own.PeerURLs})
			case 2:
				return s.unary(headers, "etcdserverpb.Cluster/MemberAdd", &pb.MemberAddRequest{PeerURLs: own.PeerURLs, IsLearner: true})
			}
			return s.unary(headers, "etcdserverpb.Maintenance/MoveLeader", &pb.MoveLeaderRequest{TargetID: own.ID})
		},
	}}
}

func (s *Side) unary(headers http.Header, method string, request proto.Message) string {
	return s.say(method, s.call(method, headers, frame(request, nil)))
}

// A learner that is never started comes and goes.
func (g *Gen) learner() []Op {
	// It is never moved to where nobody can be: that ends an etcd.
	urls, others, headers := g.peerURLs(), []string{pick(g, "http://127.0.0.1:1", "http://127.0.0.1:3")}, g.who()
	return []Op{{
		Name:  "learner",
		Alone: true,
		Show:  func() string { return fmt.Sprintf("a learner at %q, then at %q", urls, others) },
		Do: func(s *Side) string {
			const method = "etcdserverpb.Cluster/MemberAdd"
			reply := s.call(method, headers, frame(&pb.MemberAddRequest{PeerURLs: urls, IsLearner: true}, nil))
			added := &pb.MemberAddResponse{}
			said := s.say(method, reply)
			if len(reply.messages) != 1 || proto.Unmarshal(reply.messages[0], added) != nil {
				return said
			}
			id := added.Member.ID
			return said +
				s.unary(headers, method, &pb.MemberAddRequest{PeerURLs: []string{"http://127.0.0.1:7"}, IsLearner: true}) +
				s.unary(headers, "etcdserverpb.Cluster/MemberPromote", &pb.MemberPromoteRequest{ID: id}) +
				s.unary(headers, "etcdserverpb.Cluster/MemberUpdate", &pb.MemberUpdateRequest{ID: id, PeerURLs: others}) +
				s.unary(headers, "etcdserverpb.Maintenance/MoveLeader", &pb.MoveLeaderRequest{TargetID: id}) +
				s.unary(headers, "etcdserverpb.Cluster/MemberRemove", &pb.MemberRemoveRequest{ID: id}) +
				s.unary(headers, "etcdserverpb.Cluster/MemberRemove", &pb.MemberRemoveRequest{ID: id}) +
				s.unary(headers, "etcdserverpb.Cluster/MemberUpdate", &pb.MemberUpdateRequest{ID: id, PeerURLs: others})
		},
	}}
}

// oddCall has a header that is not as it should be.
func (g *Gen) oddCall() []Op {
	name := pick(g, "Grpc-Timeout", "Grpc-Timeout", "Odd-Bin", "Client-Api-Version", "Hasleader", "Content-Type",
		"Grpc-Encoding", "Te", "Grpc-Accept-Encoding", "Token", "Authorization", "User-Agent")
	values := map[string][]string{
		"Grpc-Timeout":         {"", "1", "S", "x", "1x", "-1S", "+99S", "1.5S", " 99S", "99999999H", "999999999S", "100000000n", "0S", "99S", "1 S"},
		"Odd-Bin":              {"", "@@@", "YQ", "YQ==", "YWI=", "YQ=", "a", "YQ,YQ", "\xff"},
		"Client-Api-Version":   {"", "3.7", "\xff\xfe", "\xc3\xa4", "x"},
		"Hasleader":            {"", "true", "TRUE", "1"},
		"Content-Type":         {"", "application/grpc+proto", "application/grpc;x", "application/grpcx", "application/json", "application/grpc+"},
		"Grpc-Encoding":        {"", "identity", "gzip", "snappy", "x"},
		"Te":                   {"", "x"},
		"Grpc-Accept-Encoding": {"", "x", "gzip"},
		"Token":                {"", "x"},
		"Authorization":        {"", "Bearer x"},
		"User-Agent":           {"", "x"},
	}[name]
	headers := http.Header{name: {pick(g, values...)}}
	switch g.Intn(4) {
	case 0:
		return call("etcdserverpb.Lease/LeaseKeepAlive", &pb.LeaseKeepAliveRequest{ID: 77}, nil, false, headers)
	case 1:
		return call("etcdserverpb.Maintenance/Status", &pb.StatusRequest{}, nil, false, headers)
	}
	return call("etcdserverpb.KV/Range", &pb.RangeRequest{Key: []byte("a"), KeysOnly: true}, nil, false, headers)
}

// oddBody is not one message, or of no method. Not empty: Go's gRPC would not answer.
func (g *Gen) oddBody() []Op {
	one := frame(&pb.RangeRequest{Key: []byte("a")}, nil)
	compressed, odd, longer := bytes.Clone(one), bytes.Clone(one), bytes.Clone(one)
	compressed[0], odd[0], longer[4] = 1, 2, 9
	body := pick(g, one, one, one[:3], one[:6], append(bytes.Clone(one), one...), append(bytes.Clone(one), 0), compressed, odd, longer,
		[]byte{0, 0xff, 0xff, 0xff, 0xff}, []byte{0, 0, 0x30, 0, 0})
	method := pick(g, "etcdserverpb.KV/Range", "etcdserverpb.KV/Range", "etcdserverpb.KV/RangeStream", "etcdserverpb.KV/None",
		"etcdserverpb.None/Range", "None", "", "/", "etcdserverpb.KV/", "etcdserverpb.KV/Range/", "etcdserverpb.kv/range")
	return []Op{{
		Name: "odd body",
		Show: func() string { return fmt.Sprintf("%q to %q", body, method) },
		Do: func(s *Side) string {
			reply := s.call(method, nil, body)
			return s.names.Replace(fmt.Sprintf("%d answers, code %s: %s", len(reply.messages), reply.code, reply.text))
		},
	}}
}

// large is around what one request may have.
func (g *Gen) large() []Op {
	value := make([]byte, pick(g, 1_000_000, 1_600_000, 2_090_000, 2_200_000))
	put := &pb.PutRequest{Key: g.key(), Value: value}
	var request proto.Message = put
	method := "etcdserverpb.KV/Put"
	if g.one(2) {
		method = "etcdserverpb.KV/Txn"
		request = &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}}}
	}
	op := call(method, request, nil, true, g.who())[0]
	op.Show = func() string { return fmt.Sprintf("%q with %d bytes", put.Key, len(value)) }
	return []Op{op}
}

// A new cluster of etcd begins with an older one.
var storageVersion = regexp.MustCompile(`"storage":"[0-9.]+"`)

// page asks for one of the pages for people and probes.
func (g *Gen) page() []Op {
	method := "GET"
	if g.one(6) {
		method = pick(g, "POST", "HEAD", "PUT")
	}
	path := pick(g, "/health", "/health?serializable=true", "/health?exclude=NOSPACE", "/version", "/livez", "/livez?verbose",
		"/readyz", "/readyz?verbose", "/livez/serializable_read", "/readyz/linearizable_read", "/readyz?exclude=serializable_read",
		"/readyz?exclude=x", "/livez/x", "/", "/x", "/version/x", "/health/x")
	return []Op{{
		Name: "page",
		Show: func() string { return method + " " + path },
		Do: func(s *Side) string {
			request, err := http.NewRequest(method, s.url+path, nil)
			check(err)
			response, err := s.pages.Do(request)
			if err != nil {
				return err.Error()
			}
			defer response.Body.Close()
			body, _ := io.ReadAll(response.Body)
			lines := strings.Split(string(body), "\n")
			slices.Sort(lines) // etcd gives the checks in any order.
			text := fmt.Sprintf("%s %q %s", response.Status, response.Header["Content-Type"], lines)
			return storageVersion.ReplaceAllString(s.names.Replace(text), "<storage>")
		},
	}}
}
