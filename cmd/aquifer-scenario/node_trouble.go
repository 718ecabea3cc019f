package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

// troubleScenarios returns the scenarios in which a node keeps running, but cannot reach its peers, its disk or Valkey. These faults
// excuse no repeat.
func troubleScenarios() []scenario {
	return []scenario{
		{
			name: "no-descriptors", about: "one node loses its connections to its peers, and can open no file or socket for 20 s", short: true,
			run: noDescriptors, mixed: true, resubmit: true, maxAckWait: 45 * time.Second,
		},
		{
			name: "disk-stalled", about: "one node's file system is frozen for about 15 s; needs root",
			run: diskStalled, mixed: true, resubmit: true, ownVolume: true, maxAckWait: 45 * time.Second,
		},
		{
			name: "valkey-hung", about: "Valkey is stopped with SIGSTOP for 10 s while a node starts on an empty disk, and again later",
			run: valkeyHung, replicated: true, resubmit: true,
			maxAckWait: time.Minute, // with shared idempotency, a dead node's claim blocks its key for 30 s
		},
	}
}

func noDescriptors(ctx context.Context, w *testbed) error {
	m := w.members[1]
	pid := strconv.Itoa(m.Process().ID())
	limit := func(soft string) step { return execute("prlimit", "--pid", pid, "--nofile="+soft+":") }
	disconnect := func(ctx context.Context) error { // healing a link closes its connections
		return w.during(ctx, 100*time.Millisecond, func() error { return w.isolate(m.id) })
	}
	return inOrder(limit("0"), disconnect, after(20*time.Second), limit("1024"))(ctx)
}

func diskStalled(ctx context.Context, w *testbed) error {
	m := w.members[1]
	err := inOrder(
		execute("fsfreeze", "--freeze", m.volume()), eventually(w.responds(m, "/ready", http.StatusServiceUnavailable)),
		after(10*time.Second), w.responds(m, "/ready?for=sites", http.StatusOK), w.responds(w.members[0], "/ready", http.StatusOK),
	)(ctx)
	thawed := execute("fsfreeze", "--unfreeze", m.volume())(context.WithoutCancel(ctx))
	return errors.Join(err, thawed, eventually(w.responds(m, "/ready", http.StatusOK))(ctx))
}

// valkeyHung loses the disk first, because a node that catches up after an outage can be seconds behind with its outcomes. Meanwhile
// all clients demand a copy: only Valkey has that disk's idempotency keys, and a node accepts other jobs without asking it.
func valkeyHung(ctx context.Context, w *testbed) error {
	m := w.members[1]
	w.load.allDemand.Store(true)
	err := inOrder(after(3*time.Second), do(func() error { return w.wipe(m) }), stall(w.valkey.Supervisor, 10*time.Second, m.start))(ctx)
	if err = errors.Join(err, await(ctx, startTimeout, w.replicated)); err != nil {
		return err
	}
	w.load.allDemand.Store(false)
	return inOrder(after(3*time.Second), stall(w.valkey.Supervisor, 10*time.Second))(ctx)
}

// responds checks the status of a GET.
func (w *testbed) responds(m *member, path string, want int) step {
	return func(ctx context.Context) error {
		resp, err := harness.Request{Method: http.MethodGet, URL: "http://" + m.Addr + path}.Send(ctx, w.http, callTimeout)
		if err == nil && resp.Status != want {
			err = fmt.Errorf("GET %s at %s: status %d, expected %d", path, m.id, resp.Status, want)
		}
		return err
	}
}

func (m *member) volume() string { return filepath.Join(m.Dir, "volume") }

// mountVolume puts the node's store on a file system of its own.
func (m *member) mountVolume(ctx context.Context) error {
	image := m.volume() + ".img"
	m.Env["DB_PATH"] = filepath.Join(m.volume(), "db")
	return inOrder(
		do(func() error { return os.Mkdir(m.volume(), 0o700) }),
		execute("mkfs.ext4", "-q", image, "1G"), execute("mount", "-o", "loop", image, m.volume()),
	)(ctx)
}

func (m *member) unmountVolume(ctx context.Context) error {
	m.kill()
	return execute("umount", m.volume())(context.WithoutCancel(ctx))
}

func execute(name string, args ...string) step {
	return func(ctx context.Context) error {
		if out, err := exec.CommandContext(ctx, name, args...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, out)
		}
		return nil
	}
}
