// SPDX-License-Identifier: Apache-2.0

// Command webhook-ldap answers the logins of Keyway's webhook plugin with an LDAP bind.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/go-ldap/ldap/v3"
)

var (
	socket   = flag.String("socket", "/run/webhook-ldap/socket", "Unix socket to listen on")
	server   = flag.String("ldap", "ldaps://localhost", "URL of the directory")
	people   = flag.String("people", "ou=people,dc=example,dc=org", "parent of the entries uid=NAME")
	groups   = flag.String("groups", "ou=groups,dc=example,dc=org", "base of the groupOfNames entries")
	lifetime = flag.Duration("lifetime", time.Hour, "lifetime of a session")
)

func logIn(ctx context.Context, name, password string) (map[string]any, error) {
	conn, err := ldap.DialURL(*server, ldap.DialWithDialer(&net.Dialer{Timeout: time.Minute}))
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	conn.SetTimeout(time.Minute)
	defer context.AfterFunc(ctx, func() { conn.Close() })() // Keyway disconnects at its deadline.

	// Bind refuses an empty password, which the server would accept as an anonymous bind.
	dn := "uid=" + ldap.EscapeDN(name) + "," + *people
	err = conn.Bind(dn, password)
	if ldap.IsErrorAnyOf(err, ldap.LDAPResultInvalidCredentials, ldap.LDAPResultInvalidDNSyntax, ldap.ErrorEmptyPassword) {
		return map[string]any{"allow": false, "reason": "unknown user or wrong password"}, nil
	} else if err != nil {
		return nil, err
	}
	// LDAP ignores case and extra spaces, but Keyway's rules do not, so the name comes from the entry's DN.
	names, err := search(conn, dn, ldap.ScopeBaseObject, "(objectClass=*)")
	if err != nil || len(names) != 1 || names[0] == "" {
		return nil, fmt.Errorf("cannot read the uid of %q: %v", dn, err)
	}
	memberOf, err := search(conn, *groups, ldap.ScopeWholeSubtree, "(member="+ldap.EscapeFilter(dn)+")")
	return map[string]any{"allow": true, "name": names[0], "groups": memberOf, "lifetime_seconds": lifetime.Seconds()}, err
}

// search returns the first value in each matching entry's DN. An attribute could have further values that a user has added.
func search(conn *ldap.Conn, base string, scope int, filter string) (values []string, err error) {
	found, err := conn.Search(&ldap.SearchRequest{BaseDN: base, Scope: scope, Filter: filter, Attributes: []string{"1.1"}})
	if err != nil {
		return nil, err
	}
	for _, entry := range found.Entries {
		dn, err := ldap.ParseDN(entry.DN)
		if err != nil || len(dn.RDNs) == 0 {
			return nil, fmt.Errorf("invalid DN %q: %v", entry.DN, err)
		}
		values = append(values, dn.RDNs[0].Attributes[0].Value)
	}
	return values, nil
}

func serve(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Input struct {
			Version              int
			Kind, Name, Password string
		}
	}
	if json.NewDecoder(r.Body).Decode(&body) != nil || body.Input.Version != 1 || body.Input.Kind != "login" {
		http.Error(w, "expected a login of version 1", http.StatusBadRequest)
	} else if result, err := logIn(r.Context(), body.Input.Name, body.Input.Password); err != nil {
		log.Printf("login of %q failed: %v", body.Input.Name, err)
		http.Error(w, "the directory failed", http.StatusBadGateway)
	} else {
		json.NewEncoder(w).Encode(map[string]any{"result": result})
	}
}

func main() {
	flag.Parse()
	if info, err := os.Lstat(*socket); err == nil && info.Mode().Type() == os.ModeSocket {
		os.Remove(*socket) // An earlier run has left it behind.
	}
	listener, err := net.Listen("unix", *socket)
	if err != nil {
		log.Fatal(err)
	}
	log.Fatal(http.Serve(listener, http.HandlerFunc(serve)))
}
