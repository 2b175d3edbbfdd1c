// SPDX-License-Identifier: Apache-2.0

package robustness

import (
	"iter"
	"reflect"
	"slices"
	"testing"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"

	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
)

// operation is a request that got a response. The pointer refers into a history.
type operation struct {
	*porcupine.Operation
	request  model.EtcdRequest
	response model.MaybeEtcdResponse
}

func (op operation) isLinearizableRead() bool {
	return op.request.Type == model.Range && op.request.Range.Revision == 0
}

// isPastRead selects the reads at a given revision, which etcd's validator calls serializable.
func (op operation) isPastRead() bool {
	return op.request.Type == model.Range && op.request.Range.Revision != 0
}

func (h history) successes() iter.Seq[operation] {
	return func(yield func(operation) bool) {
		for _, c := range h.clients {
			for i := range c.KeyValue {
				recorded := &c.KeyValue[i]
				op := operation{recorded, recorded.Input.(model.EtcdRequest), recorded.Output.(model.MaybeEtcdResponse)}
				if op.response.Error == "" && op.response.ClientError == "" && !yield(op) {
					return
				}
			}
		}
	}
}

// clone copies the parts of the history that the seeds change.
func (h history) clone() history {
	h.clients = slices.Clone(h.clients)
	for i := range h.clients {
		c := &h.clients[i]
		c.KeyValue, c.Watch = slices.Clone(c.KeyValue), slices.Clone(c.Watch)
	}
	return h
}

// TestSeededFaults records a valid history, and then requires that the responsible check rejects each single change to it.
func TestSeededFaults(t *testing.T) {
	valid := recordHistory(t, plans[0], 0)
	requireValid(t, valid)
	linearization := func(r validate.RobustnessResult) validate.Result { return r.Linearization.Result }
	for _, fault := range []struct {
		name  string
		seed  func(*history) bool
		check func(validate.RobustnessResult) validate.Result
	}{
		{"StaleRead", seedStaleRead, linearization},
		{"LostWrite", seedLostWrite, linearization},
		{"DroppedWatchEvent", seedDroppedEvent, func(r validate.RobustnessResult) validate.Result { return r.Watch }},
		{"StaleSerializableRead", seedStalePastRead, func(r validate.RobustnessResult) validate.Result { return r.Serializable }},
	} {
		t.Run(fault.name, func(t *testing.T) {
			seeded := valid.clone()
			require.True(t, fault.seed(&seeded), "the history has no place for this fault")
			result := fault.check(validateHistory(t, seeded))
			require.Equal(t, validate.Failure, result.Status)
			t.Logf("Caught: %s", result)
		})
	}
}

// seedStaleRead gives a linearizable read an earlier read's response, although a write between them had changed the result.
func seedStaleRead(h *history) bool {
	for read := range h.successes() {
		if !read.isLinearizableRead() {
			continue
		}
		var acknowledged int64
		for op := range h.successes() {
			if op.Return < read.Call && op.request.Type == model.Txn {
				acknowledged = max(acknowledged, op.response.Revision)
			}
		}
		if earlier, ok := findOlderResult(h, read, acknowledged); ok && read.response.Revision == acknowledged {
			read.Output = earlier
			return true
		}
	}
	return false
}

// seedStalePastRead gives a read at a revision the keys of an older revision, and keeps its header.
func seedStalePastRead(h *history) bool {
	for read := range h.successes() {
		if !read.isPastRead() {
			continue
		}
		if earlier, ok := findOlderResult(h, read, read.request.Range.Revision); ok {
			read.response.Range = earlier.Range
			read.Output = read.response
			return true
		}
	}
	return false
}

// findOlderResult returns a different response to the same range from before the revision.
func findOlderResult(h *history, read operation, revision int64) (model.MaybeEtcdResponse, bool) {
	for op := range h.successes() {
		if op.isLinearizableRead() && op.request.Range.RangeOptions == read.request.Range.RangeOptions &&
			op.response.Revision < revision && !reflect.DeepEqual(op.response.Range, read.response.Range) {
			return op.response, true
		}
	}
	return model.MaybeEtcdResponse{}, false
}

// seedLostWrite adds a put that was acknowledged, but that no log, read or watch contains. Another put has its revision,
// as after a leader has acknowledged an entry that its successor overwrote.
func seedLostWrite(h *history) bool {
	newClient := 0
	for _, c := range h.clients {
		newClient = max(newClient, c.ClientID+1)
		for _, op := range c.KeyValue { // A client's operations get a new ID after each failed request.
			newClient = max(newClient, op.ClientId+1)
		}
	}
	for op := range h.successes() {
		txn := op.request.Txn
		if txn == nil || len(txn.Conditions) != 0 || len(txn.OperationsOnSuccess) != 1 {
			continue
		}
		if put := txn.OperationsOnSuccess[0]; put.Type == model.PutOperation {
			put.Put.Value = model.ToValueOrHash("lost")
			lost := *op.Operation
			lost.ClientId = newClient
			lost.Input = model.EtcdRequest{Type: model.Txn, Txn: &model.TxnRequest{OperationsOnSuccess: []model.EtcdOperation{put}}}
			h.clients = append(h.clients, report.ClientReport{ClientID: newClient, KeyValue: []porcupine.Operation{lost}})
			return true
		}
	}
	return false
}

// seedDroppedEvent removes a response with one event from between two responses with events.
func seedDroppedEvent(h *history) bool {
	for _, c := range h.clients {
		for w, watch := range c.Watch {
			for i, all := 1, watch.Responses; i+1 < len(all); i++ {
				if len(all[i-1].Events) > 0 && len(all[i].Events) == 1 && len(all[i+1].Events) > 0 {
					c.Watch[w].Responses = slices.Concat(all[:i], all[i+1:])
					return true
				}
			}
		}
	}
	return false
}
