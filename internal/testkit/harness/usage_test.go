package harness

import (
	"os"
	"runtime"
	"testing"
)

func TestUsageOfThisProcess(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs /proc")
	}
	u, err := UsageOf(os.Getpid())
	if err != nil || u.RSS < 1<<20 || u.PeakRSS < 1<<20 || u.Files < 3 {
		t.Errorf("got %+v, %v", u, err)
	}
	if _, err := UsageOf(-1); err == nil {
		t.Error("no error for a process that does not exist")
	}
}
