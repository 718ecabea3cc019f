package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/port"
)

const (
	// firstSlotTag hashes to slot 0. valkey-cli moves a shard's lowest slots first, so a reshard of one slot moves this one.
	firstSlotTag = "06S"
	// reshardRate is the load during a reshard, in jobs/s.
	reshardRate = 100
)

// reshard moves the slot that has all of the nodes' keys four times under load, both while the jobs wait and while they run. A
// node must then restore its jobs on an empty disk.
func reshard(w *testbed) []step {
	m, backlog := w.members[0], w.newBatch("backlog", 600)
	w.set("AQUIFER_REPLICATION_GROUP", firstSlotTag)
	w.set("AQUIFER_VALKEY_HASHTAG", firstSlotTag)
	return []step{
		w.startShards, w.launch(len(w.members)), w.converged, w.pauseTarget, backlog.submit(m, 2*time.Second), backlog.allReplicated(),
		w.underLoad(w.expect(inOrder(
			w.moveSlot(0, 1), w.moveSlot(1, 2), w.resumeTarget, w.moveSlot(2, 0), w.pauseTarget, w.moveSlot(0, 1),
		))),
		w.expect(func(ctx context.Context) error { return w.shards[0].clusterCommand(ctx, "check") }),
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
		addr, bus, errPorts := port.Pair()
		_, busPort, errBus := net.SplitHostPort(bus)
		dir, err := os.MkdirTemp(w.dir, "shard-")
		if err = errors.Join(errPorts, errBus, err); err != nil {
			return err
		}
		s := &valkeyServer{dir: dir, listen: addr, args: []string{"--cluster-enabled", "yes", "--cluster-port", busPort}}
		w.shards, addrs = append(w.shards, s), append(addrs, addr)
		if err := s.start(ctx); err != nil {
			return err
		}
	}
	url := "valkey://" + addrs[0] + "?addr=" + strings.Join(addrs[1:], "&addr=")
	w.set("AQUIFER_VALKEY_URL", url)
	w.set("AQUIFER_CLUSTER_VALKEY_URL", url)
	if err := w.shards[0].clusterCommand(ctx, "create", addrs[1:]...); err != nil {
		return err
	}
	// A shard refuses commands for its first two seconds.
	return w.shards[0].await(ctx, "EXISTS "+firstSlotTag, ":0")
}

// moveSlot moves slot 0 between two shards, after a second in which the nodes use its present shard.
func (w *testbed) moveSlot(from, to int) step {
	return inOrder(after(time.Second), func(ctx context.Context) error {
		source, errSource := w.shards[from].cli(ctx, "CLUSTER", "MYID")
		dest, errDest := w.shards[to].cli(ctx, "CLUSTER", "MYID")
		// valkey-cli refuses to start until the shards agree on the previous move.
		agreed := await(ctx, patience, func(ctx context.Context) error { return w.shards[from].clusterCommand(ctx, "check") })
		if err := errors.Join(errSource, errDest, agreed); err != nil {
			return err
		}
		err := w.shards[from].clusterCommand(ctx, "reshard", "--cluster-from", source, "--cluster-to", dest, "--cluster-slots", "1")
		if err != nil {
			return err
		}
		keys, err := w.shards[to].cli(ctx, "CLUSTER", "COUNTKEYSINSLOT", "0")
		if keys == "0" {
			return errors.New("the reshard moved no key")
		}
		return err
	})
}

// clusterCommand runs a subcommand of valkey-cli --cluster.
func (s *valkeyServer) clusterCommand(ctx context.Context, name string, args ...string) error {
	_, err := s.cli(ctx, append(append([]string{"--cluster", name, s.listen}, args...), "--cluster-yes")...)
	return err
}

// cli runs valkey-cli, or else redis-cli, and returns its output. An error quotes the lines that report failures.
func (s *valkeyServer) cli(ctx context.Context, args ...string) (string, error) {
	path, err := exec.LookPath("valkey-cli")
	if err != nil {
		path = "redis-cli"
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, path, append([]string{"-u", "redis://" + s.listen}, args...)...)
	cmd.Env = []string{} // without TERM, the output has no colors
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w: %q", path, strings.Join(args[:2], " "), err, cliFailure.FindAll(out, 3))
	}
	return strings.TrimSpace(string(out)), nil
}

var cliFailure = regexp.MustCompile(`(?i).*(\*\*\*|err|warning|could not).*`)
