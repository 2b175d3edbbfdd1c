// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"log"
	"math/rand/v2"
	"strings"
	"sync"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// The keys are spread over this many folders below the prefix.
const folders = 100

const valueBytesMin, valueBytesMax = 50, 1000

// values has the random value of each key, by its number. Every run with the same count has the same values.
var values = sync.OnceValue(func() [][]byte {
	return generate(*count, func(number int) []byte {
		var seed [32]byte
		binary.LittleEndian.PutUint64(seed[:], uint64(number))
		source := rand.NewChaCha8(seed)
		value := make([]byte, valueBytesMin+rand.New(source).IntN(valueBytesMax-valueBytesMin))
		must(source.Read(value))
		return value
	})
})

func folderOf(number int) string { return fmt.Sprintf("%s%02d/", *prefix, number%folders) }

func keyOf(number int) []byte { return fmt.Appendf(nil, "%s%d", folderOf(number), number) }

// rangeEndOf returns the end of the range of the keys in a folder.
func rangeEndOf(folder string) []byte { return []byte(strings.TrimSuffix(folder, "/") + "0") }

// recordSet has the expected value of each key.
type recordSet map[string][]byte

// selectRecords returns the records with the numbers first, first+step and so on.
func selectRecords(first, step int) recordSet {
	records := recordSet{}
	for number := first; number < *count; number += step {
		records[string(keyOf(number))] = values()[number]
	}
	return records
}

// checkRecords requires exactly the expected records, each written once, in a strictly ascending order.
func (expected recordSet) checkRecords(records []*mvccpb.KeyValue, isBefore func(a, b *mvccpb.KeyValue) bool) {
	if len(records) != len(expected) {
		log.Fatalf("received %d records instead of %d", len(records), len(expected))
	}
	for at, record := range records {
		value, isExpected := expected[string(record.Key)]
		if !isExpected || !bytes.Equal(record.Value, value) || record.Version != 1 {
			log.Fatalf("the record of %q is wrong", record.Key)
		}
		if at > 0 && !isBefore(records[at-1], record) {
			log.Fatalf("the record of %q is out of order", record.Key)
		}
	}
}

func (expected recordSet) checkList(records []*mvccpb.KeyValue) {
	expected.checkRecords(records, func(a, b *mvccpb.KeyValue) bool { return bytes.Compare(a.Key, b.Key) < 0 })
}

func (expected recordSet) checkEvents(events []*mvccpb.Event) {
	records := generate(len(events), func(at int) *mvccpb.KeyValue { return events[at].Kv })
	expected.checkRecords(records, func(a, b *mvccpb.KeyValue) bool { return a.ModRevision < b.ModRevision })
}
