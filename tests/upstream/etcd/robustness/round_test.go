// SPDX-License-Identifier: Apache-2.0

// Package robustness runs the traffic, the faults and the validation of etcd's robustness tests against a program that
// takes etcd's flags. etcd's own entry point cannot be used, because it reads etcd's WAL and needs gofail.
package robustness

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/failpoint"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/scenarios"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
)

const (
	trafficBeforeFault   = 2 * time.Second
	trafficAfterRecovery = time.Second
	// In a delayed round, every message between two members takes at least this time.
	linkDelay = 10 * time.Millisecond
	// etcd's proxy sleeps after each read, so a message also waits for the previous one. With equal delays, busy proxies run in
	// lockstep, and each message just misses a read. One round trip then takes as long as two on idle links.
	linkDelayStep   = time.Millisecond
	recoveryLimit   = 30 * time.Second
	validationLimit = 5 * time.Minute
)

var (
	roundNumber = flag.Int("round", 1, "The number of the round, from 1. It selects the fault and the traffic.")
	reportDir   = flag.String("report-dir", "report", "The directory for the history and the data of a failed test.")
)

type plan struct {
	fault     failpoint.Failpoint
	members   int
	isDelayed bool
}

// The number of plans has no common factor with the number of traffic profiles, so successive passes combine them differently.
var plans = []plan{
	{failpoint.KillFailpoint, 3, false},
	{onLeader{failpoint.KillFailpoint}, 3, true},
	{failpoint.BlackholePeerNetwork, 3, false},
	{onLeader{failpoint.BlackholePeerNetwork}, 3, true},
	{failpoint.MemberReplace, 3, false},
	{failpoint.KillFailpoint, 3, true},
	{failpoint.BlackholeUntilSnapshot, 3, false},
	{failpoint.DropPeerNetwork, 3, true},
	{failpoint.DelayPeerNetwork, 3, false},
	{failpoint.MemberReplace, 3, true},
	{failpoint.KillFailpoint, 1, false},
}

// onLeader aims a fault at the leader instead of a random member.
type onLeader struct{ failpoint.Failpoint }

func (f onLeader) Name() string { return f.Failpoint.Name() + "OnLeader" }

func (f onLeader) Inject(ctx context.Context, t *testing.T, lg *zap.Logger, cluster *e2e.EtcdProcessCluster,
	start time.Time, ids identity.Provider,
) ([]report.ClientReport, error) {
	leader := cluster.Procs[cluster.WaitLeader(t)]
	return f.Failpoint.Inject(ctx, t, lg, &e2e.EtcdProcessCluster{Cfg: cluster.Cfg, Procs: []e2e.EtcdProcess{leader}}, start, ids)
}

// withRecovery ends a fault only when every member reports SERVING again. etcd's test demands that status immediately,
// because etcd always reports it. A member of Keyway reports NOT_SERVING until it has caught up.
type withRecovery struct{ failpoint.Failpoint }

func (f withRecovery) Inject(ctx context.Context, t *testing.T, lg *zap.Logger, cluster *e2e.EtcdProcessCluster,
	start time.Time, ids identity.Provider,
) ([]report.ClientReport, error) {
	reports, err := f.Failpoint.Inject(ctx, t, lg, cluster, start, ids)
	if err != nil {
		return nil, err
	}
	ended := time.Now()
	ctx, cancel := context.WithTimeout(ctx, recoveryLimit)
	defer cancel()
	var checks []healthpb.HealthClient
	for _, endpoint := range cluster.EndpointsGRPC() {
		c, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, Logger: zap.NewNop()})
		if err != nil {
			return nil, err
		}
		defer c.Close()
		checks = append(checks, healthpb.NewHealthClient(c.ActiveConnection()))
	}
	isImpaired := func(check healthpb.HealthClient) bool {
		response, err := check.Check(ctx, &healthpb.HealthCheckRequest{})
		return err != nil || response.Status != healthpb.HealthCheckResponse_SERVING
	}
	// A member notices a broken link only after an election timeout, so all must stay healthy for longer than that.
	stablePeriod := 2 * time.Duration(cluster.Cfg.ServerConfig.ElectionMs) * time.Millisecond
	healthySince := ended
	for ; time.Since(healthySince) < stablePeriod; time.Sleep(50 * time.Millisecond) {
		if ctx.Err() != nil {
			return nil, fmt.Errorf("the members did not recover within %s after the fault", recoveryLimit)
		}
		if slices.ContainsFunc(checks, isImpaired) {
			healthySince = time.Now()
		}
	}
	t.Logf("Recovered after %s", healthySince.Sub(ended).Round(time.Millisecond))
	return reports, nil
}

// withOldStatus restarts etcd's compaction loop when it panics. The loop picks a random revision between its last compaction
// and the revision in a Status response. Keyway serves Status while it catches up, so that range can be empty.
type withOldStatus struct{ traffic.Traffic }

func (w withOldStatus) RunCompactLoop(ctx context.Context, c *client.RecordingClient, param traffic.RunCompactLoopParam) {
	defer func() {
		if reason := recover(); reason == "invalid argument to Int63n" {
			w.RunCompactLoop(ctx, c, param)
		} else if reason != nil {
			panic(reason)
		}
	}()
	w.Traffic.RunCompactLoop(ctx, c, param)
}

// history is the record of one round.
type history struct {
	config     validate.Config
	clients    []report.ClientReport
	persisted  []model.EtcdRequest
	faultStart time.Duration
	isKeyway   bool
}

func TestMain(m *testing.M) {
	e2e.InitFlags()
	os.Exit(m.Run())
}

func TestRound(t *testing.T) {
	plan := plans[(*roundNumber-1)%len(plans)]
	h := recordHistory(t, plan, *roundNumber-1)
	t.Run("validation", func(t *testing.T) { requireValid(t, h) })
	if plan.isDelayed && h.isKeyway {
		t.Run("shortcuts", func(t *testing.T) { requireShortcuts(t, h, plan.members) })
	}
}

// recordHistory runs one of etcd's traffic profiles through the plan's fault, and stops the cluster.
func recordHistory(t *testing.T, plan plan, profile int) history {
	e2e.BeforeTest(t)
	lg := zaptest.NewLogger(t)
	choices := slices.DeleteFunc(scenarios.Exploratory(t), func(s scenarios.TestScenario) bool {
		return s.Cluster.ClusterSize != plan.members
	})
	scenario := choices[profile%len(choices)]
	scenario.Failpoint, scenario.Traffic = withRecovery{plan.fault}, withOldStatus{scenario.Traffic}
	scenario.Cluster.Logger, scenario.Cluster.GoFailEnabled = lg, false
	if plan.fault == failpoint.BlackholeUntilSnapshot {
		// The fault lasts for the sum of both in revisions. An entry of Keyway's log can hold several revisions.
		scenario.Cluster.ServerConfig.SnapshotCount, scenario.Cluster.ServerConfig.SnapshotCatchUpEntries = 700, 5
	}
	t.Logf("Plan: %s, fault %s, delayed links: %t, election timeout %d ms",
		scenario.Name, plan.fault.Name(), plan.isDelayed, scenario.Cluster.ServerConfig.ElectionMs)

	cluster, err := e2e.NewEtcdProcessCluster(t.Context(), t, e2e.WithConfig(&scenario.Cluster))
	require.NoError(t, err)
	defer killCluster(cluster)
	var dataDirs []string
	for i, member := range cluster.Procs {
		dataDirs = append(dataDirs, member.Config().DataDirPath)
		if plan.isDelayed {
			delay := linkDelay + time.Duration(i)*linkDelayStep
			member.PeerProxy().DelayRx(delay, 0)
			member.PeerProxy().DelayTx(delay, 0)
		}
	}

	h := history{config: validate.Config{ExpectRevisionUnique: scenario.Traffic.ExpectUniqueRevision()}}
	_, err = os.Stat(filepath.Join(dataDirs[0], "keyway.toml"))
	// A replaced member starts another log in the same directory.
	if h.isKeyway = err == nil; h.isKeyway && plan.fault != failpoint.MemberReplace {
		for _, dir := range dataDirs {
			require.NoError(t, keepFirstSegment(dir))
		}
	}
	t.Cleanup(func() { saveReportOfFailure(t, lg, cluster, h) })
	h.clients, h.faultStart = runTraffic(t, lg, cluster, scenario)
	assert.NoError(t, client.CheckEndOfTestHashKV(t.Context(), cluster))
	killCluster(cluster)

	if h.isKeyway {
		var snapshots int
		h.persisted, snapshots, err = readPersistedRequests(dataDirs)
		t.Logf("Installed snapshots: %d", snapshots)
	} else {
		h.persisted, err = report.PersistedRequestsCluster(lg, cluster)
	}
	require.NoError(t, err)
	return h
}

func runTraffic(t *testing.T, lg *zap.Logger, cluster *e2e.EtcdProcessCluster, scenario scenarios.TestScenario,
) (clients []report.ClientReport, faultStart time.Duration) {
	ctx, cancel := context.WithCancel(t.Context())
	start, ids := time.Now(), identity.NewIDProvider()
	writers, watchers := client.NewSet(ids, start), client.NewSet(ids, start)
	defer writers.Close()
	defer watchers.Close()
	var background sync.WaitGroup
	defer background.Wait()
	defer cancel()

	injected := make(chan report.FailpointInjection, 1)
	background.Go(func() {
		defer close(injected)
		time.Sleep(trafficBeforeFault)
		result, err := failpoint.Inject(ctx, t, lg, cluster, scenario.Failpoint, start, ids)
		if assert.NoError(t, err) {
			time.Sleep(trafficAfterRecovery)
			clients, faultStart = result.Client, result.Start
			injected <- result.FailpointInjection
		}
	})
	lastRevision := make(chan int64, 1)
	background.Go(func() {
		assert.NoError(t, client.CollectClusterWatchEvents(ctx, client.CollectClusterWatchEventsParam{
			Lg: lg, Endpoints: cluster.EndpointsGRPC(), MaxRevisionChan: lastRevision, ClientSet: watchers,
		}))
	})
	func() {
		defer close(lastRevision) // This ends the watchers if the traffic fails the test.
		operations := traffic.SimulateTraffic(ctx, t, lg, cluster, scenario.Profile, scenario.Traffic, injected, writers)
		lastRevision <- report.OperationsMaxRevision(operations)
	}()
	background.Wait()
	return slices.Concat(writers.Reports(), watchers.Reports(), clients), faultStart
}

func killCluster(cluster *e2e.EtcdProcessCluster) {
	for _, member := range cluster.Procs {
		if member.IsRunning() {
			member.Kill()
		}
	}
	cluster.ConcurrentStop()
}

func saveReportOfFailure(t *testing.T, lg *zap.Logger, cluster *e2e.EtcdProcessCluster, h history) {
	detail := &report.TrafficDetail{ExpectUniqueRevision: h.config.ExpectRevisionUnique}
	saved, err := report.NewTestReport(lg, *reportDir, report.ServerDataPaths(cluster), detail)
	require.NoError(t, err)
	saved.SetClientReports(h.clients)
	require.NoError(t, saved.Finalize(t.Failed(), false))
}

func validateHistory(t *testing.T, h history) validate.RobustnessResult {
	return validate.ValidateAndReturnVisualize(zaptest.NewLogger(t), h.config, h.clients, h.persisted, validationLimit)
}

// requireValid demands that every check ran and had something to check. Without persisted requests, etcd's validator
// skips the checks of watches and serializable reads, and reports no error.
func requireValid(t *testing.T, h history) {
	result := validateHistory(t, h)
	require.NoError(t, result.Error())
	require.Equal(t, validate.Success, result.Linearization.Status, "the check of linearizability did not run")
	require.Equal(t, validate.Success, result.Watch.Status, "the check of watches did not run")
	require.Equal(t, validate.Success, result.Serializable.Status, "the check of serializable reads did not run")

	var operations, pastReads, events int
	for _, c := range h.clients {
		events += c.WatchEventCount()
	}
	for op := range h.successes() {
		operations++
		if op.isPastRead() {
			pastReads++
		}
	}
	t.Logf("Validated: %d operations, %d serializable reads, %d watch events, %d persisted requests",
		operations, pastReads, events, len(h.persisted))
	require.NotZero(t, pastReads, "no serializable read succeeded")
	require.NotZero(t, events, "no watch received an event")
}

// requireShortcuts demands that every member served a read and a write in less than two round trips before the fault.
// A follower can do that only by the shortcuts of ADR 45.
func requireShortcuts(t *testing.T, h history, members int) {
	reads, writes := map[model.MemberID]int{}, map[model.MemberID]int{}
	for op := range h.successes() {
		if time.Duration(op.Return) > h.faultStart || time.Duration(op.Return-op.Call) >= 4*linkDelay {
			continue
		}
		if op.isLinearizableRead() {
			reads[op.response.MemberID]++
		} else if op.request.Type == model.Txn && !op.request.IsRead() {
			writes[op.response.MemberID]++
		}
	}
	t.Logf("Faster than two round trips, by member: reads %v, writes %v", reads, writes)
	require.Len(t, reads, members, "a member served no read in one round trip")
	require.Len(t, writes, members, "a member served no write in one round trip")
}
