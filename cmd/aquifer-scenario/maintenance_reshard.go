package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/child"
	"github.com/aquifer-fleet/aquifer/internal/testkit/port"
)

const (
	// firstSlotTag hashes to slot 0. valkey-cli moves a shard's lowest slots first, so a reshard of one slot moves this one.
	firstSlotTag = "06S"
	// reshardRate is the load during a reshard, in jobs/s.
	reshardRate = 30
)

// reshard moves the slot that has all of the nodes' keys four times under load, both while the jobs wait and while they run. A
// node must then restore its jobs on an empty disk.
func reshard(w *testbed) []step {
	m, backlog := w.members[0], w.newBatch("backlog", 500)
	w.set("AQUIFER_REPLICATION_GROUP", firstSlotTag)
	w.set("AQUIFER_VALKEY_HASHTAG", firstSlotTag)
	return []step{
		w.startShards, w.launch(len(w.members)), w.pauseTarget, backlog.submit(m, 2*time.Second), backlog.allReplicated(),
		w.underLoad(w.expect(inOrder(
			w.moveSlot(0, 1), w.moveSlot(1, 2), w.resumeTarget, w.moveSlot(2, 0), w.pauseTarget, w.moveSlot(0, 2),
		))),
		w.expect(eventually(w.replicated)), w.replaceDisk(m), w.resumeTarget, w.expect(eventually(w.listsAllJobs)),
	}
}

// underLoad runs a step during the steady load of the seeded runs. The clients then have a limited time for their retries.
func (w *testbed) underLoad(s step) step {
	return func(ctx context.Context) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		enough := make(chan struct{})
		var clients sync.WaitGroup
		clients.Go(func() { w.load.run(ctx, enough) })
		err := s(ctx)
		close(enough)
		defer time.AfterFunc(patience, cancel).Stop()
		clients.Wait()
		return err
	}
}

// listsAllJobs returns an error unless each acknowledged job, finished or not, is on a running node.
func (w *testbed) listsAllJobs(ctx context.Context) error {
	missing := w.ledger.snapshot()
	total := len(missing)
	for _, m := range w.up() {
		listed, err := m.jobIDs(ctx)
		if err != nil {
			return err
		}
		missing = slices.DeleteFunc(missing, func(e entry) bool { return listed[e.Job] })
	}
	if len(missing) > 0 {
		return fmt.Errorf("the nodes list %d of %d jobs, and lack %s", total-len(missing), total, missing[0].Key)
	}
	return nil
}

// startShards starts a Valkey Cluster of three shards for the nodes, which connect without a proxy.
func (w *testbed) startShards(ctx context.Context) error {
	var addrs []string
	for range 3 {
		bus, errPort := port.Take()
		_, busPort, errBus := net.SplitHostPort(bus)
		s, err := w.newSecondValkey("shard-")
		if err := errors.Join(errPort, errBus, err); err != nil {
			return err
		}
		s.Args = append(s.Args, "--cluster-enabled", "yes", "--cluster-port", busPort)
		w.shards, addrs = append(w.shards, s), append(addrs, s.Addr)
		if err := s.start(ctx); err != nil {
			return err
		}
	}
	url := "valkey://" + addrs[0] + "?addr=" + strings.Join(addrs[1:], "&addr=")
	w.set("AQUIFER_VALKEY_URL", url)
	w.set("AQUIFER_CLUSTER_VALKEY_URL", url)
	if _, err := cli(ctx, slices.Concat([]string{"--cluster", "create"}, addrs, []string{"--cluster-yes"})...); err != nil {
		return err
	}
	// A shard refuses commands for its first two seconds.
	return w.shards[0].await(ctx, "EXISTS "+firstSlotTag, ":0")
}

// moveSlot moves slot 0 between two shards, after a second in which the nodes use its present shard.
func (w *testbed) moveSlot(from, to int) step {
	return inOrder(
		after(time.Second), func(ctx context.Context) error { return w.shards[from].reshard(ctx, w.shards[to]) },
		// valkey-cli 9 exits with 0 after a failed move. The shards also need a moment to agree on the new owner.
		eventually(func(ctx context.Context) error {
			_, err := cli(ctx, "--cluster", "check", w.shards[from].Addr)
			return err
		}),
	)
}

// reshard moves the shard's lowest slot. It suspends valkey-cli after the first keys, so that the slot stays half moved across a
// renewal of the leases, as a large slot would.
func (s *valkeyServer) reshard(ctx context.Context, to *valkeyServer) error {
	source, errSource := cli(ctx, "-u", "redis://"+s.Addr, "CLUSTER", "MYID")
	dest, errDest := cli(ctx, "-u", "redis://"+to.Addr, "CLUSTER", "MYID")
	if err := errors.Join(errSource, errDest); err != nil {
		return err
	}
	p, err := child.Start(child.Program{Name: "reshard", Path: cliPath(), Dir: s.Dir, Env: []string{}, Args: []string{
		"--cluster", "reshard", s.Addr, "--cluster-from", source, "--cluster-to", dest, "--cluster-slots", "1", "--cluster-yes",
	}})
	if err != nil {
		return err
	}
	defer p.Kill()
	hasKeys := func(ctx context.Context) bool {
		n, err := cli(ctx, "-u", "redis://"+to.Addr, "CLUSTER", "COUNTKEYSINSLOT", "0")
		return err == nil && n != "0"
	}
	if err := p.Await(ctx, patience, hasKeys); err != nil && !hasKeys(ctx) {
		return fmt.Errorf("no key has moved: %w", err)
	}
	if err := errors.Join(p.Signal(syscall.SIGSTOP), pause(ctx, 1200*time.Millisecond), p.Signal(syscall.SIGCONT)); err != nil {
		return err
	}
	select {
	case <-p.Died():
	case <-ctx.Done():
	case <-time.After(startTimeout):
	}
	return p.Terminate(stopTimeout) // reports the exit status
}

// cliPath returns the path of valkey-cli, or else the name of Redis's client.
func cliPath() string {
	if path, err := exec.LookPath("valkey-cli"); err == nil {
		return path
	}
	return "redis-cli"
}

// cli runs valkey-cli and returns its output.
func cli(ctx context.Context, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, cliPath(), args...)
	cmd.Env = []string{} // without TERM, the output has no colors
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return strings.TrimSpace(string(out)), nil
}
