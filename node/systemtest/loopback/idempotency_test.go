package loopback_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// A key that is submitted to two nodes at once creates one job.
func TestOneKeyCreatesOneJobAcrossNodes(t *testing.T) {
	t.Parallel()
	w := newValkeyFixture(t)
	a, b := w.node("a"), w.node("b")
	const keys = 20
	for i := range keys {
		key := fmt.Sprint("key-", i)
		answers := make(chan response, 2)
		for _, n := range []*testNode{a, b} {
			go func() {
				got := w.submit(n, key, "/")
				for got.code == http.StatusServiceUnavailable { // the other node is still storing the job
					got = w.submit(n, key, "/")
				}
				answers <- got
			}()
		}
		one, two := <-answers, <-answers
		if one.got.JobID != two.got.JobID || one.code+two.code != 201+200 || one.got.Duplicate == two.got.Duplicate {
			t.Errorf("got %s and %s", one.body, two.body)
		}
		w.awaitValue(entryKey(key), `"completed"`)
		if here, there := a.do("GET", "/jobs/"+one.got.JobID, "").code, b.do("GET", "/jobs/"+one.got.JobID, "").code; here+there != 200+404 {
			t.Errorf("%s is shown with %d and %d", key, here, there)
		}
	}
	if n := w.calls.Load(); n != keys {
		t.Errorf("%d calls for %d keys", n, keys)
	}
}

// Another node serves a job's result, even after the job's own node has stopped.
func TestResultsAreSharedAcrossNodes(t *testing.T) {
	t.Parallel()
	w := newValkeyFixture(t)
	a, b, strict := w.node("a"), w.node("b"), w.node("c", "AQUIFER_IDEMPOTENCY_STRICT=true")
	first := w.submit(a, "k", "/")
	w.awaitValue(entryKey("k"), `"completed"`)
	a.stop()
	stored := w.Get(resultKey("k"))
	if got := b.result("k"); got.code != 200 || got.body != stored+"\n" || got.got.JobID != first.got.JobID || !strings.Contains(stored, `"body":"done"`) {
		t.Errorf("got %d %s, and %s is stored", got.code, got.body, stored)
	}
	got := w.submit(b, "k", "/")
	if got.code != 200 || !got.got.Duplicate || got.got.Status != job.Completed || got.got.ResultKey != resultKey("k") || got.got.PayloadMismatch {
		t.Errorf("the same: got %d %s", got.code, got.body)
	}
	if got := w.submit(b, "k", "/other"); got.code != 200 || !got.got.PayloadMismatch || got.got.JobID != first.got.JobID {
		t.Errorf("another payload: got %d %s", got.code, got.body)
	}
	if got := w.submit(strict, "k", "/other"); got.code != 422 || !strings.Contains(got.body, first.got.JobID) {
		t.Errorf("another payload, strictly: got %d %s", got.code, got.body)
	}
	if got := b.result("unknown"); got.code != 404 {
		t.Errorf("an unknown key: got %d %s", got.code, got.body)
	}
}

// With the Valkey sink, a node flushes its ledger at shutdown and also looks up keys in Valkey.
func TestValkeySinkDeduplicatesAcrossNodes(t *testing.T) {
	t.Parallel()
	w := newValkeyFixture(t)
	sink := []string{
		"AQUIFER_REMOTE_IDEMPOTENCY_ENABLED=false", "AQUIFER_REMOTE_RESULT_ENABLED=false",
		"AQUIFER_DRAIN_ENABLED=true", "AQUIFER_DRAIN_SINK=valkey",
	}
	a, b := w.node("a", sink...), w.node("b", sink...)
	first := w.submit(a, "k", "/")
	w.awaitValue(entryKey("k"), `"completed"`)
	a.stop()
	if n := a.counter("aquifer_drain_batches_total", "ok"); n != 1 {
		t.Errorf("%v batches were taken", n)
	}
	if text := w.Get(entryKey("k")); !strings.Contains(text, first.got.JobID) || strings.Contains(text, "result_key") {
		t.Errorf("Valkey has %s", text)
	}
	if got := w.submit(b, "k", "/"); got.code != 200 || !got.got.Duplicate || got.got.JobID != first.got.JobID || got.got.PayloadMismatch {
		t.Errorf("the same: got %d %s", got.code, got.body)
	}
	if got := w.submit(b, "k", "/other"); got.code != 200 || !got.got.PayloadMismatch {
		t.Errorf("another payload: got %d %s", got.code, got.body)
	}
}

// Without Valkey, a node that shares its keys with no other keeps accepting jobs. It responds with 503 for results that it cannot look up.
func TestNodesAcceptJobsWhileValkeyIsDown(t *testing.T) {
	t.Parallel()
	w := newValkeyFixture(t)
	a := w.node("a")
	b := w.node("b", "AQUIFER_REMOTE_IDEMPOTENCY_PREFIX=other:", "AQUIFER_REMOTE_IDEMPOTENCY_TIMEOUT_MS=100") // b times out quickly
	w.submit(a, "before", "/")
	w.awaitValue(entryKey("before"), `"completed"`)
	w.Kill()
	here, there := w.submit(a, "k", "/"), w.submit(b, "k", "/")
	if here.code != 201 || there.code != 201 || here.got.JobID == there.got.JobID {
		t.Errorf("got %s and %s", here.body, there.body)
	}
	for _, n := range []*testNode{a, b} {
		if got := n.counter("aquifer_remote_claims_total", "failed"); got != 1 {
			t.Errorf("%v claims have failed", got)
		}
	}
	if got := a.result("before"); got.code != 200 || !strings.Contains(got.body, `"body":"done"`) {
		t.Errorf("its own result: got %d %s", got.code, got.body)
	}
	if got := b.result("before"); got.code != 503 {
		t.Errorf("a result of another node: got %d %s", got.code, got.body)
	}
	w.Restart()
	w.awaitValue(entryKey("k"), `"completed"`)
	w.awaitValue(resultKey("k"), `"body":"done"`)
}

// A Valkey that hangs neither causes rejections nor blocks the shutdown.
func TestHangingValkeyBlocksNeitherJobsNorShutdown(t *testing.T) {
	t.Parallel()
	w := newValkeyFixture(t)
	n := w.node("a", "AQUIFER_REMOTE_IDEMPOTENCY_TIMEOUT_MS=25")
	w.Pause()
	if got := w.submit(n, "k", "/"); got.code != 201 {
		t.Errorf("got %d %s", got.code, got.body)
	}
	until(t, `"body":"done"`, func() string { return n.result("k").body })
	if got := n.counter("aquifer_remote_claims_total", "failed"); got != 1 {
		t.Errorf("%v claims have failed", got)
	}
	n.stop()
	w.Resume()
	n.start()
	if got := w.submit(n, "k", "/"); got.code != 200 || got.got.Status != job.Completed {
		t.Errorf("after the restart: got %d %s", got.code, got.body)
	}
}

// The next process writes the keys and results that the previous one could not.
func TestResyncAfterARestart(t *testing.T) {
	t.Parallel()
	w := newValkeyFixture(t)
	w.receiverDown.Store(true)
	a := w.node("a", "AQUIFER_REMOTE_IDEMPOTENCY_TIMEOUT_MS=1000")
	w.Kill()
	done := w.submit(a, "done", "/")
	until(t, `"body":"done"`, func() string { return a.result("done").body })
	waits := a.do(http.MethodPost, "/targets/"+strings.TrimPrefix(w.target.URL, "http://")+"/pause", "")
	queued := w.submit(a, "queued", "/")
	if done.code != 201 || queued.code != 201 || waits.code != 200 {
		t.Fatalf("got %s, %s and %s", done.body, queued.body, waits.body)
	}
	a.stop()
	w.Restart()
	a.start()
	w.awaitValue(entryKey("done"), `"completed"`)
	w.awaitValue(resultKey("done"), `"body":"done"`)
	w.awaitValue(entryKey("queued"), `"queued"`)
	if got := w.submit(w.node("b"), "queued", "/"); got.code != 200 || got.got.JobID != queued.got.JobID {
		t.Errorf("another node responded with %d %s", got.code, got.body)
	}
}

// Both nodes have the same id, as two processes on one host have by default.
func TestNodesWithOneIDAcceptAKeyOnce(t *testing.T) {
	w := newValkeyFixture(t)
	nodes := []*testNode{w.node("host"), w.node("host")}
	for _, key := range "abcdefghijklmnopqrst" {
		var got [2]response
		var both sync.WaitGroup
		for i, n := range nodes {
			both.Go(func() {
				for got[i].code == 0 || got[i].code == http.StatusServiceUnavailable {
					if got[i] = w.submit(n, string(key), "/"); t.Failed() {
						return
					}
				}
			})
		}
		both.Wait()
		if got[0].got.JobID == "" || got[0].got.JobID != got[1].got.JobID {
			t.Fatalf("one key became %s and %s", got[0].body, got[1].body)
		}
	}
}

// Connecting takes several round trips, more than a claim may take. Here it is impossible once the node is ready.
func TestFirstClaimNeedsNoNewConnection(t *testing.T) {
	w := newValkeyFixture(t)
	first := w.submit(w.node("a"), "key", "/")
	w.awaitValue(entryKey("key"), first.got.JobID)

	proxy := tcpProxy(t, w.Addr)
	fresh := w.node("b", "AQUIFER_VALKEY_URL=valkey://"+proxy.Addr().String())
	_ = proxy.Close()
	if again := w.submit(fresh, "key", "/"); !again.got.Duplicate || again.got.JobID != first.got.JobID {
		t.Errorf("got %s, want a duplicate of %s", again.body, first.got.JobID)
	}
}

// tcpProxy forwards connections to addr. Open connections outlive the listener.
func tcpProxy(t *testing.T, addr string) net.Listener {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	t.Cleanup(func() { _ = l.Close(); all.Wait() })
	pipe := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}
	all.Go(func() {
		for near, err := l.Accept(); err == nil; near, err = l.Accept() {
			far, err := new(net.Dialer).DialContext(t.Context(), "tcp", addr)
			if err != nil {
				_ = near.Close()
				continue
			}
			all.Go(func() { pipe(near, far) })
			all.Go(func() { pipe(far, near) })
		}
	})
	return l
}

// After Valkey has lost its data, the node writes the keys of its unfinished jobs again.
func TestResyncAfterValkeyLosesItsData(t *testing.T) {
	t.Parallel()
	for name, forget := range map[string]func(*valkeyFixture){
		"emptied":   func(w *valkeyFixture) { w.Do("FLUSHALL") },
		"restarted": func(w *valkeyFixture) { w.Kill(); w.Restart() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newValkeyFixture(t)
			a, b := w.node("a"), w.node("b")
			if got := a.do(http.MethodPost, "/targets/"+strings.TrimPrefix(w.target.URL, "http://")+"/pause", ""); got.code != 200 {
				t.Fatalf("got %s", got.body)
			}
			const jobs = 300
			ids := make([]string, jobs)
			for i := range ids {
				ids[i] = w.submit(a, fmt.Sprint("key-", i), "/").got.JobID
			}
			w.awaitValue(entryKey("key-299"), `"queued"`)
			for range 2 { // also the second time
				forget(w)
				for i := range ids {
					w.awaitValue(entryKey(fmt.Sprint("key-", i)), ids[i])
				}
			}
			if got := w.submit(b, "key-7", "/"); got.code != 200 || got.got.JobID != ids[7] {
				t.Errorf("another node responded with %d %s", got.code, got.body)
			}
		})
	}
}

// A failed direct_only request leaves no key in Valkey, even if a resync ran during its attempt. Any node can reuse the key.
func TestResyncDuringADirectOnlyAttemptLeavesNoKey(t *testing.T) {
	t.Parallel()
	w := newValkeyFixture(t)
	begun, hold := make(chan struct{}), make(chan struct{})
	slow := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, _ *http.Request) {
		close(begun)
		<-hold
		rw.WriteHeader(http.StatusServiceUnavailable)
	}))
	defer slow.Close()
	a, b := w.node("a", "AQUIFER_PROXY_DIRECT_ATTEMPT_TIMEOUT_SECONDS=600"), w.node("b")
	if got := a.do(http.MethodPost, "/targets/"+strings.TrimPrefix(w.target.URL, "http://")+"/pause", ""); got.code != 200 {
		t.Fatalf("got %s", got.body)
	}
	waits := w.submit(a, "waits", "/").got.JobID
	call := make(chan response)
	go func() {
		call <- a.do(http.MethodPost, "/proxy", fmt.Sprintf(
			`{"user_id":"u","idempotent_key":"k","method":"POST","url":"%s/","webhook_url":"%s/","direct_only":true}`, slow.URL, w.receiver.URL))
	}()
	<-begun
	if left, _ := w.Do("PTTL", entryKey("k")).AsInt64(); left < 600_000 {
		t.Errorf("the claim ends in %d ms, before the attempt may", left)
	}
	w.Do("FLUSHALL")
	w.awaitValue(entryKey("waits"), waits) // the resync has run
	close(hold)
	if got := <-call; got.code != http.StatusServiceUnavailable {
		t.Errorf("got %d %s", got.code, got.body)
	}
	if left := w.Get(entryKey("k")); left != "" {
		t.Errorf("the key has the entry %s", left)
	}
	var first response
	until(t, "job_id", func() string { first = w.submit(b, "k", "/"); return first.body }) // 503 until b has recovered from the loss
	if first.code != 201 {
		t.Errorf("another node responded with %d %s", first.code, first.body)
	}
	w.awaitValue(entryKey("k"), first.got.JobID)
	if got := w.submit(a, "k", "/"); got.code != 200 || got.got.JobID != first.got.JobID {
		t.Errorf("the node responded with %d %s", got.code, got.body)
	}
}

// A resync includes a job whose first attempt is in flight.
func TestResyncIncludesAttemptsInFlight(t *testing.T) {
	t.Parallel()
	w := newValkeyFixture(t)
	begun, hold := make(chan struct{}), make(chan struct{})
	slow := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		close(begun)
		<-hold
	}))
	defer slow.Close()
	defer close(hold)
	a, b := w.node("a"), w.node("b")
	body := fmt.Sprintf(`{"user_id":"u","idempotent_key":"k","method":"POST","url":"%s/","webhook_url":"%s/"}`, slow.URL, w.receiver.URL)
	first := a.do(http.MethodPost, "/jobs", body)
	<-begun
	w.awaitValue(entryKey("k"), first.got.JobID)
	w.Do("FLUSHALL")
	w.awaitValue(entryKey("k"), first.got.JobID)
	if got := b.do(http.MethodPost, "/jobs", body); got.code != 200 || got.got.JobID != first.got.JobID {
		t.Errorf("another node responded with %d %s", got.code, got.body)
	}
}
