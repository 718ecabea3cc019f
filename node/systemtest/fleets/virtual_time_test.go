//go:build linux && (fleets || lint)

package fleets

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	_ "unsafe" // for go:linkname

	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeydial"
	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
)

//go:linkname waitReasons runtime.waitReasonStrings
var waitReasons [32]string

//go:linkname idleReasons runtime.isIdleInSynctest
var idleReasons [32]bool

// letTimePassAtMutexes makes synctest count a wait for a mutex as idle. Otherwise time stops for good when the holder of a contended
// mutex waits for a stalled disk or for the network.
func letTimePassAtMutexes(t *testing.T) {
	for _, reason := range []string{"sync.Mutex.Lock", "sync.RWMutex.RLock", "sync.RWMutex.Lock"} {
		i := slices.Index(waitReasons[:], reason)
		if i < 0 {
			t.Fatalf("this version of Go's runtime has no wait reason %q", reason)
		}
		idleReasons[i] = true
	}
}

// startValkey starts a server that keeps virtual time and ends with this process. It needs testdata/clock.c as a shared library,
// named like this binary plus ".so".
func startValkey(t *testing.T, dir string) *valkey {
	library := must(os.Executable()) + ".so"
	if _, err := os.Stat(library); err != nil {
		t.Fatalf("make bench-fleets builds the clock of Valkey: %v", err)
	}
	const clockBytes = 8
	clock := must(os.Create(filepath.Join(dir, "clock")))
	defer clock.Close()
	must(0, clock.Truncate(clockBytes))
	v := &valkey{
		socket: filepath.Join(dir, "valkey"),
		clock:  must(syscall.Mmap(int(clock.Fd()), 0, clockBytes, syscall.PROT_WRITE, syscall.MAP_SHARED)),
	}
	server := exec.Command(valkeytest.Binary(t), "--port", "0", "--unixsocket", v.socket, "--save", "", "--dir", dir,
		"--jemalloc-bg-thread", "no") // that thread would spin on this clock
	server.Env = []string{"LD_PRELOAD=" + library}
	server.ExtraFiles = []*os.File{clock}
	server.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must(0, server.Start())
	valkeytest.Until(t, func() error {
		c, err := net.Dial("unix", v.socket)
		if err != nil {
			return err
		}
		return c.Close()
	})
	valkeydial.Simulated = v.dial
	return v
}
