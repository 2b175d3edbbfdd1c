// SPDX-License-Identifier: Apache-2.0

// Differential sends the same seeded requests to Keyway and to etcd and compares the answers.
//
//	differential --etcd URL --keyway URL [--seed N] [--requests N]
//
// Both must be new and empty. Requests that change something are done one at a time, so that the
// revisions stay the same; what only reads is sent many at once, in between.
package main

import (
	"flag"
	"fmt"
	"os"
	"sync"
	"time"
)

// An Op is done on both servers, and must say the same of both.
type Op struct {
	Name  string
	Show  func() string      // For the report.
	Alone bool               // It changes something: nothing else may be under way.
	Do    func(*Side) string // What was answered, without what must differ.
	Again func(*Side) string // If set: the answers may still come. Says what there is by now.
}

const (
	readsAtOnce    = 64
	patience       = 30 * time.Second
	differencesMax = 40
)

type pair struct {
	etcd, keyway *Side
	explained    map[string]int
	seen         map[string]int
	reports      []string
}

func (p *pair) both(do func(*Side) string) (string, string) {
	var expected, got string
	var wait sync.WaitGroup
	wait.Go(func() { expected = do(p.etcd) })
	got = do(p.keyway)
	wait.Wait()
	return expected, got
}

// waitUntil also returns if the condition stays false. The comparison of the answers then shows what is missing.
func waitUntil(condition func() bool) {
	for start := time.Now(); !condition() && time.Since(start) < patience; {
		time.Sleep(2 * time.Millisecond)
	}
}

// run reports whether the answers were the same, or differ for a known reason.
func (p *pair) run(op Op) (same bool, expected, got string) {
	expected, got = p.both(op.Do)
	for start := time.Now(); op.Again != nil && expected != got && time.Since(start) < patience; {
		time.Sleep(5 * time.Millisecond)
		expected, got = p.both(op.Again)
	}
	return expected == got, expected, got
}

func (p *pair) report(number int, op Op, expected, got string) {
	if reason := explain(op, expected, got); reason != "" {
		p.explained[reason]++
		return
	}
	kind := op.Name + signature(expected, got)
	p.seen[kind]++
	if p.seen[kind] == 1 && len(p.reports) < differencesMax {
		text := fmt.Sprintf("request %d, %s: %s\n  etcd:   %s\n  keyway: %s\n", number, op.Name, op.Show(), expected, got)
		fmt.Println(text)
		p.reports = append(p.reports, text)
	}
}

func (p *pair) runReads(first int, ops []Op) {
	var wait sync.WaitGroup
	var mutex sync.Mutex
	for i, op := range ops {
		wait.Go(func() {
			if same, expected, got := p.run(op); !same {
				mutex.Lock()
				defer mutex.Unlock()
				p.report(first+i, op, expected, got)
			}
		})
	}
	wait.Wait()
}

func main() {
	etcd := flag.String("etcd", "", "URL of the etcd member")
	keyway := flag.String("keyway", "", "URL of the Keyway member")
	seed := flag.Int64("seed", time.Now().UnixNano()%1_000_000, "chooses the requests")
	requests := flag.Int("requests", 10000, "how many")
	ca := flag.String("cacert", "", "authority of the servers; with --cert and --key, for https")
	cert := flag.String("cert", "", "")
	key := flag.String("key", "", "")
	flag.Parse()

	p := pair{
		etcd:      newSide(*etcd, *ca, *cert, *key),
		keyway:    newSide(*keyway, *ca, *cert, *key),
		explained: map[string]int{},
		seen:      map[string]int{},
	}
	fmt.Printf("seed %d\n", *seed)
	start := time.Now()
	gen := newGen(*seed)
	var reads []Op
	number := 0
	flush := func() {
		p.runReads(number-len(reads), reads)
		reads = reads[:0]
	}
	for number < *requests {
		for _, op := range gen.next() {
			if op.Alone || len(reads) == readsAtOnce {
				flush()
			}
			number++
			if !op.Alone {
				reads = append(reads, op)
				continue
			}
			if same, expected, got := p.run(op); !same {
				p.report(number-1, op, expected, got)
			}
		}
		gen.revision, gen.compacted = p.etcd.revision.Load(), p.etcd.compacted.Load()
		if other := p.keyway.revision.Load(); len(reads) == 0 && other != gen.revision {
			fmt.Printf("request %d: etcd is at revision %d, keyway at %d\n", number, gen.revision, other)
			p.seen["revision"]++
			break
		}
	}
	flush()

	fmt.Printf("%d requests in %.0f s\n", number, time.Since(start).Seconds())
	for reason, count := range p.explained {
		fmt.Printf("%6d explained: %s\n", count, reason)
	}
	for kind, count := range p.seen {
		fmt.Printf("%6d differ: %s\n", count, kind)
	}
	if len(p.seen) != 0 {
		fmt.Printf("DIFFERENT: repeat with --seed %d --requests %d\n", *seed, number)
		os.Exit(1)
	}
}
