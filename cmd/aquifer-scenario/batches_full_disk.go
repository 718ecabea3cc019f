package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

const (
	// largeAnswerBytes is more than the result of a job holds.
	largeAnswerBytes = 300 << 10
	// fullFor is how long a volume stays full.
	fullFor = 12 * time.Second
)

// volume is a small file system. Mounting one needs a mount namespace, such as that of unshare --map-root-user --mount.
type volume string

// mountVolume mounts a volume, which lasts as long as the namespace.
func mountVolume(ctx context.Context, dir string, megabytes int) (volume, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	options := fmt.Sprintf("size=%dm,mode=700", megabytes)
	if out, err := exec.CommandContext(ctx, "mount", "-t", "tmpfs", "-o", options, "none", dir).CombinedOutput(); err != nil {
		return "", fmt.Errorf("mount a volume: %w: %s", err, out)
	}
	return volume(dir), nil
}

func (v volume) unmount(ctx context.Context) {
	_ = exec.CommandContext(context.WithoutCancel(ctx), "umount", "--lazy", string(v)).Run() // or it ends with the namespace
}

// fill takes all free space, as another program would.
func (v volume) fill() error {
	f, err := os.Create(filepath.Join(string(v), "filler"))
	if err != nil {
		return err
	}
	for zeros := make([]byte, 1<<20); err == nil; {
		_, err = f.Write(zeros)
	}
	if errors.Is(err, syscall.ENOSPC) {
		err = nil
	}
	return errors.Join(err, f.Close())
}

func (v volume) empty() error { return os.Remove(filepath.Join(string(v), "filler")) }

// fullDisk fills the node's volume while lines are in flight. The batch and an upload must name the disk.
func (r *batchRun) fullDisk() step {
	v := volume(r.members[0].Data())
	return inOrder(
		r.paid(r.outcome.Lines/10), do(v.fill), after(fullFor),
		r.waitsWith("the disk is full"), r.uploadGets(http.StatusServiceUnavailable), do(v.empty),
	)
}

// waitsWith notes a fault unless the batch waits for the given reason.
func (r *batchRun) waitsWith(reason string) step {
	return do(func() error {
		if b := r.latest.Load(); !strings.Contains(b.Aquifer.Waiting, reason) {
			r.outcome.fault("the batch is %s with the reason %q, expected %q", b.Status, b.Aquifer.Waiting, reason)
		}
		return nil
	})
}

// uploadGets notes a fault unless a small upload gets the given status.
func (r *batchRun) uploadGets(status int) step {
	return func(ctx context.Context) error {
		if resp, err := r.uploadText(ctx, r.members[0], "{}"); resp.Status != status {
			r.outcome.fault("an upload got %d, expected %d: %v", resp.Status, status, err)
		}
		return nil
	}
}

// commandOnFullOutput runs aquifer batch until its output's disk is full, and again once that has space.
func (r *batchRun) commandOnFullOutput(ctx context.Context) error {
	out, err := mountVolume(ctx, filepath.Join(r.dir, "out"), 256)
	if err != nil {
		return err
	}
	defer out.unmount(ctx)
	temp, err := os.MkdirTemp("", "aquifer-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(temp)
	var said string
	err = together(
		func(ctx context.Context) error {
			said, _ = r.runCommand(ctx, string(out), temp) // it must fail
			return nil
		},
		inOrder(r.paid(r.outcome.Lines/4), do(out.fill)),
	)(ctx)
	if !strings.Contains(said, "out.jsonl is full") {
		r.outcome.fault("the command does not name the disk: %.300s", said)
	}
	if err = errors.Join(err, pause(ctx, fullFor), out.empty()); err != nil {
		return err
	}
	_, err = r.finishCommand(ctx, string(out), temp)
	return err
}

// commandInSmallTemp runs aquifer batch with a TMPDIR that cannot hold all results at once.
func (r *batchRun) commandInSmallTemp(ctx context.Context) error {
	dir, err := os.MkdirTemp("", "aquifer-") // the command ignores a TMPDIR with a long path
	if err != nil {
		return err
	}
	defer os.Remove(dir)
	temp, err := mountVolume(ctx, dir, 48)
	if err != nil {
		return err
	}
	defer temp.unmount(ctx)
	said, err := r.finishCommand(ctx, r.dir, dir)
	if !strings.Contains(said, "TMPDIR") {
		r.outcome.fault("the command does not name TMPDIR: %.300s", said)
	}
	return err
}

// paid waits until the provider has charged for so many lines.
func (r *batchRun) paid(lines int) step {
	return func(ctx context.Context) (err error) {
		for err == nil && r.model.paidLines() < lines {
			err = pause(ctx, 10*time.Millisecond)
		}
		return err
	}
}

// runCommand runs aquifer batch on a temporary node, and returns what it has printed.
func (r *batchRun) runCommand(ctx context.Context, outDir, temp string) (string, error) {
	input := filepath.Join(r.dir, "in.jsonl")
	if err := os.WriteFile(input, inputLines(r.outcome.Lines), 0o600); err != nil {
		return "", err
	}
	command := exec.CommandContext(ctx, r.node, "batch", input, "-o", filepath.Join(outDir, "out.jsonl"), "--rps", "20")
	command.Env = []string{"HOME=" + r.dir, "TMPDIR=" + temp, "OPENAI_BASE_URL=" + r.model.url + "/v1", "OPENAI_API_KEY=" + batchAPIKey}
	command.WaitDelay = time.Second
	said, err := command.CombinedOutput()
	return string(said), err
}

// finishCommand is runCommand for a run that must succeed. It checks the output.
func (r *batchRun) finishCommand(ctx context.Context, outDir, temp string) (string, error) {
	said, err := r.runCommand(ctx, outDir, temp)
	if err != nil {
		return said, fmt.Errorf("aquifer batch, after %d paid lines: %w: %s", r.model.paidLines(), err, said[max(len(said)-300, 0):])
	}
	output, err := os.ReadFile(filepath.Join(outDir, "out.jsonl"))
	if err != nil {
		return said, err
	}
	return said, checkOutput(output, r.outcome.Lines)
}
