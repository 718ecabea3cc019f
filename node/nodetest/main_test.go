package nodetest_test

import (
	"runtime/debug"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // each test starts whole nodes, and the heap is small between them
	goleak.VerifyTestMain(m)
}
