package replication_test

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/valkey/slottest"
	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

func TestOlderSnapshotDoesNotRunExpiredJobsAgain(t *testing.T) {
	for name, restart := range map[string]func(a *member) *member{
		"Valkey returns after a restart": func(a *member) *member {
			a.stop()
			a.run()
			a.w.Kill()
			a.w.Restart()
			return a
		},
		"Valkey returns before a restart": func(a *member) *member {
			a.stop()
			a.w.Kill()
			a.w.Restart()
			a.run()
			return a
		},
		"restart without Valkey": func(a *member) *member {
			a.w.Kill()
			a.stop()
			a.run()
			a.w.Restart()
			return a
		},
		"restart on an empty disk": func(a *member) *member {
			a.stop()
			a = a.w.start("a")
			a.awaitCopied()
			a.w.Kill()
			a.w.Restart()
			return a
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			backend := "pebble"
			if strings.Contains(name, "before") {
				backend = "sqlite"
			}
			a := w.start("a", "AQUIFER_COMPLETED_TTL_SECONDS=1", "AQUIFER_STORE_BACKEND="+backend)
			a.pause()
			id := a.submit(w.job("ada", "k"), "replicated")
			w.Do("SAVE")
			a.resume()
			w.awaitWebhooks(1)
			w.until("the job has expired", func() bool {
				_, err := a.Get(t.Context(), id)
				return fault.Is(err, fault.NotFound) && w.field(id, "holder") == ""
			})
			a = restart(a)
			w.until("the old copy is gone", func() bool { return w.field(id, "holder") == "" })
			w.checkSentOnce(1)
		})
	}
}

func TestCopiesSurviveAReshard(t *testing.T) {
	w := newWorld(t)
	shards := slottest.Start(t)
	w.Server = shards.Source
	a := w.start("a")
	a.pause()
	for i := range 20 {
		a.submit(w.job("ada", fmt.Sprint(i)), "replicated")
	}
	finish := shards.BeginMove(prefix)
	a.submit(w.job("ada", "during"), "sync")
	a.awaitState("unavailable")
	finish()
	a.awaitCopied()
	a.submit(w.job("ada", "after"), "replicated")
	a.stop()

	w.start("a")
	w.awaitWebhooks(22)
	w.checkSentOnce(22)
}

func TestCopiesCountOnlyWhileValkeyKeepsThem(t *testing.T) {
	for _, c := range []struct{ state, harm, cure string }{
		{"evicting", "CONFIG SET maxmemory-policy allkeys-lru", "CONFIG SET maxmemory-policy noeviction"},
		{"evicting", "CONFIG SET maxmemory-policy volatile-lru", "CONFIG SET maxmemory-policy noeviction"},
		{"unverified", "ACL SETUSER default -info", "ACL SETUSER default +info"},
	} {
		t.Run(c.harm, func(t *testing.T) {
			w := newWorld(t)
			a := w.start("a")
			a.pause()
			before := a.submit(w.job("ada", "before"), "replicated")
			w.Do(strings.Fields(c.harm)...)
			a.awaitState(c.state)
			during := a.submit(w.job("ada", "during"), "sync")
			w.until("the job has a copy", func() bool { return w.field(during, "holder") == "a" })
			demanded := w.job("ada", "demanded")
			demanded.WithDurability = "replicated"
			if _, err := a.Submit(t.Context(), demanded); !fault.Is(err, fault.Unavailable) || !strings.Contains(err.Error(), c.state) {
				t.Errorf("a demand for a copy got %v", err)
			}
			w.Do("DEL", prefix+"job:"+before, prefix+"held:a") // evictions
			w.Do(strings.Fields(c.cure)...)
			a.awaitCopied()
			if w.field(before, "holder") != "a" {
				t.Error("the evicted copy was not replaced")
			}
			if listed := fmt.Sprint(w.Do("ZRANGE", prefix+"held:a", "0", "-1")); !strings.Contains(listed, during) {
				t.Errorf("the copy that has remained is not listed again, so no node would adopt it: %s", listed)
			}
		})
	}
}

func TestPolicyIsCheckedWhenValkeyWasDownAtTheStart(t *testing.T) {
	w := newWorld(t, "--maxmemory-policy", "allkeys-lru")
	w.Kill()
	a := w.start("a")
	a.pause()
	id := a.submit(w.job("ada", "k"), "sync")
	w.Restart()
	a.awaitState("evicting")
	w.until("the job has a copy, for what it is worth", func() bool { return w.field(id, "holder") == "a" })
	if n := a.status().JobsWithoutCopy; n != 1 {
		t.Errorf("%d jobs count as without a copy, want 1", n)
	}
}

func TestRefusedCopyCostsOtherJobsNothing(t *testing.T) {
	w := newWorld(t, "--proto-max-bulk-len", "2mb")
	a := w.start("a", "AQUIFER_MAX_BODY_BYTES=0")
	a.pause()
	large := func(key string, size int) (string, error) {
		s := w.job("ada", key)
		s.Body = bytes.Repeat([]byte("x"), size)
		got, err := a.Submit(t.Context(), s)
		return got.Durability, err
	}
	refused := make(chan error, 1)
	go func() {
		durability, err := large("too large", 3<<20)
		if durability != "sync" {
			err = errors.Join(err, fmt.Errorf("the durability is %q", durability))
		}
		refused <- err
	}()
	for i := 0; i < 50 || len(refused) == 0; i++ {
		a.submit(w.job("ada", fmt.Sprint(i)), "replicated")
	}
	if err := <-refused; err != nil {
		t.Error(err)
	}
	if durability, err := large("large", 3<<19); durability != "replicated" {
		t.Errorf("a large job within the limit got %q, %v", durability, err)
	}
	valkeytest.Until(t, func() error {
		if s := a.status(); s.State != "ok" || s.JobsWithoutCopy != 1 {
			return fmt.Errorf("the status is %+v", s)
		}
		return nil
	})
	if a.log.has("new jobs are not replicated") {
		t.Error("the failure was taken for an outage")
	}
	w.Do("CONFIG", "SET", "proto-max-bulk-len", "512mb")
	a.awaitCopied()
}
