// SPDX-License-Identifier: Apache-2.0

// Command interface_load sends the loads of the benchmark group `interfaces`, and prints their duration as JSON.
//
// The requests are encoded before the timed period, and the responses are decoded and verified after it. The client
// therefore takes little CPU time from the servers. A failed request or a wrong result ends it with status 1.
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

var (
	endpoint = flag.String("endpoint", "", "the server's HOST:PORT")
	prefix   = flag.String("prefix", "", "the prefix of all keys, which ends with a slash")
	count    = flag.Int("count", 0, "the number of keys or logins")
	clients  = flag.Int("clients", 1, "the number of concurrent clients or watches")
	lists    = flag.Int("lists", 1, "the number of times that json-list reads all keys")
	revision = flag.Int64("revision", 0, "the first revision that resume reads")
	user     = flag.String("user", "", "the NAME:PASSWORD of login")
)

var loads = map[string]func(){
	"fill":            fill,
	"verify":          verify,
	"json-put":        putJSON,
	"json-get":        getJSON,
	"json-list":       listJSON,
	"http-watch":      func() { watchJSON(openHTTPWatch) },
	"websocket-watch": func() { watchJSON(openWebSocketWatch) },
	"login":           logIn,
	"resume":          resumeWatches,
}

var report struct {
	Seconds          float64 `json:"seconds"`
	ClientCPUSeconds float64 `json:"client_cpu_s"`
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func readCPUTime() time.Duration {
	var usage syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// measure runs the timed period. The responses are kept anyway, so the garbage collector rests meanwhile.
func measure(work func()) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	start, cpuTime := time.Now(), readCPUTime()
	work()
	report.Seconds, report.ClientCPUSeconds = time.Since(start).Seconds(), (readCPUTime() - cpuTime).Seconds()
}

// distribute calls work for each number below total. Each of the workers takes the next number when it is free.
func distribute(workers, total int, work func(worker, number int)) {
	var next atomic.Int64
	var group sync.WaitGroup
	for worker := range workers {
		group.Go(func() {
			for number := int(next.Add(1)) - 1; number < total; number = int(next.Add(1)) - 1 {
				work(worker, number)
			}
		})
	}
	group.Wait()
}

func generate[T any](total int, create func(number int) T) []T {
	items := make([]T, total)
	for number := range items {
		items[number] = create(number)
	}
	return items
}

func main() {
	log.SetFlags(0)
	flag.Parse()
	load, isKnown := loads[flag.Arg(0)]
	if !isKnown {
		log.Fatalf("unknown load %q", flag.Arg(0))
	}
	load()
	fmt.Fprintln(os.Stdout, string(must(json.Marshal(report))))
}
