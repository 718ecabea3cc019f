package harness

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// shellServer is ready once it handles SIGTERM. It then appends its name to ../stopped.
func shellServer(name, parent string) *Supervisor {
	dir := filepath.Join(parent, name)
	script := `trap 'echo $NAME >> ../stopped; exit 0' TERM; : > ready; while kill -0 $PPID; do :; done`
	return &Supervisor{
		Name: name, Path: "/bin/sh", Args: []string{"-c", script}, Dir: dir, Env: map[string]string{"NAME": name},
		ready: func(context.Context, string) bool { return os.Remove(filepath.Join(dir, "ready")) == nil },
	}
}

func TestRigStopsServersInReverseOrder(t *testing.T) {
	var stopped []byte
	err := WithRig(t.TempDir(), "", func(r *Rig) (err error) {
		err = errors.Join(r.Start(t.Context(), shellServer("a", r.Dir)), r.Start(t.Context(), shellServer("b", r.Dir)), r.Stop(time.Minute))
		stopped, _ = os.ReadFile(filepath.Join(r.Dir, "stopped"))
		return err
	})
	if err != nil || string(stopped) != "b\na\n" {
		t.Errorf("stopped %q, %v", stopped, err)
	}
}

func TestRigEndsARestartedServerAndRemovesItsFiles(t *testing.T) {
	parent := t.TempDir()
	var s *Supervisor
	err := WithRig(parent, "", func(r *Rig) error {
		s = shellServer("a", r.Dir)
		if err := r.Start(t.Context(), s); err != nil {
			return err
		}
		s.Kill()
		if s.Freeze() == nil {
			t.Error("a server that is down was frozen")
		}
		return s.Start(t.Context())
	})
	left, _ := os.ReadDir(parent)
	if err != nil || s.Process() != nil || len(left) > 0 {
		t.Errorf("process %v, files %v, %v", s.Process(), left, err)
	}
}

func TestFailedStartReportsTheLog(t *testing.T) {
	s := shellServer("a", t.TempDir())
	s.Args = []string{"-c", "echo last words; exit 3"}
	if err := s.Start(t.Context()); err == nil || !strings.Contains(err.Error(), "last words") || s.Process() != nil {
		t.Errorf("process %v, %v", s.Process(), err)
	}
}
