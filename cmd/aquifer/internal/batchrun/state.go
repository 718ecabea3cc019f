package batchrun

import (
	"crypto/rand"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/filelock"
)

// The files in a state's directory.
const (
	journalFile = "results.jsonl"
	tagFile     = "tag" // exists while a node may have batches
	draftFile   = "output"
	writtenFile = "written.json"
)

// state is a private directory beside the output. Its lock keeps a second command from the same output.
type state struct {
	output, dir string
	lock        *os.File
	resumed     bool // an earlier run may have sent lines
	startedOver bool // the results of those lines are not wanted
	written     written
}

func openState(output string) (*state, error) {
	if resolved, err := filepath.EvalSymlinks(output); err == nil {
		output = resolved
	}
	if info, err := os.Stat(output); output == "-" || err == nil && !info.Mode().IsRegular() {
		return nil, invalid("--output must be a regular file, got %s", output)
	}
	s := &state{output: output, dir: filepath.Join(filepath.Dir(output), "."+filepath.Base(output)+".aquifer")}
	if err := os.Mkdir(s.dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, invalid("--output must be in a directory that you can write to, got %s: %w", output, errors.Unwrap(err))
	}
	var err error
	if s.lock, err = os.Open(s.dir); err != nil {
		return nil, err
	}
	if err := s.acquire(); err != nil {
		return nil, errors.Join(err, s.lock.Close())
	}
	_, err = os.Stat(s.path(tagFile))
	s.resumed = err == nil
	text, _ := os.ReadFile(s.path(writtenFile))
	_ = json.Unmarshal(text, &s.written, lenient) // without it, the output counts as edited
	return s, nil
}

func (s *state) acquire() error {
	err := filelock.TryLock(s.lock)
	locked, _ := s.lock.Stat()
	current, _ := os.Stat(s.dir) // the previous holder may have removed it
	if errors.Is(err, filelock.ErrLocked) || !os.SameFile(locked, current) {
		return fmt.Errorf("another aquifer batch is writing %s", s.output)
	}
	return err
}

func (s *state) path(name string) string { return filepath.Join(s.dir, name) }

// tag returns the random text that marks the batches of this output at a node. The first run stores it before it creates any.
func (s *state) tag() (string, error) {
	if tag, _ := os.ReadFile(s.path(tagFile)); len(tag) > 0 {
		return string(tag), nil
	}
	f, err := os.Create(s.path(tagFile))
	if err != nil {
		return "", err
	}
	tag := rand.Text()
	_, err = f.WriteString(tag)
	return tag, errors.Join(err, f.Sync(), f.Close())
}

// scratch returns a file that disappears when it is closed.
func (s *state) scratch() (*os.File, error) {
	f, err := os.CreateTemp(s.dir, "")
	if err != nil {
		return nil, err
	}
	_ = os.Remove(f.Name()) // or it goes with the directory
	return f, nil
}

// close removes the directory if it holds nothing for the next run.
func (s *state) close() {
	_ = os.Remove(s.path(draftFile))
	isNeeded := func(name string) bool {
		info, err := os.Stat(s.path(name))
		return !errors.Is(err, fs.ErrNotExist) && (err != nil || info.Size() > 0)
	}
	if !slices.ContainsFunc([]string{journalFile, tagFile, writtenFile}, isNeeded) {
		_ = os.RemoveAll(s.dir) // or the next run does
	}
	_ = s.lock.Close()
}
