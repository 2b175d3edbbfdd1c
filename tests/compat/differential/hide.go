// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Numbers that differ between any two clusters. Whether they are there is still compared.
var hidden = map[protoreflect.FullName]bool{
	"etcdserverpb.ResponseHeader.cluster_id":       true,
	"etcdserverpb.ResponseHeader.member_id":        true,
	"etcdserverpb.ResponseHeader.raft_term":        true,
	"etcdserverpb.Member.ID":                       true,
	"etcdserverpb.HashKVResponse.hash":             true,
	"etcdserverpb.HashResponse.hash":               true,
	"etcdserverpb.AuthenticateResponse.token":      true,
	"etcdserverpb.StatusResponse.dbSize":           true,
	"etcdserverpb.StatusResponse.dbSizeInUse":      true,
	"etcdserverpb.StatusResponse.dbSizeQuota":      true,
	"etcdserverpb.StatusResponse.leader":           true,
	"etcdserverpb.StatusResponse.raftIndex":        true,
	"etcdserverpb.StatusResponse.raftTerm":         true,
	"etcdserverpb.StatusResponse.raftAppliedIndex": true,
	"etcdserverpb.StatusResponse.storageVersion":   true, // A new cluster of etcd begins with an older one.
}

func hide(message protoreflect.Message) {
	if message.Descriptor().FullName() == "etcdserverpb.ResponseHeader" {
		message.SetUnknown(nil) // This is leader_id, which etcd has only after 3.7.
	}
	message.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		switch {
		case hidden[field.FullName()]:
			one := map[protoreflect.Kind]protoreflect.Value{
				protoreflect.Uint64Kind: protoreflect.ValueOfUint64(1),
				protoreflect.Int64Kind:  protoreflect.ValueOfInt64(1),
				protoreflect.Uint32Kind: protoreflect.ValueOfUint32(1),
				protoreflect.StringKind: protoreflect.ValueOfString("1"),
			}
			message.Set(field, one[field.Kind()])
		case field.Message() == nil || field.IsMap():
		case field.IsList():
			for i := range value.List().Len() {
				hide(value.List().Get(i).Message())
			}
		default:
			hide(value.Message())
		}
		return true
	})
}

// order sorts what etcd gives in any order, and hides how long a lease has been there.
func order(message proto.Message) {
	if list, ok := message.(interface{ GetMembers() []*pb.Member }); ok {
		slices.SortFunc(list.GetMembers(), func(a, b *pb.Member) int {
			return strings.Compare(a.Name+fmt.Sprint(a.PeerURLs), b.Name+fmt.Sprint(b.PeerURLs))
		})
	}
	switch m := message.(type) {
	case *pb.AlarmResponse:
		slices.SortFunc(m.Alarms, func(a, b *pb.AlarmMember) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
	case *pb.StatusResponse:
		slices.Sort(m.Errors)
	case *pb.LeaseLeasesResponse:
		// Those whose id the server chose are left by who was refused while locking.
		m.Leases = slices.DeleteFunc(m.Leases, func(l *pb.LeaseStatus) bool { return l.ID > 1000 && l.ID != math.MaxInt64 })
		slices.SortFunc(m.Leases, func(a, b *pb.LeaseStatus) int {
			if a.ID < b.ID {
				return -1
			}
			return 1
		})
	case *pb.HashKVResponse:
		m.Hash = 1 // Of an empty store it may be 0.
	case *pb.LeaseGrantResponse:
		if m.ID > 1000 && m.ID != math.MaxInt64 {
			m.ID = 1000 // The server chose it.
		}
	case *pb.LeaseTimeToLiveResponse:
		slices.SortFunc(m.Keys, bytes.Compare)
		if m.TTL > 0 && m.GrantedTTL-m.TTL < 1000 {
			m.TTL = m.GrantedTTL
		}
	}
}
