package main

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

// valkeyServer is a testbed's Valkey process. Persistence is off.
type valkeyServer struct {
	*harness.Supervisor
	proxy *tcpProxy // nil if the nodes connect directly
}

func newValkeyServer(dir string) (*valkeyServer, error) {
	s, err := harness.NewValkey(dir)
	return &valkeyServer{Supervisor: s}, err
}

func (s *valkeyServer) start(ctx context.Context) error {
	if err := s.Start(ctx); err != nil || s.proxy == nil {
		return err
	}
	return s.proxy.open()
}

// kill kills the server, which loses all data since its last SAVE.
func (s *valkeyServer) kill() {
	s.Kill()
	if s.proxy != nil {
		s.proxy.close()
	}
}

// await sends a command until the first line of the reply is want.
func (s *valkeyServer) await(ctx context.Context, command, want string) error {
	var dialer net.Dialer
	c, err := dialer.DialContext(ctx, "tcp", s.Addr)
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
