package replication_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

// checkSuperseded checks that the node is not ready, says why, and accepts no job.
func (m *member) checkSuperseded() {
	t := m.w.t
	t.Helper()
	m.awaitState("superseded")
	if err := m.Ready(t.Context()); err == nil || !strings.Contains(err.Error(), "another process") {
		t.Errorf("the readiness check got %v", err)
	}
	m.w.until(m.id+" is draining", func() bool {
		_, err := m.Submit(t.Context(), m.w.job("ada", "late"))
		draining := fault.Is(err, fault.Draining)
		if !draining && !fault.Is(err, fault.Unavailable) { // the store rejects jobs a moment before the node drains
			t.Fatalf("a new job got %v", err)
		}
		return draining
	})
}

func TestNewProcessRunsExactlyTheJobsThatTheOldOneLeaves(t *testing.T) {
	const jobs = 60
	for _, name := range []string{"old process serves", "old process shuts down"} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			first := w.start("a")
			if _, err := first.LimitTarget(t.Context(), w.target.Listener.Addr().String(), client.TargetLimits{RPS: new(5.0)}); err != nil {
				t.Fatal(err)
			}
			for i := range jobs {
				first.submit(w.job("ada", fmt.Sprint(i)), "replicated")
			}
			if name == "old process shuts down" {
				go first.stop()
			}
			second := w.start("a")
			if name == "old process serves" {
				first.checkSuperseded()
			}
			second.submit(w.job("ada", "new"), "replicated")
			w.awaitWebhooks(jobs + 1)
			first.stop()
			w.checkSentOnce(jobs + 1)
		})
	}
}

func TestProcessThatWasCutOffStopsWhenItFindsItsSuccessor(t *testing.T) {
	w := newWorld(t)
	first := w.start("a")
	first.pause()
	first.submit(w.job("ada", "k"), "replicated")
	first.cable.cut()
	second := w.start("a")
	w.awaitWebhooks(1)
	first.submit(w.job("ada", "without a copy"), "sync")
	first.cable.mend()
	first.checkSuperseded()
	w.awaitWebhooks(2)
	second.stop()
	first.resume()
	first.stop()
	w.checkSentOnce(2)
}

func TestProcessWhoseJobsLackCopiesKeepsRunningThem(t *testing.T) {
	w := newWorld(t)
	first := w.start("a")
	first.pause()
	first.submit(w.job("ada", "copied"), "replicated")
	w.Do("CONFIG", "SET", "maxmemory", "1")
	first.submit(w.job("ada", "without a copy"), "sync")
	second := w.start("a")
	if err := first.Ready(t.Context()); err != nil || !first.log.has("keeps running") {
		t.Fatalf("the readiness check got %v", err)
	}
	first.resume()
	w.awaitWebhooks(2)
	first.stop()
	second.awaitState("full")
	w.checkSentOnce(2)
}

func TestPredecessorInAnOlderSnapshotDoesNotSupersede(t *testing.T) {
	w := newWorld(t)
	a := w.start("a")
	renewedAt, _ := w.Do("ZSCORE", prefix+"nodes", "a").AsFloat64()
	w.Do("EVAL", "redis.call('HSET', KEYS[1], 'token', 'earlier') redis.call('ZADD', KEYS[2], ARGV[1], 'a')",
		"2", prefix+"lease:a", prefix+"nodes", fmt.Sprintf("%.0f", renewedAt-1))
	a.submit(w.job("ada", "k"), "replicated")
}

func TestProcessWithOtherSettingsDoesNotSupersede(t *testing.T) {
	for cause, settings := range map[string]string{
		"a static member":          "AQUIFER_CLUSTER_ENABLED=true AQUIFER_CLUSTER_SELF_ADDR=http://127.0.0.1:1 AQUIFER_CLUSTER_MEMBERS=a=http://127.0.0.1:1",
		"AQUIFER_REPLICATION_KEYS": "AQUIFER_REPLICATION_KEYS=" + strings.Repeat("2", 32),
	} {
		t.Run(cause, func(t *testing.T) {
			w := newWorld(t)
			first := w.start("a", "AQUIFER_REPLICATION_KEYS="+strings.Repeat("1", 32))
			err := w.member("a", strings.Fields(settings)...).build().Run(t.Context())
			if err == nil || !strings.Contains(err.Error(), cause) || !strings.Contains(err.Error(), "AQUIFER_REPLICATION_GROUP") {
				t.Errorf("the start ended with %v", err)
			}
			first.submit(w.job("ada", "k"), "replicated")
		})
	}
}

func TestNodeWarnsOfAnotherClusterInItsGroup(t *testing.T) {
	w := newWorld(t)
	first := w.startCluster([]string{"a", "b"}, nil)
	second := w.startCluster([]string{"c", "d"}, nil)
	w.until("the other cluster is named", func() bool { return second["d"].log.has(`group=default nodes="[a b]"`) })
	if first["b"].log.has(`nodes=[a]`) {
		t.Error("a member was taken for a stranger")
	}
}

func TestMemberThatHasLostOnlyValkeyKeepsItsJobs(t *testing.T) {
	w := newWorld(t)
	const takeover = "AQUIFER_TAKEOVER_SECONDS=2"
	nodes := w.startCluster([]string{"a", "b"}, map[string]string{"a": takeover, "b": takeover})
	a, b := nodes["a"], nodes["b"]
	a.pause()
	ids := a.submitOwned(5)
	a.cable.cut()
	awaitVouched := func() {
		valkeytest.Until(t, func() error {
			lease, _ := w.Do("HGETALL", prefix+"lease:a").AsStrMap()
			renewedAt, _ := w.Do("ZSCORE", prefix+"nodes", "a").AsFloat64()
			if vouched := lease["vouched"]; vouched < fmt.Sprintf("%.0f", renewedAt+4000) {
				return fmt.Errorf("the lease is %v", lease)
			}
			return nil
		})
	}
	awaitVouched()
	if _, err := b.TakeOver(t.Context(), "a"); !fault.Is(err, fault.Conflict) {
		t.Errorf("a takeover by hand got %v", err)
	}
	w.checkSentOnce(0)
	a.stop()
	w.awaitWebhooks(len(ids))
	w.checkSentOnce(len(ids))
}
