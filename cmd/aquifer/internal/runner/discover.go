package runner

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/filelock"
)

// NodeCommand is the hidden command of aquifer that calls ServeNode.
const NodeCommand = "run-node"

// The descriptors that a node inherits.
const (
	socketFD = 3 + iota
	lockFD
)

// maxTempDir keeps the path of a socket within the 104 bytes that macOS allows.
const maxTempDir = 55

// connect returns a connection to the user's node, which it starts if there is none.
//
// Each node has a directory, and holds a lock on it while it lives. The lock on the parent serializes the search.
func connect(setup nodeSetup) (*conn, error) {
	executable, err := os.Executable()
	if err != nil {
		return nil, err
	}
	parent, err := lockUserDir()
	if err != nil {
		return nil, err
	}
	defer parent.Close()
	names, err := parent.Readdirnames(0)
	if err != nil {
		return nil, err
	}
	prefix := fmt.Sprintf("%.4x-", sha256.Sum256(fmt.Append(nil, buildOf(executable), setup.environ, string(setup.roots))))
	for _, name := range names {
		dir := filepath.Join(parent.Name(), name)
		if dead, err := filelock.Open(dir, filelock.TryLock); err == nil {
			_, _ = os.RemoveAll(dir), dead.Close() // the next search tries again
		} else if strings.HasPrefix(name, prefix) {
			if c, err := net.DialUnix("unix", nil, socketIn(dir)); err == nil { // otherwise that node is shutting down
				return newConn(c), nil
			}
		}
	}
	dir, err := os.MkdirTemp(parent.Name(), prefix)
	if err != nil {
		return nil, err
	}
	env, err := setup.install(dir)
	if err != nil {
		return nil, err
	}
	return startNode(executable, dir, env)
}

// install writes the roots to a node's directory, and returns the node's environment.
func (s nodeSetup) install(dir string) ([]string, error) {
	if s.roots == nil {
		return s.environ, nil
	}
	path := filepath.Join(dir, "roots.pem")
	return append(slices.Clone(s.environ), "SSL_CERT_FILE="+path), os.WriteFile(path, s.roots, 0o600)
}

// buildOf identifies this build. Copies of one release, as in two virtual environments, have the same identity.
func buildOf(executable string) string {
	if info, ok := debug.ReadBuildInfo(); ok && strings.HasPrefix(info.Main.Version, "v") && !strings.HasSuffix(info.Main.Version, "+dirty") {
		return info.Main.Version
	}
	if stat, err := os.Stat(executable); err == nil {
		return fmt.Sprint(stat.Size(), stat.ModTime().UnixNano())
	}
	return executable
}

func socketIn(dir string) *net.UnixAddr {
	return &net.UnixAddr{Net: "unix", Name: filepath.Join(dir, "socket")}
}

// lockUserDir creates and locks the parent of the nodes' directories.
func lockUserDir() (*os.File, error) {
	temp := os.TempDir()
	if len(temp) > maxTempDir || !filepath.IsAbs(temp) {
		temp = "/tmp"
	}
	path := filepath.Join(temp, fmt.Sprint("aquifer-", os.Geteuid()))
	if err := os.Mkdir(path, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	stat, err := os.Lstat(path)
	if err != nil {
		return nil, err
	}
	sys, ok := stat.Sys().(*syscall.Stat_t)
	owned := ok && int(sys.Uid) == os.Geteuid()
	if !owned || !stat.IsDir() || stat.Mode().Perm() != 0o700 {
		return nil, fmt.Errorf("%s must be your own directory with mode 0700, got %v; remove it or set TMPDIR", path, stat.Mode())
	}
	return filelock.Open(path, filelock.Lock)
}

// startNode connects before it starts the process. A node therefore always has a first connection, and ends after the last.
func startNode(executable, dir string, env []string) (*conn, error) {
	lock, err := filelock.Open(dir, filelock.Lock)
	if err != nil {
		return nil, err
	}
	defer lock.Close()
	listener, err := net.ListenUnix("unix", socketIn(dir))
	if err != nil {
		return nil, err
	}
	listener.SetUnlinkOnClose(false)
	defer listener.Close()
	socket, err := listener.File()
	if err != nil {
		return nil, err
	}
	defer socket.Close()
	crashLog, err := os.Create(filepath.Join(dir, "stderr"))
	if err != nil {
		return nil, err
	}
	defer crashLog.Close()
	c, err := net.DialUnix("unix", nil, socketIn(dir))
	if err != nil {
		return nil, err
	}
	cmd := &exec.Cmd{
		Path: executable, Args: []string{"aquifer", NodeCommand}, Dir: dir, Env: env, Stderr: crashLog,
		ExtraFiles: []*os.File{socket, lock}, SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}
	if err := cmd.Start(); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	go func() { _ = cmd.Wait() }() // the connection shows when the node ends
	return newConn(c), nil
}
