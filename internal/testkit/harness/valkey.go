package harness

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/port"
)

// ErrNoValkey means that neither valkey-server nor redis-server is installed.
var ErrNoValkey = errors.New("no valkey-server: make deps installs it")

// NewValkey prepares a server without persistence on a free port. SAVE writes its snapshot into Dir.
func NewValkey(dir string) (*Supervisor, error) {
	addr, err := port.Take()
	if err != nil {
		return nil, err
	}
	host, number, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	args := []string{"--bind", host, "--port", number, "--save", "", "--loglevel", "warning", "--repl-diskless-sync-delay", "0"}
	for _, name := range []string{"valkey-server", "redis-server"} {
		if path, err := exec.LookPath(name); err == nil {
			return &Supervisor{Name: "valkey", Path: path, Args: args, Dir: dir, Addr: addr, ready: Listens}, nil
		}
	}
	return nil, ErrNoValkey
}

// Listens reports whether addr accepts connections. A server that is too busy to accept one in time still listens.
func Listens(ctx context.Context, addr string) bool {
	d := net.Dialer{Timeout: time.Second}
	c, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return os.IsTimeout(err)
	}
	return c.Close() == nil
}
