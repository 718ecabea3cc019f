package nodetest_test

import (
	"runtime/debug"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // each test starts whole nodes, and the heap is small between them
	// A node counts the garbage of the whole process toward its memory limit. Unbounded, that passes 8 GB, and nodes reject jobs.
	debug.SetMemoryLimit(3 << 30)
	goleak.VerifyTestMain(m)
}
