package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"time"
)

// adminToken allows a backup.
const adminToken = "an-admin-token-of-the-scenarios"

// batchScenario is a batch, and the faults that it meets.
type batchScenario struct {
	name         string
	baselineOf   string // the later scenario whose memory is compared with this one's
	nodes, lines int
	replicated   bool
	faults       func(*batchRun) step
	prepare      func(*batchRun) error // runs before the nodes start; may be nil
	script       func(*batchRun) step  // replaces the usual client and faults; may be nil
	before       func(*batchRun) step  // runs before the batch is created; may be nil
	answerBytes  int                   // pads each response
	volumeMB     int                   // the size of the first node's volume, or 0 for the directory's
}

func batchScenarios(lines int) []batchScenario {
	return []batchScenario{
		{name: "baseline", baselineOf: "kills", nodes: 1, lines: lines / 10, faults: func(*batchRun) step { return inOrder() }},
		{name: "kills", nodes: 1, lines: lines, faults: (*batchRun).fiveKills},
		{name: "rolling", nodes: 3, lines: lines / 5, faults: (*batchRun).rollingRestart},
		{name: "disk-loss", nodes: 3, lines: lines / 5, replicated: true, faults: (*batchRun).diskLoss},
		{name: "takeover", nodes: 3, lines: lines / 5, replicated: true, faults: (*batchRun).takeover},
		{name: "backup", nodes: 3, lines: lines / 5, faults: (*batchRun).backupAndRestore},
		{name: "member-down", nodes: 3, lines: 2000, script: (*batchRun).memberDown},
		{name: "sigterm", nodes: 1, lines: 600, prepare: (*batchRun).slowRoute, faults: (*batchRun).sigterm},
		{name: "reroute", nodes: 1, lines: 600, prepare: (*batchRun).deadRoute, faults: (*batchRun).reroute},
		{name: "revoked", nodes: 1, lines: 600, prepare: (*batchRun).teamRoute, script: (*batchRun).revoked},
		{name: "full-disk", nodes: 1, lines: 100, answerBytes: largeAnswerBytes, volumeMB: 256, faults: (*batchRun).fullDisk},
		{name: "full-output", nodes: 1, lines: 200, answerBytes: largeAnswerBytes, script: func(r *batchRun) step { return r.commandOnFullOutput }},
		{name: "small-tmpdir", nodes: 1, lines: 200, answerBytes: largeAnswerBytes, script: func(r *batchRun) step { return r.commandInSmallTemp }},
		{
			name: "store-share", nodes: 1, lines: 40, answerBytes: largeAnswerBytes,
			prepare: (*batchRun).limitStores, before: func(r *batchRun) step { return r.uploadSpare },
			faults: func(r *batchRun) step { return r.fullShare("of the store") },
		},
		{
			name: "valkey-share", nodes: 3, lines: 40, answerBytes: largeAnswerBytes, replicated: true,
			prepare: (*batchRun).limitValkey, before: func(r *batchRun) step { return r.uploadSpare },
			faults: func(r *batchRun) step { return r.fullShare("of Valkey") },
		},
	}
}

func (r *batchRun) fiveKills() step {
	var steps []step
	for i := range 5 {
		steps = append(steps, r.at(float64(i+1)/6, func(m *member) step { return inOrder(r.killNode(m), m.start) }))
	}
	return inOrder(steps...)
}

// rollingRestart restarts every node, beginning with the one that runs the batch.
func (r *batchRun) rollingRestart() step {
	return r.at(0.1, func(first *member) step {
		var steps []step
		at := slices.Index(r.members, first)
		for _, m := range slices.Concat(r.members[at:], r.members[:at]) {
			steps = append(steps, r.running, r.measure, do(m.terminate), m.start, r.converged, after(time.Second))
		}
		return inOrder(steps...)
	})
}

func (r *batchRun) diskLoss() step {
	return r.at(0.3, func(m *member) step { return inOrder(r.killNode(m), do(m.destroy), m.start) })
}

func (r *batchRun) takeover() step {
	return r.at(0.3, func(m *member) step { return inOrder(r.killNode(m), do(m.destroy)) })
}

// backupAndRestore lets the batch continue after the backup, so the restored node repeats those lines.
func (r *batchRun) backupAndRestore() step {
	file := filepath.Join(r.dir, "backup.tar")
	var began time.Time
	return inOrder(
		r.at(0.3, func(m *member) step {
			began = time.Now()
			return r.aquifer("backup", "--server", "http://"+m.Addr, file)
		}),
		r.at(0.4, func(m *member) step {
			excuse := do(func() error { r.model.excuse(began); return nil })
			return inOrder(r.killNode(m), excuse, do(m.destroy), r.aquifer("restore", "--db", m.Data(), file), m.start)
		}),
	)
}

// at waits until a share of the lines has completed, and then injects a fault into the node that runs the batch.
func (r *batchRun) at(share float64, fault func(*member) step) step {
	return func(ctx context.Context) error {
		for float64(r.latest.Load().RequestCounts.Completed) < share*float64(r.outcome.Lines) {
			if err := errors.Join(r.running(ctx), pause(ctx, pollInterval)); err != nil {
				return err
			}
		}
		for _, m := range r.up() {
			queued, err := r.call(ctx, "http://"+m.Addr+"/jobs?scope=node&status=queued&limit=1", "", nil)
			if err != nil {
				return err
			}
			if bytes.Contains(queued.Body, []byte(`"job_id"`)) {
				return fault(m)(ctx)
			}
		}
		return errors.New("no node has an unfinished line")
	}
}

// killNode kills a node with SIGKILL, which excuses the calls in flight.
func (r *batchRun) killNode(m *member) step {
	return inOrder(r.measure, do(func() error {
		began := time.Now()
		m.kill()
		r.model.excuse(began)
		return nil
	}))
}

// aquifer runs a command of the binary under test.
func (r *batchRun) aquifer(args ...string) step {
	return func(ctx context.Context) error {
		command := exec.CommandContext(ctx, r.node, args...)
		command.Dir, command.Env = r.dir, []string{"AQUIFER_TOKEN=" + adminToken}
		if out, err := command.CombinedOutput(); err != nil {
			return fmt.Errorf("aquifer %s: %w: %.500s", args[0], err, out)
		}
		return nil
	}
}
