package sites

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"iter"
	"os"
	"runtime"
	"strconv"
	"strings"
	"testing"
)

type benchOptions struct {
	first, last        uint64 // seeds
	contender          contender
	only               string
	disguised, verbose bool
}

func parseBenchOptions(args []string) (o benchOptions, err error) {
	flags := flag.NewFlagSet("bench-sites", flag.ContinueOnError)
	seeds := flags.String("seeds", "1-100", "a seed, or a range of seeds")
	name := flags.String("contender", "aquifer", "aquifer, fifo or direct")
	nodes := flags.Int("nodes", 1, "the size of aquifer's cluster")
	flags.StringVar(&o.only, "only", "", "play only the sites whose description has this text")
	flags.BoolVar(&o.disguised, "disguise", false, "crawlers pose as many users")
	flags.BoolVar(&o.verbose, "verbose", false, "print each site and the figures of its groups")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	first, last, _ := strings.Cut(*seeds, "-")
	var firstErr, lastErr error
	o.first, firstErr = strconv.ParseUint(first, 10, 32)
	o.last, lastErr = strconv.ParseUint(cmp.Or(last, first), 10, 32)
	o.contender = map[string]contender{"aquifer": aquifer(*nodes), "fifo": fifo, "direct": direct}[*name]
	switch {
	case firstErr != nil || lastErr != nil || o.last < o.first:
		return o, fmt.Errorf("the seeds %q are neither a number nor a range such as 1-100", *seeds)
	case o.contender == nil:
		return o, fmt.Errorf("the contender %q is not aquifer, fifo or direct", *name)
	case *nodes < 1 || *nodes > 1 && *name != "aquifer":
		return o, errors.New("the number of nodes must be 1, or more for the contender aquifer")
	}
	return o, nil
}

// TestBench is make bench-sites. Its options follow a "--". A harm does not fail it, but a node that logs an error or leaks does.
func TestBench(t *testing.T) {
	if flag.NArg() == 0 {
		t.Skip("run make bench-sites")
	}
	o, err := parseBenchOptions(flag.Args())
	if err != nil {
		t.Fatal(err)
	}
	var sites, harmed int
	var prompts, goodputs []float64
	for seed, c := range o.compareAll(t) {
		o.report(os.Stdout, seed, c)
		sites++
		if len(c.harms()) > 0 {
			harmed++
		}
		if !c.isOverloaded() {
			continue
		}
		goodputs = append(goodputs, c.contender.goodput)
		if share, ok := c.promptShare(); ok {
			prompts = append(prompts, share)
		}
	}
	fmt.Fprintf(os.Stdout, "sites %d harmed %d prompt %.2f goodput %.2f\n", sites, harmed, mean(prompts), mean(goodputs))
}

// compareAll plays a seed on each CPU, and yields the comparisons in the order of their seeds. It omits a seed whose subtest fails.
func (o benchOptions) compareAll(t *testing.T) iter.Seq2[uint64, comparison] {
	seeds := make(chan uint64, o.last-o.first+1)
	results := make(map[uint64]chan comparison)
	for seed := o.first; seed <= o.last; seed++ {
		seeds <- seed
		results[seed] = make(chan comparison, 1)
	}
	close(seeds)
	for range runtime.GOMAXPROCS(0) {
		go func() {
			for seed := range seeds {
				var c comparison
				sc := scenario{seed, drawTraits(seed), o.disguised}
				if strings.Contains(generate(seed, sc.traits).String(), o.only) {
					t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { c = sc.compare(t, o.contender) })
				}
				results[seed] <- c
			}
		}()
	}
	return func(yield func(uint64, comparison) bool) {
		for seed := o.first; seed <= o.last; seed++ {
			if c := <-results[seed]; c.site != nil && !yield(seed, c) {
				return
			}
		}
	}
}

func (o benchOptions) report(w io.Writer, seed uint64, c comparison) {
	if o.verbose {
		fmt.Fprintf(w, "\nseed %d\n%s", seed, c.details())
	}
	if o.verbose && o.disguised {
		fmt.Fprintln(w, "disguise:", drawTactic(seed))
	}
	if harms := c.harms(); len(harms) > 0 {
		fmt.Fprintf(w, "seed %d demand %.1f: %s [%s]\n", seed, c.demand(), strings.Join(harms, ", "), strings.Join(c.traitNames(), ", "))
	}
}

func mean(values []float64) (m float64) {
	for _, v := range values {
		m += v / float64(len(values))
	}
	return m
}
