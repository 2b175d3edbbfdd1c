// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

const callTimeout = 60 * time.Second

// A Side is one of the two servers, spoken to by plain HTTP/2, so that nothing is too odd to be sent.
type Side struct {
	url       string
	grpc      *http.Client
	pages     *http.Client
	member    *pb.Member        // The one that answers.
	names     *strings.Replacer // Hides addresses, ids and the version.
	revision  atomic.Int64      // The highest in any header.
	compacted atomic.Int64      // Up to here, by requests of ours.
	streams   map[int]*watchStream
	puts      []int64           // The revisions of single puts.
	tokens    map[string]string // Of users, as the server gave them last.
}

func newSide(base, ca, cert, key string) *Side {
	var secure *tls.Config
	if ca != "" {
		authority, err := os.ReadFile(ca)
		check(err)
		own, err := tls.LoadX509KeyPair(cert, key)
		check(err)
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(authority)
		secure = &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{own}}
	}
	http2, http1 := new(http.Protocols), new(http.Protocols)
	http2.SetHTTP2(ca != "")
	http2.SetUnencryptedHTTP2(ca == "")
	http1.SetHTTP1(true)
	client := func(protocols *http.Protocols) *http.Client {
		return &http.Client{Transport: &http.Transport{
			Protocols: protocols, TLSClientConfig: secure.Clone(), DisableCompression: true}}
	}
	s := &Side{url: base, grpc: client(http2), pages: client(http1), streams: map[int]*watchStream{}, tokens: map[string]string{}}
	list := &pb.MemberListResponse{}
	reply := s.call("etcdserverpb.Cluster/MemberList", nil, frame(&pb.MemberListRequest{}, nil))
	if reply.code != "0" || len(reply.messages) != 1 {
		fmt.Fprintf(os.Stderr, "%s does not list its members: %s %s\n", base, reply.code, reply.text)
		os.Exit(2)
	}
	check(proto.Unmarshal(reply.messages[0], list))
	var names []string
	for _, member := range list.Members {
		names = append(names, fmt.Sprint(member.ID), "<member>", fmt.Sprintf("%x", member.ID), "<member>")
		for _, address := range append(member.PeerURLs, member.ClientURLs...) {
			names = append(names, address, "<address>")
		}
		if member.ID == list.Header.MemberId {
			s.member = member
		}
	}
	about := &pb.StatusResponse{}
	check(proto.Unmarshal(s.call("etcdserverpb.Maintenance/Status", nil, frame(&pb.StatusRequest{}, nil)).messages[0], about))
	// In some builds of Go's protobuf its errors have a space of another kind, and its texts have two.
	s.names = strings.NewReplacer(append(names, about.Version, "<version>", "\u00a0", " ", "  ", " ")...)
	return s
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
}

// frame is a gRPC message of these fields, and of what `more` adds to them.
func frame(message proto.Message, more []byte) []byte {
	body, err := proto.MarshalOptions{AllowPartial: true}.Marshal(message)
	check(err)
	body = append(body, more...)
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(body))), body...)
}

type reply struct {
	code, text string
	messages   [][]byte
}

func (s *Side) request(method string, headers http.Header, body io.Reader) *http.Request {
	request, err := http.NewRequest("POST", s.url+"/"+method, body)
	check(err)
	request.Header = http.Header{"Content-Type": {"application/grpc"}, "Te": {"trailers"}}
	for name, values := range headers {
		request.Header[name] = values
	}
	if token := s.tokens[request.Header.Get("Token")]; token != "" {
		request.Header.Set("Token", token)
	}
	return request
}

func (s *Side) call(method string, headers http.Header, body []byte) reply {
	patient, leave := context.WithTimeout(context.Background(), callTimeout)
	defer leave()
	response, err := s.grpc.Do(s.request(method, headers, bytes.NewReader(body)).WithContext(patient))
	if err != nil {
		return reply{code: "none", text: err.Error()}
	}
	defer response.Body.Close()
	var r reply
	for {
		message, err := readFrame(response.Body)
		if err != nil {
			break
		}
		r.messages = append(r.messages, message)
	}
	r.code, r.text = status(response)
	return r
}

// firstAnswer is what a stream says first. It is left then.
func (s *Side) firstAnswer(method string, headers http.Header, message proto.Message) string {
	patient, leave := context.WithTimeout(context.Background(), callTimeout)
	defer leave()
	response, err := s.grpc.Do(s.request(method, headers, bytes.NewReader(frame(message, nil))).WithContext(patient))
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	if first, err := readFrame(response.Body); err == nil {
		return s.say(method, reply{code: "0", messages: [][]byte{first}})
	}
	code, text := status(response)
	return s.say(method, reply{code: code, text: text})
}

func readFrame(from io.Reader) ([]byte, error) {
	var head [5]byte
	if _, err := io.ReadFull(from, head[:]); err != nil {
		return nil, err
	}
	message := make([]byte, binary.BigEndian.Uint32(head[1:]))
	_, err := io.ReadFull(from, message)
	return message, err
}

// The status of a gRPC call, once its body is read; or of HTTP, if there is none.
func status(response *http.Response) (code, text string) {
	from := response.Trailer
	if len(response.Header["Grpc-Status"]) != 0 {
		from = response.Header
	}
	text, err := url.PathUnescape(from.Get("Grpc-Message"))
	if err != nil {
		text = from.Get("Grpc-Message")
	}
	if code = from.Get("Grpc-Status"); code == "" {
		code = "HTTP " + response.Status
	}
	return code, text
}

// A new message of what the method answers.
func answerOf(method string) proto.Message {
	service, name, _ := strings.Cut(method, "/")
	found, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(service))
	check(err)
	output := found.(protoreflect.ServiceDescriptor).Methods().ByName(protoreflect.Name(name)).Output()
	message, err := protoregistry.GlobalTypes.FindMessageByName(output.FullName())
	check(err)
	return message.New().Interface()
}

// say is the reply as text, without what must differ.
func (s *Side) say(method string, r reply) string {
	var out strings.Builder
	merged := answerOf(method)
	for i, bytes := range r.messages {
		message := merged
		if method != "etcdserverpb.KV/RangeStream" { // Whose pieces may be of any size.
			message = answerOf(method)
		}
		if err := (proto.UnmarshalOptions{Merge: true}).Unmarshal(bytes, message); err != nil {
			return "unreadable: " + err.Error()
		}
		if put, ok := message.(*pb.PutResponse); ok {
			s.puts = append(s.puts, put.Header.GetRevision())
		}
		if message != merged || i == len(r.messages)-1 {
			out.WriteString(s.text(message))
			out.WriteByte('\n')
		}
	}
	if r.code == "0" && r.text == "" {
		return out.String()
	}
	return out.String() + "code " + r.code + ": " + s.names.Replace(r.text)
}

func (s *Side) text(message proto.Message) string {
	if with, ok := message.(interface{ GetHeader() *pb.ResponseHeader }); ok {
		s.see(with.GetHeader().GetRevision())
	}
	order(message)
	hide(message.ProtoReflect())
	// Those whose id the server chose stay in the history of the keys that name them.
	return chosenLease.ReplaceAllString(s.names.Replace(prototext.MarshalOptions{}.Format(message)), "<lease>")
}

// lastPut is a revision to compact at: that of a single put. An etcd that compacts where a txn has deleted a key and put
// it again loses it, and ends when somebody reads it there.
func (s *Side) lastPut(upTo int64) int64 {
	if upTo < 1 || upTo > s.revision.Load() {
		return upTo
	}
	after, _ := slices.BinarySearch(s.puts, upTo+1)
	if after == 0 {
		return 1
	}
	return s.puts[after-1]
}

func (s *Side) see(revision int64) {
	for {
		last := s.revision.Load()
		if revision <= last || s.revision.CompareAndSwap(last, revision) {
			return
		}
	}
}

var digits = regexp.MustCompile(`[0-9]+|"[^"]*"`)

// signature names where two answers part, without their numbers and keys, to count the like.
func signature(expected, got string) string {
	short := func(text string) string {
		text = digits.ReplaceAllString(text, "")
		if len(text) > 60 {
			text = text[:60]
		}
		return strings.TrimSpace(text)
	}
	at := 0
	for at < len(expected) && at < len(got) && expected[at] == got[at] {
		at++
	}
	for at > 0 && expected[at-1] != ' ' && expected[at-1] != '\n' {
		at--
	}
	return " [" + short(expected[at:]) + "] [" + short(got[at:]) + "]"
}
