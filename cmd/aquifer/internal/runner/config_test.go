package runner

import "testing"

func TestEachInvalidFlagIsReportedOnce(t *testing.T) {
	got := Options{RPS: "x", MaxWait: "y"}.nameFlags("invalid:\n" +
		"  routes.a.rps is bad\n  routes.a.max_wait is bad\n  routes.b.rps is bad\n  routes.b.max_wait is bad")
	if want := "invalid:\n  --rps is bad\n  --max-wait is bad"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
