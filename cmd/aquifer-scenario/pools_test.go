package main

import (
	"encoding/csv"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// playInVirtualTime runs a pool scenario on a simulated network and disk, with the default flags and a duration of a minute.
func playInVirtualTime(t *testing.T, scenario, mode string, jobs int) (s poolSummary) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := poolsCmd{Scenario: scenario, Mode: mode, Workers: 10, Jobs: jobs, Duration: time.Minute, RPS: 50, Pool: "p", Heartbeat: 2 * time.Second}
		hosts := nodetest.NewNetwork()
		env := poolEnv{
			dir: "/db", deps: node.Deps{Dial: hosts.Machine("node").Process().Dial, FS: nodetest.NewDisk().FS()},
			listen: func(worker string) (net.Listener, error) {
				return hosts.Machine(worker).Process().Listen(t.Context(), "tcp", ":80")
			},
		}
		var err error
		if s, err = c.play(t.Context(), env, newPoolReport(io.Discard, io.Discard)); err != nil {
			t.Fatal(err)
		}
	})
	t.Logf("%s, %s: %+v", scenario, mode, s)
	return s
}

func TestPoolCompletesTheJobsThatRoundRobinFails(t *testing.T) {
	if s := playInVirtualTime(t, "harsh", "aquifer", 500); s.completed != 500 {
		t.Errorf("through the pool: %+v", s)
	}
	if s := playInVirtualTime(t, "harsh", "regular", 500); s.failed < 100 || s.remaining != 0 {
		t.Errorf("by round robin: %+v", s)
	}
}

func TestPoolScenariosProduceTheirResponses(t *testing.T) {
	for scenario, want500 := range map[string]bool{
		"steady": false, "weighted": false, "backpressure": false, "flapping": true, "recovering": true, "mixed": true,
	} {
		if s := playInVirtualTime(t, scenario, "aquifer", 300); s.completed != 300 || s.drainedAt == 0 || (s.responses.failed > 0) != want500 {
			t.Errorf("%s: %+v", scenario, s)
		}
	}
}

func TestPoolFlagsNeedNoSubcommand(t *testing.T) {
	path := filepath.Join(t.TempDir(), "run.csv")
	var out strings.Builder
	args := []string{"--scenario", "steady", "--workers", "2", "--jobs", "4", "--enqueue-rps", "100", "--csv", path}
	if code := program().Execute(t.Context(), args, commandline.Streams{Out: &out, Err: &out}); code != 0 ||
		!strings.Contains(out.String(), "completed=4 failed=0 remaining=0") {
		t.Fatalf("exit code %d:\n%s", code, &out)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	rows, err := csv.NewReader(strings.NewReader(string(text))).ReadAll()
	if err != nil || len(rows) < 3 || strings.Join(rows[0], ",") != poolColumns || rows[2][3] != "w02" {
		t.Errorf("%v:\n%s", err, text)
	}
	if code := program().Execute(t.Context(), []string{"--workers", "0"}, commandline.Streams{Out: &out, Err: &out}); code != commandline.Usage {
		t.Errorf("without workers: exit code %d", code)
	}
}
