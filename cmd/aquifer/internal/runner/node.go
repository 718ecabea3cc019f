package runner

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/aquifer-fleet/aquifer/node"
)

// configFile is in the node's working directory.
const configFile = "aquifer.yaml"

// sharedNode is the node of all commands of a user.
type sharedNode struct {
	*node.Node
	environ []string
	failure error // why the node did not start

	mu       sync.Mutex
	sessions []*hello // oldest first
}

// ServeNode is the process that startNode starts. It returns when its last connection has closed, and removes its directory.
func ServeNode(environ []string) error {
	socket := os.NewFile(socketFD, "socket")
	l, err := net.FileListener(socket)
	listener, ok := l.(*net.UnixListener)
	if !ok {
		return fmt.Errorf("only aquifer run can start this command: %w", err)
	}
	_ = socket.Close() // the listener has a copy
	defer os.RemoveAll(filepath.Dir(listener.Addr().String()))
	closeInherited()

	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	n := &sharedNode{environ: append(slices.Clone(environ),
		"DB_PATH=store", "AQUIFER_PEBBLE_CACHE_MB=8", "AQUIFER_MAX_PENDING_PER_UPSTREAM=0", "AQUIFER_MAX_SYNC_LAG_MS=0",
		"AQUIFER_DB_MAX_BYTES=0", "AQUIFER_WS_ENABLED=false", "AQUIFER_SHUTDOWN_QUIESCE_MS=0", "AQUIFER_SHUTDOWN_TIMEOUT_SECONDS=1",
		"AQUIFER_PEBBLE_FLUSH_INTERVAL_MS=100", // no later process opens the store
		"AQUIFER_TRUSTED_NETWORKS=loopback",    // a program may pass on its own clients' X-Forwarded-For
		"SSL_CERT_FILE=",                       // it never changes, and must not fail a reload; Go reads it from the process's environment
	)}
	stopped := make(chan error, 1)
	if n.failure = n.start(ctx, stopped); n.failure != nil {
		n.accept(listener)
		return n.failure
	}
	go func() { n.accept(listener); stop() }()
	return <-stopped // if the node has failed, its commands start another
}

// closeInherited closes the descriptors that have leaked from the first command's parent, which may wait for a pipe to close.
func closeInherited() {
	entries, _ := os.ReadDir("/dev/fd")
	for _, e := range entries {
		fd, _ := strconv.Atoi(e.Name())
		if flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0); fd > lockFD && err == nil && flags&unix.FD_CLOEXEC == 0 {
			_ = unix.Close(fd)
		}
	}
}

// start runs a node without a port, so that it can be reached only through the listener of a session.
func (n *sharedNode) start(ctx context.Context, stopped chan error) error {
	cfg, _, err := node.FromEnv(n.environ, "run")
	if err != nil {
		return err
	}
	cfg.ConfigPath = configFile // set afterwards, so that a reload takes API keys from the environment of the process
	if n.Node, err = node.New(cfg, node.Deps{NoListener: true}); err != nil {
		return err
	}
	go func() { stopped <- n.Run(ctx) }()
	select {
	case <-n.Ready():
		return nil
	case err := <-stopped:
		return err
	}
}

// accept serves connections until none is open. A command that connects at that moment gets an error, and starts another node.
func (n *sharedNode) accept(listener *net.UnixListener) {
	var (
		mu       sync.Mutex
		open     int
		sessions sync.WaitGroup
	)
	defer sessions.Wait()
	for {
		c, err := listener.AcceptUnix()
		if err != nil {
			_ = listener.Close()
			return
		}
		mu.Lock()
		open++
		mu.Unlock()
		sessions.Go(func() {
			n.serve(newConn(c))
			mu.Lock()
			defer mu.Unlock()
			if open--; open == 0 {
				_ = listener.Close()
			}
		})
	}
}

// join adds the routes and limits of a command, unless they are invalid.
func (n *sharedNode) join(h *hello) (warnings []string, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.failure != nil {
		return nil, n.failure
	}
	sessions := append(slices.Clone(n.sessions), h)
	if warnings, err = n.writeConfig(sessions); err != nil {
		return nil, err
	}
	if err := exportAPIKeys(h.APIKeys); err != nil {
		return nil, err
	}
	n.sessions = sessions
	return warnings, n.Reload()
}

// leave removes the routes and limits of a command.
func (n *sharedNode) leave(h *hello) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.sessions = slices.DeleteFunc(n.sessions, func(other *hello) bool { return other == h })
	if len(n.sessions) == 0 {
		return
	}
	if _, err := n.writeConfig(n.sessions); err == nil {
		_ = n.Reload() // the previous limits stay
	}
}

// writeConfig writes the YAML file for some sessions, and checks it. Messages do not name the file, which no user has written.
func (n *sharedNode) writeConfig(sessions []*hello) (warnings []string, err error) {
	var configs []string
	environ := append(slices.Clone(n.environ), "CONFIG_PATH="+configFile)
	for _, h := range sessions {
		configs, environ = append(configs, h.Config), append(environ, h.APIKeys.list()...)
	}
	text, err := mergeConfigs(configs)
	if err == nil {
		err = os.WriteFile(configFile, text, 0o600)
	}
	if err != nil {
		return nil, err
	}
	unnamed := strings.NewReplacer(" in "+configFile, "").Replace
	_, found, err := node.FromEnv(environ, "run")
	if err != nil {
		return nil, errors.New(unnamed(err.Error()))
	}
	for _, w := range found {
		warnings = append(warnings, unnamed(w.Name)+": "+w.Text)
	}
	return warnings, nil
}
