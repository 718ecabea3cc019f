package replication_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/valkey/slottest"
	"github.com/aquifer-fleet/aquifer/node/client"
)

const sharedKeys = "AQUIFER_REMOTE_IDEMPOTENCY_ENABLED=true"

// newLoggedWorld returns a world whose Valkey logs the commands of its clients.
func newLoggedWorld(t *testing.T) *world {
	t.Helper()
	return newWorld(t, "--slowlog-log-slower-than", "0", "--slowlog-max-len", "100000")
}

// commands counts the logged commands that have all the given words.
func (w *world) commands(words ...string) (n int) {
	entries, _ := w.Do("SLOWLOG", "GET", "-1").ToArray()
	for _, e := range entries {
		fields, _ := e.ToArray()
		command, _ := fields[3].AsStrSlice()
		if !slices.ContainsFunc(words, func(word string) bool { return !slices.Contains(command, word) }) {
			n++
		}
	}
	return n
}

func TestCopyCarriesItsClaimAndADuplicateGetsNone(t *testing.T) {
	w := newLoggedWorld(t)
	a, b := w.start("a", sharedKeys), w.start("b", sharedKeys, "AQUIFER_REPLICATION_GROUP=other")
	a.pause()
	var jobs []client.Submission
	for i := range 20 {
		jobs = append(jobs, w.job("ada", fmt.Sprint(i)))
	}
	a.submit(jobs[0], "replicated")
	first, err := a.SubmitBatch(t.Context(), jobs)
	if n := w.commands("SET", "NX", "GET", "30000"); n > 0 || err != nil {
		t.Fatalf("%d claims were sent alone; %v", n, err)
	}
	w.until("the other group finds the jobs", func() bool {
		again, _ := b.SubmitBatch(t.Context(), jobs)
		return slices.EqualFunc(first, again, func(x, y client.BatchResult) bool { return y.Receipt.Duplicate && x.Receipt.JobID == y.Receipt.JobID })
	})
	if own, other := w.commands("ZADD", prefix+"held:a"), w.commands("ZADD", "aquifer:{other}:held:b"); own == 0 || other > 0 {
		t.Errorf("%d writes of the originals' copies, and %d of the duplicates'", own, other)
	}
}

func TestClaimsReachEveryShard(t *testing.T) {
	w := newWorld(t)
	shards := slottest.Start(t)
	shards.BeginMove(prefix)()
	w.Server = shards.Source
	patient := "AQUIFER_REMOTE_IDEMPOTENCY_TIMEOUT_MS=2000"
	a, b := w.start("a", sharedKeys, patient), w.start("b", sharedKeys, patient, "AQUIFER_REPLICATION_GROUP=other")
	for i := range 10 {
		s := w.job("ada", fmt.Sprint(i))
		id := a.submit(s, "replicated")
		w.until("the other group finds the job", func() bool { got, _ := b.Submit(t.Context(), s); return got.JobID == id })
	}
}

func TestStatusAtAnotherMemberReadsNoCopy(t *testing.T) {
	w := newLoggedWorld(t)
	nodes := w.startCluster([]string{"a", "b"}, nil)
	nodes["a"].pause()
	for _, id := range nodes["a"].submitOwned(1) {
		w.until("a lookup needs no copy", func() bool {
			w.Do("SLOWLOG", "RESET")
			got, err := nodes["b"].Get(t.Context(), id)
			return err == nil && got.JobID == id && w.commands("b", id) == 0
		})
	}
	nodes["a"].resume()
}
