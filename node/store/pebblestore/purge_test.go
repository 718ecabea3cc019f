package pebblestore_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/disk/purge"
	"github.com/aquifer-fleet/aquifer/internal/disk/purge/purgetest"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// plant runs a job with a secret in each of its parts. It expires in half an hour.
func (v *smallVolume) plant() (secrets []string) {
	v.t.Helper()
	secret := func() string {
		secrets = append(secrets, purgetest.Secret())
		return secrets[len(secrets)-1]
	}
	j := benchJob(0)
	j.Request.UserID, j.Request.KeyName, j.Request.URL = secret(), secret(), "http://target.test/"+secret()
	j.Request.Headers, j.Request.Body = []job.Header{{Name: "Authorization", Value: secret()}}, []byte(secret())
	next, _ := job.State{}.Finish(job.End{Status: job.Completed, At: time.Now().UnixMilli(), Keep: 1_800_000})
	next.Result = &job.Result{Body: []byte(secret())}
	_, err := v.s.Insert(v.t.Context(), j, store.Default)
	if err == nil {
		_, err = v.s.Finish(v.t.Context(), store.Finish{Job: j, Next: next, Payload: []byte(secret())})
	}
	if err == nil {
		err = v.s.Settle(v.t.Context(), j.ID, job.Webhook{State: job.WebhookDelivered})
	}
	if err != nil {
		v.t.Fatal(err)
	}
	return secrets
}

func (v *smallVolume) insertMany(n int, pause time.Duration) {
	v.t.Helper()
	for range n {
		if err := v.insert(v.t.Context()); err != nil {
			v.t.Fatal(err)
		}
		time.Sleep(pause)
	}
}

func TestExpiredJobLeavesTheDiskAndIsInNoCheckpoint(t *testing.T) {
	const wait = purge.Delay + time.Second
	for name, afterExpiry := range map[string]func(*smallVolume){
		"idle":      func(*smallVolume) { time.Sleep(wait) },
		"busy":      func(v *smallVolume) { v.insertMany(20, wait/20) },
		"restarted": func(v *smallVolume) { v.close(); v.open(); time.Sleep(wait) },
	} {
		t.Run(name, func(t *testing.T) {
			onVolume(t, func(t *testing.T, v *smallVolume) {
				secrets := v.plant() // in a table, and in a log that is kept for reuse
				v.insertMany(30, 0)
				time.Sleep(2 * wait)
				secrets = append(secrets, v.plant()...)
				v.insertMany(30, 0)
				secrets = append(secrets, v.plant()...) // only in the log
				time.Sleep(31 * time.Minute)
				if found := purgetest.Search(t, v.fs, "data", secrets...); len(found) < len(secrets)/2 {
					t.Fatalf("the search finds only %d of %d live secrets", len(found), len(secrets))
				}
				if n, err := v.s.Expire(t.Context(), time.Now(), 10); n != 3 || err != nil {
					t.Fatalf("%d jobs expired: %v", n, err)
				}
				if err := v.s.Checkpoint(t.Context(), "copy"); err != nil {
					t.Fatal(err)
				}
				inCopy := slices.Clone(v.jobs)
				afterExpiry(v)
				for _, dir := range []string{"copy", "data"} {
					if found := purgetest.Search(t, v.fs, dir, secrets...); len(found) > 0 {
						t.Errorf("%s has %d of %d secrets", dir, len(found), len(secrets))
					}
				}
				v.check()
				v.close()
				v.o.Dir, v.jobs = "copy", inCopy
				v.open()
				v.check()
			})
		})
	}
}

func TestStoreWritesNothingOnceItHasPurged(t *testing.T) {
	onVolume(t, func(t *testing.T, v *smallVolume) {
		v.insertMany(3, 0)
		v.finish()
		v.expire()
		time.Sleep(2 * purge.Delay)
		v.insertMany(3, time.Second)
		var writes atomic.Int64
		v.fs.setFault(func(string, string) error { writes.Add(1); return nil })
		if time.Sleep(24 * time.Hour); writes.Load() > 0 {
			t.Errorf("%d writes and syncs without a deletion", writes.Load())
		}
	})
}
