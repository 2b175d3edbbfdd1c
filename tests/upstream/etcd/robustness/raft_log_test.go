// SPDX-License-Identifier: Apache-2.0

package robustness

// This file reads the order of requests from the members' Raft logs, as etcd's own test reads it from the WAL.
// plugins/log-segmented/segment_format.h and kernel/state/proposal.h define the formats.

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"go.etcd.io/etcd/tests/v3/robustness/model"
)

const (
	keptSegmentSuffix = ".first-segment"

	segmentHeaderBytes = 4096
	recordBytes        = 64

	recordEntry  = 1
	recordReset  = 3
	recordCommit = 5

	proposalTxn         = 1
	proposalCompact     = 2
	proposalLeaseGrant  = 3
	proposalLeaseRevoke = 4
	proposalLeaseExpire = 5

	operationRange  = 1
	operationPut    = 2
	operationDelete = 3

	compareVersion = 0
	compareMod     = 2
)

var (
	le         = binary.LittleEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// memberLog holds every entry that a member has stored and not replaced, including those that it has compacted.
type memberLog struct {
	entries     map[uint64][]byte
	lastIndex   uint64
	commitIndex uint64
	snapshots   int
}

type record struct{ header, data []byte }

// readPersistedRequests returns the requests in log order, and the number of snapshots that members installed.
// The members must have applied the same last write. A member that installed a snapshot has a gap, which the others fill.
func readPersistedRequests(dataDirs []string) (requests []model.EtcdRequest, snapshots int, err error) {
	entries := map[uint64][]byte{}
	for _, dir := range dataDirs {
		log, err := readMemberLog(dir)
		if err != nil {
			return nil, 0, err
		}
		for index, data := range log.entries {
			if other, ok := entries[index]; ok && !bytes.Equal(data, other) {
				return nil, 0, fmt.Errorf("entry %d in %s differs from another member's", index, dir)
			}
		}
		maps.Copy(entries, log.entries)
		snapshots += log.snapshots
	}
	for index := uint64(1); index <= uint64(len(entries)); index++ {
		data, ok := entries[index]
		if !ok {
			return nil, 0, fmt.Errorf("no member has entry %d", index)
		}
		requests = append(requests, decodeEntry(data)...)
	}
	return requests, snapshots, nil
}

// keepFirstSegment links a running member's first segment beside its data directory. That segment is small, so a long round
// can outgrow it, and the member then deletes it.
func keepFirstSegment(dataDir string) error {
	return os.Link(filepath.Join(dataDir, "log", "log-0000000000000001.seg"), dataDir+keptSegmentSuffix)
}

// listSegments returns the member's segments in order. The kept segment counts only if the member has deleted it.
func listSegments(dataDir string) []string {
	files, _ := filepath.Glob(filepath.Join(dataDir, "log", "log-*.seg"))
	kept, err := os.Stat(dataDir + keptSegmentSuffix)
	isKept := func(file string) bool {
		info, err := os.Stat(file)
		return err == nil && os.SameFile(info, kept)
	}
	if err != nil || slices.ContainsFunc(files, isKept) {
		return files
	}
	return slices.Insert(files, 0, dataDir+keptSegmentSuffix)
}

func readMemberLog(dataDir string) (*memberLog, error) {
	files := listSegments(dataDir)
	log := &memberLog{entries: map[uint64][]byte{}}
	for _, file := range files {
		segment, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		if len(segment) < segmentHeaderBytes || string(segment[:12]) != "KWLOGSEG\x02\x00\x00\x00" {
			return nil, fmt.Errorf("%s is not a log segment of format 2", file)
		}
		log.replaySegment(segment)
	}
	return log, nil
}

// replaySegment applies the complete flushes. The first record with a wrong checksum ends the segment.
func (log *memberLog) replaySegment(segment []byte) {
	var flush []record
	for offset := segmentHeaderBytes; offset+recordBytes <= len(segment); {
		next := record{header: segment[offset : offset+recordBytes]}
		seed := le.AppendUint64(bytes.Clone(segment[16:24]), uint64(offset))
		if crc32.Checksum(append(seed, next.header[4:]...), castagnoli) != le.Uint32(next.header) {
			return
		}
		offset += recordBytes
		switch le.Uint32(next.header[8:]) {
		case recordEntry:
			size := int(le.Uint32(next.header[48:]))
			next.data = segment[offset : offset+size]
			if crc32.Checksum(next.data, castagnoli) != le.Uint32(next.header[56:]) {
				return
			}
			offset += (size + 7) &^ 7
			flush = append(flush, next)
		case recordReset:
			flush = append(flush, next)
		case recordCommit:
			log.applyFlush(flush)
			log.commitIndex = le.Uint64(next.header[40:])
			flush = nil
		}
	}
}

func (log *memberLog) applyFlush(flush []record) {
	for _, record := range flush {
		index := le.Uint64(record.header[24:])
		if le.Uint32(record.header[8:]) == recordReset {
			log.dropEntriesAfter(log.commitIndex)
			log.snapshots++
		} else {
			log.dropEntriesAfter(index - 1)
			log.entries[index] = record.data
		}
		log.lastIndex = index
	}
}

func (log *memberLog) dropEntriesAfter(index uint64) {
	for ; log.lastIndex > index; log.lastIndex-- {
		delete(log.entries, log.lastIndex)
	}
}

// decoder reads the fields of a proposal. It panics on bytes that the traffic of these tests cannot have caused.
type decoder struct{ rest []byte }

func (d *decoder) takeBytes(count int64) []byte {
	taken := d.rest[:count:len(d.rest)]
	d.rest = d.rest[count:]
	return taken
}

func (d *decoder) takeByte() byte { return d.takeBytes(1)[0] }

func (d *decoder) takeString() string { return string(d.takeBytes(d.takeNumber())) }

func (d *decoder) takeNumber() int64 {
	number, size := binary.Uvarint(d.rest)
	if size <= 0 {
		panic("a proposal ends inside a number")
	}
	d.takeBytes(int64(size))
	return int64(number)
}

// decodeEntry returns the requests that etcd's model knows. It skips others, such as membership changes.
func decodeEntry(data []byte) (requests []model.EtcdRequest) {
	for entry := (decoder{data}); len(entry.rest) > 0; {
		d := decoder{entry.takeBytes(int64(le.Uint32(entry.takeBytes(4))))}
		d.takeBytes(16) // The origin and the ID.
		kind, version := d.takeByte()&0x7f, d.takeByte()
		d.takeByte() // The caller's kind and name.
		d.takeString()
		if version >= 2 {
			d.takeNumber()
		}
		var request model.EtcdRequest
		switch kind {
		case proposalTxn:
			d.takeByte()
			request.Type, request.Txn = model.Txn, d.takeTxn()
		case proposalCompact:
			request.Type, request.Compact = model.Compact, &model.CompactRequest{Revision: d.takeNumber()}
		case proposalLeaseGrant:
			request.Type, request.LeaseGrant = model.LeaseGrant, &model.LeaseGrantRequest{LeaseID: d.takeNumber()}
		case proposalLeaseRevoke:
			request.Type, request.LeaseRevoke = model.LeaseRevoke, &model.LeaseRevokeRequest{LeaseID: d.takeNumber()}
		case proposalLeaseExpire:
			panic("a lease expired, although the traffic grants leases for two hours")
		default:
			continue
		}
		requests = append(requests, request)
	}
	return requests
}

func (d *decoder) takeTxn() *model.TxnRequest {
	txn := &model.TxnRequest{}
	compares, onSuccess, onFailure := d.takeNumber(), d.takeNumber(), d.takeNumber()
	for range compares {
		txn.Conditions = append(txn.Conditions, d.takeCondition())
	}
	for range onSuccess {
		txn.OperationsOnSuccess = append(txn.OperationsOnSuccess, d.takeOperation())
	}
	for range onFailure {
		txn.OperationsOnFailure = append(txn.OperationsOnFailure, d.takeOperation())
	}
	return txn
}

func (d *decoder) takeCondition() model.EtcdCondition {
	target, relation, key, end := d.takeNumber(), d.takeNumber(), d.takeString(), d.takeString()
	if relation != 0 || end != "" || (target != compareVersion && target != compareMod) {
		panic(fmt.Sprintf("etcd's model has no comparison with target %d and relation %d", target, relation))
	}
	if target == compareVersion {
		return model.EtcdCondition{Key: key, ExpectedVersion: d.takeNumber()}
	}
	return model.EtcdCondition{Key: key, ExpectedRevision: d.takeNumber()}
}

func (d *decoder) takeOperation() model.EtcdOperation {
	switch kind := d.takeByte(); kind {
	case operationPut:
		_, lease, key, value := d.takeNumber(), d.takeNumber(), d.takeString(), d.takeString()
		put := model.PutOptions{Key: key, Value: model.ToValueOrHash(value), LeaseID: lease}
		return model.EtcdOperation{Type: model.PutOperation, Put: put}
	case operationDelete:
		_, key, _ := d.takeNumber(), d.takeString(), d.takeString()
		return model.EtcdOperation{Type: model.DeleteOperation, Delete: model.DeleteOptions{Key: key}}
	case operationRange:
		start, end, _, limit := d.takeString(), d.takeString(), d.takeNumber(), d.takeNumber()
		for range 4 { // The filters by revision.
			d.takeNumber()
		}
		flags := d.takeBytes(3)[2]
		options := model.RangeOptions{Start: start, End: end, Limit: limit, KeysOnly: flags&1 != 0}
		return model.EtcdOperation{Type: model.RangeOperation, Range: options}
	default:
		panic(fmt.Sprintf("etcd's model has no operation of kind %d", kind))
	}
}
