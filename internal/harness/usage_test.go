package harness

import (
	"testing"
	"time"
)

func TestParseUsage(t *testing.T) {
	cpu, err := parseCPU([]byte("12 (a b) (c)) S 1 1 1 0 -1 4194304 1 0 0 0 150 50 0 0 20 0 1 0 1 1 1"))
	if err != nil || cpu != 2*time.Second {
		t.Errorf("%s, %v", cpu, err)
	}
	for _, bad := range []string{"", "12 (x) S 1", "12 (x) S 1 1 1 0 -1 4194304 1 0 0 0 x 50 0", "12 (x) S 1 1 1 0 -1 4194304 1 0 0 0 1 y 0"} {
		if _, err := parseCPU([]byte(bad)); err == nil {
			t.Errorf("no error for %q", bad)
		}
	}
	status := []byte("Name:\tx\nVmHWM:\t  2048 kB\nVmRSS:\t 1024 kB\nVmBad:\t x kB\n")
	if n, err := parseKB(status, "VmHWM"); err != nil || n != 2<<20 {
		t.Errorf("%d, %v", n, err)
	}
	for _, name := range []string{"VmNone", "VmBad"} {
		if _, err := parseKB(status, name); err == nil {
			t.Errorf("no error for %s", name)
		}
	}
}
