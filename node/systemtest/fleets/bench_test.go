//go:build linux && (fleets || lint)

package fleets

import (
	"bytes"
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

var (
	seedsFlag   = flag.String("seeds", "", "a seed, or a range of seeds; 1-100, or 1 with -faults or -single")
	fleetFlag   = flag.String("fleet", "", `replaces the seed's fleet, as in "gossip 3,2 auto"`)
	faultsFlag  = flag.String("faults", "", `replaces the seed's faults, as in "kill ord-1 30 10; slow ord-2 35 20", or "none"`)
	singleFlag  = flag.String("single", "", `plays single faults of a node with each membership: "all", or kinds such as "freeze,full"`)
	verboseFlag = flag.Bool("verbose", false, "prints all findings, also excused ones, and what clients felt in each run")
	historyFlag = flag.Bool("history", false, "prints every event and the nodes' logs")
	workerFlag  = flag.String("worker", "", "plays one run in this process, and leaves its report in this directory")
)

const reportFile = "report.json"

// TestBench is make bench-fleets. It plays each run in a process of its own, so that a run that hangs or crashes spoils no other.
func TestBench(t *testing.T) {
	plans, err := plansFromFlags()
	if err != nil {
		t.Fatal(err)
	}
	if *workerFlag != "" {
		playAndExit(t, plans[0], *workerFlag)
	}
	s := newSummary(os.Stdout, *verboseFlag)
	var workers errgroup.Group
	workers.SetLimit(runtime.GOMAXPROCS(0))
	for _, p := range plans {
		workers.Go(func() error {
			r, err := runWorker(p.spec, t.TempDir())
			if err != nil {
				r.Findings = []finding{{Subject: aboutJobs, Kind: "unfinished-run", Evidence: err.Error()}}
			}
			s.add(p.spec, r)
			return nil
		})
	}
	workers.Wait()
	s.printTotals()
	if len(s.brokenRuns) > 0 {
		t.Fail()
	}
}

func plansFromFlags() (plans []plan, err error) {
	seeds := cmp.Or(*seedsFlag, "1-100")
	if *faultsFlag != "" || *singleFlag != "" {
		seeds = cmp.Or(*seedsFlag, "1")
	}
	from, to, _ := strings.Cut(seeds, "-")
	first, firstErr := strconv.ParseUint(from, 10, 32)
	last, lastErr := strconv.ParseUint(cmp.Or(to, from), 10, 32)
	if firstErr != nil || lastErr != nil || last < first {
		return nil, fmt.Errorf("the seeds %q are neither a number nor a range such as 1-100", seeds)
	}
	for seed := first; seed <= last; seed++ {
		specs := []spec{{seed, *fleetFlag, *faultsFlag}}
		if *singleFlag != "" {
			if specs, err = singleFaults(seed); err != nil {
				return nil, err
			}
		}
		for _, s := range specs {
			p, err := newPlan(s)
			if err != nil {
				return nil, err
			}
			plans = append(plans, p)
		}
	}
	return plans, nil
}

// singleFaults returns a run for each fault of a node and each membership. The sick node owns the site and a share of the tenants.
func singleFaults(seed uint64) (specs []spec, err error) {
	fleets := []string{"static 3 fixed", "gossip 3 fixed", "gossip+off 3 fixed", "gossip+copies 3 fixed", "valkey 3 fixed"}
	if *fleetFlag != "" {
		fleets = []string{*fleetFlag}
	}
	for _, fleet := range fleets {
		p, err := newPlan(spec{Fleet: fleet})
		if err != nil {
			return nil, err
		}
		for _, kind := range p.nodeFaults() {
			if *singleFlag == "all" || slices.Contains(strings.Split(*singleFlag, ","), string(kind)) {
				specs = append(specs, spec{seed, fleet, fmt.Sprintf("%s %s 15.5 30", kind, p.regions[0]+ownerSuffix)})
			}
		}
	}
	if specs == nil {
		return nil, fmt.Errorf("the single faults must be all, or faults of a node such as freeze,full, got %q", *singleFlag)
	}
	return specs, nil
}

func runWorker(s spec, dir string) (r report, err error) {
	worker := exec.Command(must(os.Executable()), "-test.run=^TestBench$", "-test.timeout=5m", "-worker="+dir,
		fmt.Sprint("-seeds=", s.Seed), "-fleet="+s.Fleet, "-faults="+s.Faults, fmt.Sprint("-history=", *historyFlag))
	worker.Env = append(os.Environ(), "GOMAXPROCS=1", "GOGC=400")
	var stderr bytes.Buffer
	worker.Stdout, worker.Stderr = os.Stdout, &stderr
	if err := worker.Run(); err != nil {
		return r, fmt.Errorf("%w: %.4000s", err, stderr.String())
	}
	err = json.Unmarshal(must(os.ReadFile(filepath.Join(dir, reportFile))), &r)
	return r, err
}

func playAndExit(t *testing.T, p plan, dir string) {
	letTimePassAtMutexes(t)
	w := &world{plan: p, dir: dir}
	if *historyFlag {
		w.trace = os.Stdout
	}
	if p.hasValkey() {
		w.valkey = startValkey(t, dir)
	}
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		w.fleet = f
		must(0, os.WriteFile(filepath.Join(dir, reportFile), must(json.Marshal(w.play(t.Context()))), 0o600))
		pprof.StopCPUProfile() // completes the file of -test.cpuprofile
		os.Exit(0)             //nolint:forbidigo // stopping the nodes would only cost time
	})
}
