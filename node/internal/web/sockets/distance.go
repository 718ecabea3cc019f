package sockets

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/wire/fleetwire"
)

const (
	// distantTime is the round trip above which a site's visitors may notice the store.
	distantTime = 20 * time.Millisecond
	// A measurement is the fastest of pingCount pings, pingPause apart, so that a busy node does not take its Valkey
	// for distant.
	pingCount = 5
	pingPause = 200 * time.Millisecond
	// measureInterval is long because a metered service charges for each ping. pollInterval applies until there is a
	// result.
	measureInterval = 5 * time.Minute
	pollInterval    = 2 * time.Second
)

// Distance warns of a distant Valkey, for which each message of a site's sockets would wait.
type Distance struct {
	// Ping makes one round trip to Valkey.
	Ping func(context.Context) error
	// HasSite reports whether a route has replay.
	HasSite func() bool
	// Region is that of the node. It may be empty.
	Region string
	Logger *slog.Logger

	roundTrip atomic.Int64 // a time.Duration; 0 until it is measured
}

// Run measures the round trip while the node has a site, until ctx ends.
func (d *Distance) Run(ctx context.Context) {
	for wait := time.Duration(0); ctxtime.Sleep(ctx, wait); {
		wait = pollInterval
		if !d.HasSite() {
			continue
		}
		measured, err := d.measure(ctx)
		if err != nil { // the link logs it
			continue
		}
		wait = measureInterval
		if before := d.roundTrip.Swap(int64(measured)); measured > distantTime && before <= int64(distantTime) {
			d.Logger.Warn("valkey is too distant for a site's websocket transcripts", "advice", d.advice(measured))
		}
	}
}

func (d *Distance) measure(ctx context.Context) (time.Duration, error) {
	fastest := time.Hour
	for i := 0; i < pingCount && fastest > distantTime; i++ {
		start := time.Now()
		if err := d.Ping(ctx); err != nil {
			return 0, err
		}
		fastest = min(fastest, time.Since(start))
		ctxtime.Sleep(ctx, pingPause)
	}
	return fastest, nil
}

// Diagnose adds a notice if Valkey is distant.
func (d *Distance) Diagnose(f *fleetwire.Findings) {
	if measured := time.Duration(d.roundTrip.Load()); measured > distantTime && d.HasSite() {
		f.Noticef("%s", d.advice(measured))
	}
}

// advice rounds the time, so that the nodes of a region give one notice.
func (d *Distance) advice(roundTrip time.Duration) string {
	from := ""
	if d.Region != "" {
		from = " from region " + d.Region
	}
	return fmt.Sprintf("Valkey is about %v away%s. Each message of a site's socket with replay waits that long "+
		"in each direction, and three times as long after the socket has reconnected. "+
		"With AQUIFER_WS_STORE=pebble, it waits only for the node's disk, "+
		"but recorded messages are unavailable while their node is down, and are lost with that disk.",
		roundTrip.Round(10*time.Millisecond), from)
}
