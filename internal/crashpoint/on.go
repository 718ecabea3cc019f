//go:build crashpoints

package crashpoint

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
)

// armed is the trap that Arm set at startup, if any.
var armed atomic.Pointer[trap]

type trap struct {
	at   Point
	left atomic.Int64
}

// Arm takes a spec of the form "point:n" and makes the process kill itself when it reaches that point for the nth time. It returns
// an error for an unknown point or a count below 1.
func Arm(spec string) error {
	name, count, _ := strings.Cut(spec, ":")
	n, err := strconv.ParseInt(count, 10, 64)
	if err != nil || n < 1 || !slices.Contains(Points(), Point(name)) {
		return fmt.Errorf("crash point must be name:count with one of the names %v and a count from 1, got %q", Points(), spec)
	}
	t := &trap{at: Point(name)}
	t.left.Store(n)
	armed.Store(t)
	return nil
}

// Reach marks a crash point. It kills the process if Arm selected this visit to p.
func Reach(p Point) {
	if t := armed.Load(); t != nil && t.at == p && t.left.Add(-1) == 0 {
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
		select {}
	}
}
