package valkeytest

import (
	"flag"
	"testing"

	"go.uber.org/goleak"
)

// Main runs a package's tests and fails if they leak goroutines. It ignores one goroutine that the Valkey Cluster client leaves
// sleeping for up to a second. These tests mostly wait, so Main runs six in parallel unless the command line sets -parallel.
func Main(m *testing.M) {
	_ = flag.Set("test.parallel", "6")
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/valkey-io/valkey-go.(*call).DelayDo.func1"))
}
