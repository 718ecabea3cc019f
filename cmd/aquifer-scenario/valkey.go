package main

import (
	"context"
	"syscall"

	"github.com/aquifer-fleet/aquifer/cmd/child"
	"github.com/aquifer-fleet/aquifer/cmd/internal/harness"
)

// valkeyServer is a testbed's Valkey process. Persistence is off.
type valkeyServer struct {
	dir    string
	listen string
	proxy  *tcpProxy
	proc   *child.Process // nil while it is down
}

func (s *valkeyServer) start(ctx context.Context) (err error) {
	if s.proc, err = harness.StartValkey(s.dir, s.listen); err != nil {
		return err
	}
	if err := s.proc.Await(ctx, startTimeout, func(ctx context.Context) bool { return harness.Listens(ctx, s.listen) }); err != nil {
		return err
	}
	return s.proxy.open()
}

// kill kills the server, which loses all its data.
func (s *valkeyServer) kill() {
	if s.proc != nil {
		s.proc.Kill()
		s.proc = nil
	}
	s.proxy.close()
}

func (s *valkeyServer) freeze() error { return s.proc.Signal(syscall.SIGSTOP) }
func (s *valkeyServer) thaw() error   { return s.proc.Signal(syscall.SIGCONT) }
