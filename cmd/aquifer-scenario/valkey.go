package main

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strings"
	"syscall"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/child"
	"github.com/aquifer-fleet/aquifer/cmd/internal/harness"
)

// valkeyServer is a testbed's Valkey process. Persistence is off.
type valkeyServer struct {
	dir    string
	listen string
	args   []string
	proxy  *tcpProxy      // nil if the nodes connect directly
	proc   *child.Process // nil while it is down
}

func (s *valkeyServer) start(ctx context.Context) (err error) {
	if s.proc, err = harness.StartValkey(s.dir, s.listen, s.args...); err != nil {
		return err
	}
	if err := s.proc.Await(ctx, startTimeout, func(ctx context.Context) bool { return harness.Listens(ctx, s.listen) }); err != nil || s.proxy == nil {
		return err
	}
	return s.proxy.open()
}

// kill kills the server, which loses all data since its last SAVE.
func (s *valkeyServer) kill() {
	if s.proc != nil {
		s.proc.Kill()
		s.proc = nil
	}
	if s.proxy != nil {
		s.proxy.close()
	}
}

func (s *valkeyServer) freeze() error { return s.proc.Signal(syscall.SIGSTOP) }
func (s *valkeyServer) thaw() error   { return s.proc.Signal(syscall.SIGCONT) }

// await sends a command until the first line of the reply is want.
func (s *valkeyServer) await(ctx context.Context, command, want string) error {
	var dialer net.Dialer
	c, err := dialer.DialContext(ctx, "tcp", s.listen)
	if err == nil {
		defer c.Close()
		err = c.SetDeadline(time.Now().Add(startTimeout))
	}
	var reply string
	for replies := bufio.NewReader(c); err == nil; err = pause(ctx, 10*time.Millisecond) {
		fmt.Fprintf(c, "%s\r\n", command) // a failure shows in the read
		if reply, err = replies.ReadString('\n'); err != nil {
			break
		}
		if strings.TrimSpace(reply) == want {
			return nil
		}
	}
	return fmt.Errorf("valkey did not reply to %s with %s: %w", command, want, err)
}
