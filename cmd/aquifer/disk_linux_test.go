package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
)

const mib = 1 << 20

// TestFullVolumeRejectsNewJobsAndFinishesAcceptedOnes fills a small volume, first with jobs until the node rejects them, then with a
// filler file. Accepted jobs keep running, even after a restart on the full volume. The node accepts jobs again once there is space.
func TestFullVolumeRejectsNewJobsAndFinishesAcceptedOnes(t *testing.T) {
	for _, m := range modes() {
		t.Run(m.name, func(t *testing.T) {
			t.Parallel() // mostly waits
			fillVolume(t, m)
		})
	}
}

func fillVolume(t *testing.T, m mode) {
	v := newVolume(t, 64*mib)
	v.fill(t, 32*mib) // so that fewer jobs fill the rest
	w := newWorld(t)
	target := newGatedTarget(t)
	l := newRestartableNode(t, v.dir, oneByOne, m.setting)
	c := l.client()
	l.begin()

	orders, refused := fillWithJobs(t, c, w, target)
	checkRejection(t, refused)
	if refused.Fault.Limit == nil || refused.Fault.Limit.Reason != "db_size" {
		t.Errorf("the rejection does not name the limit: %v", refused)
	}
	if free := v.free(t); free < 8*mib {
		t.Errorf("rejected with only %d bytes left", free)
	}
	checkJobsRun(t, c, target, orders[:4])

	v.fill(t, 64*mib)
	checkJobsRun(t, c, target, orders[4:28]) // enough writes to outgrow any preallocated space
	l.line("disk is full")
	checkRejection(t, expectRejection(t, c, newTestJob(w, "late", "full", "/fast", "/fast")))

	l.kill()
	v.fill(t, 64*mib)
	if free := v.free(t); free != 0 {
		t.Errorf("%d bytes are left", free)
	}
	l.begin()
	checkJobsRun(t, c, target, orders[28:32])
	checkRejection(t, expectRejection(t, c, newTestJob(w, "late", "full after the start", "/fast", "/fast")))

	v.empty(t)
	awaitAccepted(t, c, newTestJob(w, "late", "in time", "/fast", "/fast"))
	l.line("disk has room again")
	checkJobsRun(t, c, target, orders[32:])
	l.stop()
}

// awaitAccepted submits a job until it is accepted, and waits for it to finish.
func awaitAccepted(t *testing.T, c *client.Client, o *testJob) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := o.submit(ctx, c); err != nil {
		t.Fatalf("not accepted although there is space: %v", err)
	}
	if err := o.watch(ctx, c); err != nil || !o.seen {
		t.Errorf("stream of the job submitted after space was freed: %v, final event seen: %v", err, o.seen)
	}
}

// fillWithJobs submits large jobs until one is rejected. It fails if too few were accepted for the test.
func fillWithJobs(t *testing.T, c *client.Client, w *world, p *gatedTarget) ([]*testJob, *client.Error) {
	t.Helper()
	const needed = 40
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var orders []*testJob
	noise := rand.NewChaCha8([32]byte{}) // incompressible, so that it really takes space
	for n := range 1000 {
		o := newTestJob(w, "early", fmt.Sprint("k", n), "", "/fast")
		o.URL, o.Body = p.server.URL, make([]byte, 50<<10)
		_, _ = noise.Read(o.Body)
		if n < needed { // a sample of the store's size can be stale, and then rejects a job for a moment
			if err := o.submit(ctx, c); err != nil {
				t.Fatalf("only %d jobs were accepted: %v", n, err)
			}
			orders = append(orders, o)
			continue
		}
		r, err := c.Submit(t.Context(), o.Submission)
		var refused *client.Error
		if errors.As(err, &refused) {
			return orders, refused
		}
		if err != nil {
			t.Fatal(err)
		}
		o.id = r.JobID
		orders = append(orders, o)
	}
	t.Fatal("nothing is refused")
	return nil, nil
}

// expectRejection submits a job that must be rejected.
func expectRejection(t *testing.T, c *client.Client, o *testJob) *client.Error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	r, err := c.Submit(ctx, o.Submission)
	var refused *client.Error
	if !errors.As(err, &refused) {
		t.Fatalf("a full disk answers %+v, %v", r, err)
	}
	return refused
}

func checkRejection(t *testing.T, e *client.Error) {
	t.Helper()
	if s := e.Status; s != http.StatusTooManyRequests && s != http.StatusServiceUnavailable && s != http.StatusInsufficientStorage {
		t.Errorf("refused with %v", e)
	}
	if e.Fault.RetryAfter <= 0 || e.Fault.Detail == "" {
		t.Errorf("rejected without a reason or Retry-After: %v, %v", e, e.Fault.RetryAfter)
	}
}

// checkJobsRun checks that accepted jobs can be read, are sent, and have their webhooks delivered.
func checkJobsRun(t *testing.T, c *client.Client, p *gatedTarget, orders []*testJob) {
	t.Helper()
	for range orders {
		p.answers <- struct{}{}
	}
	for _, o := range orders {
		done(t, c, o)
	}
}

// gatedTarget is a target that sends only as many responses as the test allows. Other requests block.
type gatedTarget struct {
	server  *httptest.Server
	answers chan struct{}
}

func newGatedTarget(t *testing.T) *gatedTarget {
	p := &gatedTarget{answers: make(chan struct{}, 1000)}
	answer := make([]byte, 60<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(answer)
	p.server = httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		select {
		case <-p.answers:
			_, _ = rw.Write(answer)
		case <-r.Context().Done():
		}
	}))
	t.Cleanup(p.server.Close)
	return p
}

// volume is a separate file system.
type volume struct{ dir string }

// newVolume mounts an in-memory file system.
func newVolume(t *testing.T, size int) *volume {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("only root can mount a volume")
	}
	dir := t.TempDir()
	if err := syscall.Mount("none", dir, "tmpfs", 0, fmt.Sprint("size=", size)); err != nil {
		t.Skipf("a volume cannot be mounted here: %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil {
			t.Errorf("volume stays mounted: %v", err)
		}
	})
	return &volume{dir: dir}
}

// fill writes size bytes to a filler file, or fewer if the volume fills up.
func (v *volume) fill(t *testing.T, size int) {
	t.Helper()
	f, err := os.OpenFile(v.filler(), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.Write(make([]byte, size))
	if errors.Is(err, syscall.ENOSPC) {
		err = nil
	}
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
}

func (v *volume) empty(t *testing.T) {
	t.Helper()
	if err := os.Remove(v.filler()); err != nil {
		t.Fatal(err)
	}
}

func (v *volume) filler() string { return filepath.Join(v.dir, "filler") }

func (v *volume) free(t *testing.T) int64 {
	t.Helper()
	var s syscall.Statfs_t
	if err := syscall.Statfs(v.dir, &s); err != nil {
		t.Fatal(err)
	}
	return int64(s.Bavail) * s.Bsize
}
