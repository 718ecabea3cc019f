package demo

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

const nodeArgument = "fleet-node"

// TestMain lets the test binary serve as a node's process.
func TestMain(m *testing.M) {
	if os.Args[len(os.Args)-1] != nodeArgument {
		os.Exit(m.Run())
	}
	if err := FleetNode(context.Background(), os.Stdin); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func TestFleetSurvivesAFailedBackendAKilledNodeAndALostRegion(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	f := &fleet{regions: newRegions(), traffic: newTraffic(), screen: newScreen(io.Discard)}
	ctx, f.cancel = context.WithCancelCause(ctx)
	defer f.close()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%v\n%s", err, strings.Join(f.view().frame(), "\n"))
		}
	}
	must(f.start(ctx, t.TempDir(), []string{os.Args[0], nodeArgument}))

	must(f.press(ctx, 'o'))
	for ord := f.regions[2]; ord.servedIn["iad"].Load() < 3; ctxtime.Sleep(ctx, 20*time.Millisecond) {
		must(context.Cause(ctx))
	}
	if calls := f.traffic.calls.snapshot(); len(calls.failures) > 0 || len(calls.repeats) > 0 {
		t.Errorf("with a failed backend, the calls are %+v", calls)
	}

	console := f.view().console
	must(f.press(ctx, '1'))
	if v := f.view(); v.console != console || !strings.Contains(v.regions[0], "ams-1 KILLED") {
		t.Errorf("after the kill, the screen shows\n%s", strings.Join(v.frame(), "\n"))
	}
	resp, err := http.Get(console)
	must(err)
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Errorf("after the kill, the console responds with %s", resp.Status)
	}
	must(f.press(ctx, '7'))
	for ; !strings.Contains(f.view().fault, "Region ams is lost"); ctxtime.Sleep(ctx, 20*time.Millisecond) {
		must(context.Cause(ctx))
	}
	must(f.press(ctx, '7'))
	f.traffic.stopped.Store(true)
	must(f.startNodes(ctx))
	for ; f.traffic.jobs.snapshot().open() > 0; ctxtime.Sleep(ctx, 20*time.Millisecond) {
		must(context.Cause(ctx))
	}
	if f.traffic.jobs.snapshot().done == 0 {
		t.Error("no job was done")
	}
}

func TestFleetReportsANodeThatDoesNotStart(t *testing.T) {
	err := Fleet(t.Context(), t.TempDir(), []string{"sh", "-c", "echo no memory >&2; exit 1"}, nil, io.Discard)
	if err == nil || !strings.Contains(err.Error(), "has exited: no memory") {
		t.Errorf("ended with %v", err)
	}
}

func TestFleetReportNamesEveryLoss(t *testing.T) {
	calls := newLedger()
	twice := calls.begin()
	calls.ran(twice)
	calls.ran(twice)
	calls.ran("a health probe")
	calls.end(twice, nil)
	calls.end(twice, nil)
	if report := (fleetView{kinds: []kind{{"calls", calls.snapshot()}}}).report(true); !strings.Contains(report, "nothing was lost") {
		t.Errorf("without a loss, the report is%s", report)
	}

	calls.end(calls.begin(), errStreamCut)
	calls.retried(calls.begin(), errNoResponse)
	v := fleetView{kinds: []kind{{"calls", calls.snapshot()}}, gaps: 2}
	report := strings.Join(strings.Fields(v.report(true)), " ")
	for _, want := range []string{
		"sent done failed lost retried ran twice calls 3 1 1 1 1 1", "1 of the calls failed, because the stream was cut.", "sessions: 2.",
		"1 of the calls needed a retry, because no node responded.", "1 of the calls ran twice, because a node sent them again.",
	} {
		if !strings.Contains(report, want) || strings.Contains(report, "nothing was lost") {
			t.Errorf("want %q and a loss in: %s", want, report)
		}
	}
	if report := v.report(false); strings.Contains(report, "lost") {
		t.Errorf("an interrupted demo calls its open work lost:%s", report)
	}
}
