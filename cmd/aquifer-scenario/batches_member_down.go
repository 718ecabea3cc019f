package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"
)

// interruptLimit is how long aquifer batch may take to end after Ctrl-C.
const interruptLimit = 10 * time.Second

// memberDown kills the node that runs the batch of aquifer batch, interrupts the command, and runs it again before and after the
// node returns.
func (r *batchRun) memberDown() step {
	return func(ctx context.Context) error {
		owner, other, err := r.ownerAndOther(ctx)
		if err := errors.Join(err, r.writeInput()); err != nil {
			return err
		}
		first := r.batchCommand(ctx, other)
		if err := inOrder(do(first.Start), r.model.awaitPaid(r.outcome.Lines/3), r.killNode(owner), after(time.Second))(ctx); err != nil {
			return err
		}
		began := time.Now()
		_ = errors.Join(first.Process.Signal(os.Interrupt), first.Wait()) // an interrupted command fails
		if r.outcome.StopSeconds = time.Since(began).Round(time.Second / 10).Seconds(); time.Since(began) > interruptLimit {
			r.outcome.fault("the command took %g s to end after Ctrl-C", r.outcome.StopSeconds)
		}
		if r.batchCommand(ctx, other).Run() == nil {
			r.outcome.fault("the command ran without the results of the missing node")
		}
		if err := inOrder(owner.start, r.converged)(ctx); err != nil {
			return err
		}
		if out, err := r.batchCommand(ctx, other).CombinedOutput(); err != nil {
			return fmt.Errorf("the last run: %w: %.500s", err, out)
		}
		return nil
	}
}

// ownerAndOther returns the node that owns the client's tenant, and another one.
func (r *batchRun) ownerAndOther(ctx context.Context) (owner, other *member, err error) {
	sum := sha256.Sum256([]byte("Bearer " + batchAPIKey))
	resp, err := r.call(ctx, fmt.Sprintf("http://%s/cluster/owner?user_id=key-%x", r.members[0].Addr, sum[:16]), "", nil)
	var got struct {
		ID endpoint `json:"id"`
	}
	if err := errors.Join(err, json.Unmarshal(resp.Body, &got)); err != nil {
		return nil, nil, err
	}
	at := slices.IndexFunc(r.members, func(m *member) bool { return m.id == got.ID })
	if at < 0 {
		return nil, nil, fmt.Errorf("the owner %s is no member", got.ID)
	}
	return r.members[at], r.members[(at+1)%len(r.members)], nil
}

func (r *batchRun) writeInput() error {
	var input []byte
	for n := range r.outcome.Lines {
		input = append(input, inputLine(n)...)
	}
	return os.WriteFile(filepath.Join(r.dir, "prompts.jsonl"), input, 0o600)
}

func (r *batchRun) batchCommand(ctx context.Context, server *member) *exec.Cmd {
	command := exec.CommandContext(ctx, r.node, "batch", "prompts.jsonl", "-o", "results.jsonl", "--server", "http://"+server.Addr, "--route", "llm")
	command.Dir, command.Env = r.dir, []string{"AQUIFER_TOKEN=" + adminToken, "OPENAI_API_KEY=" + batchAPIKey}
	return command
}
