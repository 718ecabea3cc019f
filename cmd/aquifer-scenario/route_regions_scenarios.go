package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

const (
	// faultAt is when a scenario's fault begins.
	faultAt = 3 * time.Second
	// warmUp is the time for a backlog to build up, which the throughput leaves out.
	warmUp = 5 * time.Second

	minFleetUse     = 0.85 // of the summed capacity
	maxIdleSlowdown = 2.0
	maxTraded       = 0.05 // of the calls, while all regions are overloaded
)

func routeScenarios() []routeScenario {
	light := map[endpoint]float64{ord: 2, iad: 0.5, ams: 0.5}
	failBackend := func(ctx context.Context, r *routeRun) error {
		ctxtime.Sleep(ctx, faultAt)
		r.backends[ord].fail(ctx)
		return nil
	}
	cutOffNearest := func(ctx context.Context, r *routeRun) error {
		r.backends[ord].fail(ctx)
		ctxtime.Sleep(ctx, faultAt)
		return r.fleet.cutOff(iad)
	}
	return []routeScenario{{
		name: "fail", title: "The backend of ord fails", rates: light, length: 15 * time.Second, grace: 6 * time.Second,
		faults: failBackend, judge: judgeFailover(iad),
	}, {
		name: "cut", title: "The backend of ord is down, and iad is cut off", rates: light, length: 15 * time.Second, grace: 6 * time.Second,
		faults: cutOffNearest, judge: judgeCut,
	}, {
		name: "older", title: "The backend of ord fails; iad and one node of ams run the earlier release", rates: light,
		length: 10 * time.Second, grace: 10 * time.Second, faults: failBackend, judge: judgeFailover(iad),
		older: []string{"iad-1", "iad-2", "ams-2"},
	}, {
		name: "hot", title: "ord gets three times its capacity", rates: map[endpoint]float64{ord: 3 * regionCapacity, iad: 0.5, ams: 0.5},
		length: warmUp + 4*callTime, judge: judgeHot,
	}, {
		name: "overload", title: "Each region gets 1.5 times its capacity", length: warmUp + 4*callTime, judge: judgeOverload,
		rates: map[endpoint]float64{ord: 1.5 * regionCapacity, iad: 1.5 * regionCapacity, ams: 1.5 * regionCapacity},
	}}
}

// judgeFailover requires that no call fails, and that those of ord go to the given region.
func judgeFailover(nearest endpoint) func(io.Writer, *routeRun, *routeRun) error {
	return func(w io.Writer, with, _ *routeRun) error {
		crossed := with.selectCalls(func(c sdkCall) bool { return c.ServedBy != "" })
		near := with.selectCalls(func(c sdkCall) bool { return c.ServedBy == nearest })
		fmt.Fprintf(w, "%d of %d calls that crossed went to %s.\n\n", len(near), len(crossed), nearest)
		if len(near) == 0 || float64(len(near)) < minNearest*float64(len(crossed)) {
			return fmt.Errorf("only %d of %d calls went to %s", len(near), len(crossed), nearest)
		}
		return checkSucceeded(with.calls)
	}
}

// judgeCut leaves out the calls that were in iad or on their way there. They may have been executed, so they fail.
func judgeCut(w io.Writer, with, _ *routeRun) error {
	later := with.selectCalls(func(c sdkCall) bool { return c.entered == ord && c.Start >= (faultAt+noticeWithin).Seconds() })
	slowest := firstToken(later, 1)
	fmt.Fprintf(w, "From %v after the cut, the slowest first token in ord took %d ms.\n\n", noticeWithin, slowest.Milliseconds())
	if usual := firstToken(later, 0); slowest-usual >= undelayed/2 {
		return fmt.Errorf("a first token took %v, and the fastest %v", slowest, usual)
	}
	return checkSucceeded(later)
}

func judgeHot(w io.Writer, with, alone *routeRun) (err error) {
	idle := func(c sdkCall) bool { return c.entered != ord }
	before, after := meanFirstToken(alone.selectCalls(idle)), meanFirstToken(with.selectCalls(idle))
	fmt.Fprintf(w, "The fleet delivered %.2f of its capacity, and %.2f without the entry. In iad and ams, the first token "+
		"took %d ms on average, and %d ms without it.\n\n", with.use(), alone.use(), after.Milliseconds(), before.Milliseconds())
	if with.use() < minFleetUse {
		err = fmt.Errorf("the fleet delivered %.2f of its capacity", with.use())
	}
	if after.Seconds() > maxIdleSlowdown*before.Seconds() {
		err = errors.Join(err, fmt.Errorf("the idle regions' users waited %v, and %v before", after, before))
	}
	return errors.Join(err, checkSucceeded(with.selectCalls(func(c sdkCall) bool { return c.Finished })))
}

func judgeOverload(w io.Writer, with, alone *routeRun) error {
	started := with.selectCalls(func(c sdkCall) bool { return c.FirstToken > 0 })
	crossed := with.selectCalls(func(c sdkCall) bool { return c.ServedBy != "" })
	fmt.Fprintf(w, "%d of %d calls that started have crossed. The fleet delivered %.2f of its capacity, and %.2f without the entry.\n\n",
		len(crossed), len(started), with.use(), alone.use())
	if float64(len(crossed)) >= maxTraded*float64(len(started)) {
		return fmt.Errorf("%d of %d calls crossed", len(crossed), len(started))
	}
	return checkSucceeded(with.selectCalls(func(c sdkCall) bool { return c.Finished }))
}
