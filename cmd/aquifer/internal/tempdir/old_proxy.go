//go:build unix

package tempdir

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// oldProxyYAML is the start of the file that aquifer proxy wrote up to v0.7.0.
const oldProxyYAML = "routes:\n    proxy:\n        urls:\n"

// isAbandonedOldProxy covers the releases up to v0.7.0, whose only lock was that of the store. A stopped permanent node has a free
// one too, so the directory must also have the proxy's YAML file.
func isAbandonedOldProxy(dir string) bool {
	yaml, store := filepath.Join(dir, "aquifer.yaml"), filepath.Join(dir, "store")
	lock := filepath.Join(store, "LOCK")
	if !isOwn(yaml, 0) || !isOwn(store, fs.ModeDir) || !isOwn(lock, 0) {
		return false
	}
	text, _ := os.ReadFile(yaml) // an unreadable file does not match
	return strings.HasPrefix(string(text), oldProxyYAML) && isStoreLockFree(lock)
}

// isStoreLockFree tests for the POSIX record lock that Pebble takes.
func isStoreLockFree(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	holder := syscall.Flock_t{Type: syscall.F_WRLCK}
	return syscall.FcntlFlock(f.Fd(), syscall.F_GETLK, &holder) == nil && holder.Type == syscall.F_UNLCK
}
