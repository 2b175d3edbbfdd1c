// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"net/http"
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

const (
	auth         = "etcdserverpb.Auth/"
	rootPassword = "of root"
)

var asRoot = as("root")

// as has the token that a server gave this user last, whatever became of it since.
func as(user string) http.Header { return http.Header{"Token": {user}} }

// who is mostly root while users are asked for their rights, so that much still happens.
func (g *Gen) who() http.Header {
	switch {
	case !g.guarded && !g.one(50):
		return nil
	case !g.one(3):
		return asRoot
	}
	return pick(g, nil, as("alice"), as("alice"), as("bob"), as("bob"), as("carol"), as("nobody"), as("x.y"), as("x.1"))
}

func (g *Gen) userName() string {
	if g.one(15) {
		return pick(g, "", "nobody", "ä\n", strings.Repeat("u", 300))
	}
	return pick(g, "root", "alice", "alice", "bob", "bob", "carol")
}

func (g *Gen) roleName() string {
	if g.one(15) {
		return pick(g, "", "none", "ä\n", strings.Repeat("r", 300))
	}
	return pick(g, "root", "readers", "writers", "writers", "all")
}

// Root's never changes: it ends the time in which users are asked for their rights.
func (g *Gen) password(user string) string {
	if user == "root" {
		return rootPassword
	}
	return pick(g, "", "1", "1", "1", "1", "2", strings.Repeat("p", 72), strings.Repeat("p", 73))
}

func (g *Gen) user() []Op {
	name := g.userName()
	if g.guarded && name == "root" && g.one(2) {
		name = "alice"
	}
	switch g.Intn(8) {
	case 0, 1:
		request := &pb.AuthUserAddRequest{Name: name, Password: g.password(name)}
		if g.one(8) {
			request.Options = &authpb.UserAddOptions{NoPassword: g.one(2)}
		}
		return g.unary(auth+"UserAdd", request, true)
	case 2:
		return g.unary(auth+"UserDelete", &pb.AuthUserDeleteRequest{Name: name}, true)
	case 3:
		if name == "root" {
			name = "alice"
		}
		// Setting the same password again changes nothing in Keyway, so root removes the old one first.
		remove := call(auth+"UserChangePassword", &pb.AuthUserChangePasswordRequest{Name: name}, nil, true, asRoot)
		request := &pb.AuthUserChangePasswordRequest{Name: name, Password: g.password(name)}
		if request.Password == "" {
			request.HashedPassword = pick(g, "", "@", "YQ==", "YQ", "YWI=\n")
		}
		return append(remove, g.unary(auth+"UserChangePassword", request, true)...)
	case 4:
		return g.unary(auth+"UserRevokeRole", &pb.AuthUserRevokeRoleRequest{Name: name, Role: g.roleName()}, true)
	}
	return g.unary(auth+"UserGrantRole", &pb.AuthUserGrantRoleRequest{User: name, Role: g.roleName()}, true)
}

func (g *Gen) role() []Op {
	name := g.roleName()
	key := g.key()
	end := g.rangeEnd(key)
	switch g.Intn(8) {
	case 0, 1:
		return g.unary(auth+"RoleAdd", &pb.AuthRoleAddRequest{Name: name}, true)
	case 2:
		return g.unary(auth+"RoleDelete", &pb.AuthRoleDeleteRequest{Role: name}, true)
	case 3:
		return g.unary(auth+"RoleRevokePermission", &pb.AuthRoleRevokePermissionRequest{Role: name, Key: key, RangeEnd: end}, true)
	}
	request := &pb.AuthRoleGrantPermissionRequest{Name: name}
	if !g.one(30) {
		request.Perm = &authpb.Permission{PermType: authpb.Permission_Type(g.enum(3)), Key: key, RangeEnd: end}
	}
	return g.unary(auth+"RoleGrantPermission", request, true)
}

func (g *Gen) askOfUsers() []Op {
	switch g.Intn(5) {
	case 0:
		return g.unary(auth+"UserGet", &pb.AuthUserGetRequest{Name: g.userName()}, false)
	case 1:
		return g.unary(auth+"RoleGet", &pb.AuthRoleGetRequest{Role: g.roleName()}, false)
	case 2:
		return g.unary(auth+"UserList", &pb.AuthUserListRequest{}, false)
	case 3:
		return g.unary(auth+"RoleList", &pb.AuthRoleListRequest{}, false)
	}
	return g.unary(auth+"AuthStatus", &pb.AuthStatusRequest{}, false)
}

// The token is used by those who are the user from then on.
func logIn(name, password string) Op {
	request := &pb.AuthenticateRequest{Name: name, Password: password}
	op := call(auth+"Authenticate", request, nil, true, nil)[0]
	op.Do = func(s *Side) string {
		reply := s.call(auth+"Authenticate", nil, frame(request, nil))
		answer := &pb.AuthenticateResponse{}
		if len(reply.messages) == 1 && proto.Unmarshal(reply.messages[0], answer) == nil {
			s.tokens[name] = answer.Token
		}
		return s.say(auth+"Authenticate", reply)
	}
	return op
}

func (g *Gen) authenticate() []Op {
	name := g.userName()
	return []Op{logIn(name, g.password(name))}
}

// guard turns the asking for rights on, or off. Watches end before: those of Keyway are asked about again.
func (g *Gen) guard() []Op {
	must := func(method string, request proto.Message) Op { return call(auth+method, request, nil, true, asRoot)[0] }
	enable := must("AuthEnable", &pb.AuthEnableRequest{})
	g.guarded = !g.guarded
	if !g.guarded {
		disable := must("AuthDisable", &pb.AuthDisableRequest{})
		// Root's first token ends with the first disable.
		return []Op{logIn("root", rootPassword), disable, enable, disable, logIn("root", rootPassword), disable}
	}
	return append(append(g.watchEvents(), endWatches()),
		must("UserDelete", &pb.AuthUserDeleteRequest{Name: "root"}), enable,
		must("UserAdd", &pb.AuthUserAddRequest{Name: "root", Password: rootPassword}), enable,
		must("UserGrantRole", &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"}), enable,
		logIn("root", rootPassword), logIn("alice", "1"), logIn("bob", "1"), logIn("carol", "1"))
}

// watchAs is a watch that only says whether it may be.
func (g *Gen) watchAs() []Op {
	key, headers := g.key(), g.who()
	request := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
		CreateRequest: &pb.WatchCreateRequest{Key: key, RangeEnd: g.rangeEnd(key)}}}
	return []Op{{
		Name:  "a watch's first answer",
		Alone: true,
		Show:  func() string { return fmt.Sprintf("%v with %q", request, headers) },
		Do:    func(s *Side) string { return s.firstAnswer("etcdserverpb.Watch/Watch", headers, request) },
	}}
}
