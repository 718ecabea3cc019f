package demo

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
)

// quickDemo returns a demo that is fast enough for tests.
func quickDemo() demo {
	return demo{rps: 100, limit: time.Minute, tenants: []tenantCounts{{name: "alice", burst: 12}, {name: "bob", burst: 3}}}
}

func TestDemoCompletes(t *testing.T) {
	defer goleak.VerifyNone(t)
	var out strings.Builder
	if err := quickDemo().run(t.Context(), t.TempDir(), &out); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"accepted 15/15  released 15/15 (alice 12/12, bob 3/3)  delivered 15/15\n",
		"15 jobs were accepted in ", "Try next:\n  aquifer proxy ",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in:\n%s", want, out.String())
		}
	}
}

func TestDemoStopsWhenCanceled(t *testing.T) {
	defer goleak.VerifyNone(t)
	ctx, cancel := context.WithCancel(t.Context())
	d := quickDemo()
	d.rps = 1
	out := writes(func() { cancel() }) // cancels at the first frame
	if err := d.run(ctx, t.TempDir(), out); !errors.Is(err, context.Canceled) {
		t.Errorf("ended with %v", err)
	}
}

// writes is a writer that calls a function on each write.
type writes func()

func (w writes) Write(b []byte) (int, error) { w(); return len(b), nil }

func TestDemoTimesOut(t *testing.T) {
	defer goleak.VerifyNone(t)
	d := quickDemo()
	d.rps, d.limit = 1, time.Millisecond
	if err := d.run(t.Context(), t.TempDir(), writes(func() {})); !errors.Is(err, errTimeout) {
		t.Errorf("ended with %v", err)
	}
}
