package main

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

// routeSample is the result of one run. It counts calls, or the events of streams.
type routeSample struct {
	rate      float64 // per second
	cpuMicros float64 // of the proxy, for each call or event
	peakRSS   float64
	addedRSS  float64 // growth of the proxy's RSS under the load
	latency   quantiles
	alone     quantiles // latency of a single caller
}

// routeLoad is one run of a workload.
type routeLoad struct {
	routeWorkload
	clients   int // of calls
	duration  time.Duration
	site      string // host:port of the route's own port, if it has one
	path      string
	headers   []string // further lines of each request
	reencoded bool     // the proxy encodes the bodies again

	clock   clock
	started atomic.Int64 // calls and streams; selects the API key
	served  atomic.Int64 // clients that have had a response
	stop    atomic.Bool  // ends the calls

	mu       sync.Mutex
	received int // calls or events
	latency  *hdrhistogram.Histogram
}

// routeStall is how long a run may go without a response or an event.
const routeStall = 30 * time.Second

func (l *routeLoad) warmUp() time.Duration { return l.duration / 5 }

// outputTokens returns the tokens of one response. A stream has an event for each, and enough of them to outlast the measurement.
func (l *routeLoad) outputTokens() int {
	if l.Streams == 0 {
		return 150
	}
	return 2 + int((2*l.warmUp()+l.duration).Seconds()*float64(l.Events))
}

// run loads the proxy and measures it in the steady state. It checks every response to its end.
func (l *routeLoad) run(ctx context.Context, proxy *dispatcher) (s routeSample, err error) {
	if l.clock, err = newClock(); err != nil {
		return s, err
	}
	l.latency = hdrhistogram.New(1, int64(time.Hour), 3)
	idle, err := proxy.Usage()
	if err != nil {
		return s, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go l.watch(ctx, cancel)

	group, groupCtx := errgroup.WithContext(ctx)
	clients, client := l.clients, l.call
	if l.Streams > 0 {
		clients, client = l.Streams, l.stream
	}
	body := chatBody(l.BodyKB*1000, l.Streams > 0)
	for range clients {
		group.Go(func() error {
			c := l.newCaller(proxy.Addr, body)
			defer c.close()
			return client(groupCtx, c)
		})
	}
	group.Go(func() error {
		defer l.stop.Store(true)
		// The warm-up starts when every client has had a response and, for calls, every key has been used.
		err := proxy.Process().Await(groupCtx, time.Hour, func(context.Context) bool {
			return int(l.served.Load()) == clients && (l.Streams > 0 || l.count() >= l.Keys)
		})
		if err == nil {
			s, err = l.sample(groupCtx, proxy, idle)
		}
		return err
	})
	if err = group.Wait(); ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return s, err
}

func (l *routeLoad) newCaller(addr, body string) *routeCaller {
	if l.Web {
		return newPageCaller(cmp.Or(l.site, addr), l.BodyKB*1000)
	}
	c := &routeCaller{addr: addr, request: newChatRequest(addr, l.path, body, l.headers...), reencoded: l.reencoded}
	c.want = chatCompletion(l.BodyKB*1000, l.outputTokens())
	if l.reencoded {
		c.want = []byte(completionText())
	}
	return c
}

// oneCaller returns the latency of a single caller, for a fifth of the duration. It follows run, which has warmed the proxy up.
func (l *routeLoad) oneCaller(ctx context.Context, proxy *dispatcher) (quantiles, error) {
	ctx, cancel := context.WithTimeout(ctx, l.duration+routeStall)
	defer cancel()
	c := l.newCaller(proxy.Addr, chatBody(l.BodyKB*1000, false))
	defer c.close()
	l.latency.Reset()
	for start := time.Now(); time.Since(start) < l.duration/5; {
		sent := l.clock.now()
		if err := c.call(ctx); err != nil {
			return quantiles{}, fmt.Errorf("one caller: %w", err)
		}
		l.saw(sent)
	}
	return quantilesOf(l.latency), nil
}

// watch cancels a run that has stalled.
func (l *routeLoad) watch(ctx context.Context, cancel context.CancelCauseFunc) {
	for before := 0; ctxtime.Sleep(ctx, routeStall); before = l.count() {
		if l.count() == before {
			cancel(fmt.Errorf("nothing arrived for %s, after %d responses or events", routeStall, before))
		}
	}
}

// sample waits for the warm-up, and then measures for the run's duration.
func (l *routeLoad) sample(ctx context.Context, proxy *dispatcher, idle harness.Usage) (routeSample, error) {
	if !ctxtime.Sleep(ctx, l.warmUp()) {
		return routeSample{}, ctx.Err()
	}
	before, err := proxy.Usage()
	if err != nil {
		return routeSample{}, err
	}
	l.mu.Lock()
	l.latency.Reset()
	start := time.Now()
	l.mu.Unlock()
	if !ctxtime.Sleep(ctx, l.duration) {
		return routeSample{}, ctx.Err()
	}
	l.mu.Lock()
	n, elapsed, latency := l.latency.TotalCount(), time.Since(start), quantilesOf(l.latency)
	l.mu.Unlock()
	after, err := proxy.Usage()
	return routeSample{
		rate: perSecond(int(n), elapsed), cpuMicros: quotient(float64((after.CPU - before.CPU).Microseconds()), float64(n)),
		peakRSS: float64(after.PeakRSS), addedRSS: float64(after.RSS - idle.RSS), latency: latency,
	}, err
}

// saw counts a response or an event, with the time at which its request or the event was sent.
func (l *routeLoad) saw(sent int64) {
	latency := l.clock.now() - sent
	l.mu.Lock()
	defer l.mu.Unlock()
	l.received++
	record(l.latency, latency)
}

func (l *routeLoad) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.received
}

func (l *routeLoad) nextKey() int { return int(l.started.Add(1)) % l.Keys }

// call makes one call after the other until the run stops.
func (l *routeLoad) call(ctx context.Context, c *routeCaller) error {
	for first := true; !l.stop.Load(); first = false {
		c.request.setKey(l.nextKey())
		sent := l.clock.now()
		if err := c.call(ctx); err != nil {
			return err
		}
		l.saw(sent)
		if first {
			l.served.Add(1)
		}
	}
	return nil
}

// stream reads one stream to its end.
func (l *routeLoad) stream(ctx context.Context, c *routeCaller) error {
	c.request.setKey(l.nextKey())
	body, err := c.openStream(ctx, c.request.bytes)
	if err != nil {
		return err
	}
	l.served.Add(1)
	return readChatEvents(body, l.outputTokens(), lastEvents(l.BodyKB*1000, l.outputTokens()), l.saw)
}
