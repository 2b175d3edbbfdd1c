// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"

	"google.golang.org/genproto/googleapis/api/annotations"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// pathOf is where the gateway takes a method's requests as JSON, or "".
func pathOf(method string) string {
	service, name, _ := strings.Cut(method, "/")
	found, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(service))
	check(err)
	options := found.(protoreflect.ServiceDescriptor).Methods().ByName(protoreflect.Name(name)).Options()
	return proto.GetExtension(options, annotations.E_Http).(*annotations.HttpRule).GetPost()
}

// asJSON is the same request by the gateway, sometimes with what is no JSON of it.
func (g *Gen) asJSON(method string, message proto.Message, alone bool) []Op {
	names, numbers := g.one(2), g.one(2)
	body, err := protojson.MarshalOptions{UseProtoNames: names, UseEnumNumbers: numbers}.Marshal(message)
	check(err)
	var compact bytes.Buffer // protojson adds spaces as it likes.
	check(json.Compact(&compact, body))
	text := compact.String()
	if g.one(10) {
		text = pick(g, "", "{", "null", "[]", "1", `"a"`, text+"x", text+text, `{"odd":1}`, `{"key":1}`, `{"key":"*"}`, `{"key":null}`,
			`{"revision":"x"}`, `{"revision":1.5}`, `{"limit":"1"}`, `{"limit":1e1}`, `{"limit":99999999999999999999}`, `{"ID":true}`)
	}
	headers := g.who()
	return []Op{{
		Name:  method + " as JSON",
		Alone: alone || len(text) != compact.Len(),
		Show:  func() string { return fmt.Sprintf("%s %s with %q", pathOf(method), text, headers) },
		Do:    func(s *Side) string { return s.post(method, headers, text) },
	}}
}

func (s *Side) post(method string, headers http.Header, body string) string {
	request, err := http.NewRequest("POST", s.url+pathOf(method), strings.NewReader(body))
	check(err)
	if user := headers.Get("Token"); user != "" {
		token := s.tokens[user]
		if token == "" {
			token = user
		}
		request.Header.Set("Authorization", token)
	}
	response, err := s.pages.Do(request)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	if response.StatusCode != 200 {
		if spaceless := new(bytes.Buffer); json.Compact(spaceless, text) == nil {
			text = spaceless.Bytes()
		}
		return s.names.Replace(fmt.Sprintf("code %s %q %s", response.Status, response.Header["Content-Type"], text))
	}
	text = leaderID.ReplaceAll(text, nil)
	said := fmt.Sprintf("%q", response.Header["Content-Type"])
	for decoder := json.NewDecoder(bytes.NewReader(text)); ; {
		var answer map[string]any
		if err := decoder.Decode(&answer); err != nil {
			return s.names.Replace(said)
		}
		message := answerOf(method)
		fields, _ := json.Marshal(answer)
		if result := answer["result"]; result != nil { // Of a stream.
			fields, _ = json.Marshal(result)
		}
		if err := protojson.Unmarshal(fields, message); err != nil {
			said += " unreadable: " + err.Error() + " " + string(fields)
		}
		said += "\n" + s.text(message) + "\n" + shape(answer)
	}
}

// leaderID matches the last field of a response header, which etcd has only after 3.7.
var leaderID = regexp.MustCompile(`,"leader_id":"\d+"`)

// shape is the names and the types of the fields, whose values stand before it.
func shape(value any) string {
	switch v := value.(type) {
	case map[string]any:
		shapes := map[string]string{}
		for name, field := range v {
			shapes[name] = shape(field)
		}
		return fmt.Sprint(shapes) // In the order of the names.
	case []any:
		if len(v) == 0 {
			return "[]"
		}
		return "[" + shape(v[0]) + "]"
	}
	return fmt.Sprintf("%T", value)
}
