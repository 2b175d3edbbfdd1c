// SPDX-License-Identifier: Apache-2.0

// Command chains compares Keyway's verification of certificates with that of Go, in real handshakes.
//
//	chains matrix [flags]  writes DIRECTORY/anchors.pem and prints a line. It then reads the address of a Keyway that
//	                       requires client certificates of these anchors, and prints a report in JSON.
//	chains group ADDRESS   prints the key exchange that a client with Go's defaults gets.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

const patience = time.Minute

type tally struct {
	Accepted, Refused int
	Differences       []string
}

func (t *tally) add(c *chain, byGo, byKeyway error) {
	switch {
	case (byGo == nil) != (byKeyway == nil):
		t.Differences = append(t.Differences, fmt.Sprintf("%s: Go: %v, Keyway: %v", c.name, byGo, byKeyway))
	case byGo == nil:
		t.Accepted++
	default:
		t.Refused++
	}
}

func (c *chain) identity() *tls.Certificate {
	identity := &tls.Certificate{PrivateKey: c.presented[0].key}
	for _, one := range c.presented {
		identity.Certificate = append(identity.Certificate, one.encode())
	}
	return identity
}

func (c *chain) anchorsPem() []byte {
	var text []byte
	for _, one := range c.anchors {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: one.encode()})...)
	}
	return text
}

func (c *chain) pool() *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(c.anchorsPem())
	return pool
}

func (c *chain) clientConfig() *tls.Config {
	choose := func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return c.identity(), nil }
	return &tls.Config{InsecureSkipVerify: true, GetClientCertificate: choose}
}

func (c *chain) serverConfig() *tls.Config {
	choose := func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return c.identity(), nil }
	return &tls.Config{GetCertificate: choose, NextProtos: []string{"h2"}}
}

// acceptHandshake returns the server's result of one handshake with the client that connect starts.
func acceptHandshake(config *tls.Config, connect func(ctx context.Context, address string)) error {
	listener := must(net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}))
	defer listener.Close()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	done := make(chan struct{})
	go func() {
		connect(ctx, listener.Addr().String())
		close(done)
	}()
	must(0, listener.SetDeadline(time.Now().Add(patience)))
	connection := must(listener.Accept())
	err := tls.Server(connection, config).HandshakeContext(ctx)
	cancel()
	connection.Close()
	<-done
	return err
}

func connectWithGo(config *tls.Config) func(context.Context, string) {
	return func(_ context.Context, address string) {
		if connection, err := tls.Dial("tcp", address, config); err == nil {
			_, _ = io.Copy(io.Discard, connection) // The server closes the connection when it has its result.
			connection.Close()
		}
	}
}

// readAs returns nil if both Keyway's handshake and its authenticator accept the chain.
func readAs(c *chain, address string) error {
	const body = `{"key":"AA=="}`
	plain := must(net.Dial("tcp", address))
	defer plain.Close()
	must(0, plain.SetDeadline(time.Now().Add(patience)))
	connection := tls.Client(plain, c.clientConfig())
	fmt.Fprintf(connection, "POST /v3/kv/range HTTP/1.1\r\nHost: keyway\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
	status := make([]byte, len("HTTP/1.1 200"))
	if _, err := io.ReadFull(connection, status); err != nil {
		return err
	}
	if !strings.HasSuffix(string(status), "200") {
		return errors.New(string(status))
	}
	return nil
}

func compareMatrix(arguments []string) {
	flags := flag.NewFlagSet("matrix", flag.ExitOnError)
	directory := flags.String("directory", "", "where to write the CA files")
	keywayctl := flags.String("keywayctl", "", "the client that verifies the chains as those of servers")
	seed := flags.Uint64("seed", 1, "of the random combinations")
	randomCount := flags.Int("random", 400, "the number of random combinations")
	serverStep := flags.Int("server-step", 1, "try every so many chains as those of servers, which takes a process each")
	must(0, flags.Parse(arguments))

	chains := generateMatrix(*seed, *randomCount)
	var anchors []byte
	for _, c := range chains {
		anchors = append(anchors, c.anchorsPem()...)
	}
	must(0, os.WriteFile(filepath.Join(*directory, "anchors.pem"), anchors, 0o600))
	fmt.Println(len(chains))
	var address string
	must(fmt.Scanln(&address))

	var report struct{ Clients, Servers tally }
	caFile := filepath.Join(*directory, "ca.pem")
	for i, c := range chains {
		verifying := chains[0].serverConfig()
		verifying.ClientAuth, verifying.ClientCAs = tls.RequireAndVerifyClientCert, c.pool()
		report.Clients.add(c, acceptHandshake(verifying, connectWithGo(c.clientConfig())), readAs(c, address))
		if i%*serverStep != 0 {
			continue
		}
		must(0, os.WriteFile(caFile, c.anchorsPem(), 0o600))
		byKeyway := acceptHandshake(c.serverConfig(), func(ctx context.Context, address string) {
			// The command fails in any case, because this server ends after the handshake.
			_ = exec.CommandContext(ctx, *keywayctl, "--endpoints=https://"+address, "--cacert="+caFile, "get", "k").Run()
		})
		report.Servers.add(c, acceptHandshake(c.serverConfig(), connectWithGo(&tls.Config{RootCAs: c.pool()})), byKeyway)
	}
	must(0, json.NewEncoder(os.Stdout).Encode(report))
}

func main() {
	switch {
	case len(os.Args) > 1 && os.Args[1] == "matrix":
		compareMatrix(os.Args[2:])
	case len(os.Args) == 3 && os.Args[1] == "group":
		state := must(tls.Dial("tcp", os.Args[2], &tls.Config{InsecureSkipVerify: true})).ConnectionState()
		fmt.Println(state.CurveID, state.HelloRetryRequest)
	default:
		fmt.Fprintln(os.Stderr, "usage: chains matrix [flags] | chains group ADDRESS")
		os.Exit(2)
	}
}
