package lifecycle

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

// A site is a route that serves web requests. Browsers and proxies do not retry a 503, so a draining node keeps its sites open for as
// long as it has to stay anyway.

const (
	// briefRequestTime is how long a web request may take before its site stays open for it.
	briefRequestTime = time.Second
	// lastRequestTime is how long a request may take to arrive on a connection that was opened or used just before the ports closed.
	lastRequestTime = 250 * time.Millisecond
	// A stopping node waits for a page that has vanished from its answer: for memberAnswerHold while a peer serves the site, and for
	// loneAnswerHold otherwise.
	memberAnswerHold, loneAnswerHold = time.Minute, 5 * time.Second
)

// serveSitesAlone serves web requests until the node's older work has ended, or work does. It then closes the sites, ends the long
// polls, and waits for the other newer requests until deadline. It returns early if a peer can take the requests.
func (d *callDrain) serveSitesAlone(work context.Context, deadline time.Time) {
	defer d.service.StopWeb()
	alone, cancel := context.WithCancel(work)
	defer cancel()
	go func() {
		defer cancel()
		pollUntil(alone, d.peerServes)
	}()
	d.awaitOlderWork(alone)
	if work.Err() == nil && d.peerServes() {
		d.recheckPeers()
		return
	}
	last, cancelLast := context.WithDeadline(d.node.Superseded, deadline)
	defer cancelLast()
	d.closeSites(last)
	d.service.EndLongPolls()
	pollUntil(last, func() bool { return d.requests.Active() <= d.requests.Early() })
}

// awaitOlderWork waits for all that would keep the node running behind closed ports. In the first half of the time, that includes
// downloads that begin meanwhile.
func (d *callDrain) awaitOlderWork(ctx context.Context) {
	d.node.awaitIdle(ctx)
	pollUntil(ctx, func() bool { return d.socketsMayClose() && !d.awaitsClients() })
	for brief := 0; brief < 2; { // a slow request may start during one brief round
		start := time.Now()
		pollUntil(ctx, d.service.WatchWeb())
		switch {
		case time.Since(d.began) >= d.limit/2:
			return
		case time.Since(start) < briefRequestTime:
			brief++
		default:
			brief = 0
		}
	}
}

// forwardSites keeps the sites open while peers serve their requests. Even an idle node waits for balancerTime, because a balancer
// may send a request at any moment until then.
func (d *callDrain) forwardSites(ctx context.Context) {
	pollUntil(ctx, func() bool {
		noticed := time.Since(d.began) >= min(balancerTime, d.limit/2) || !d.peerServes()
		return noticed && d.socketsMayClose()
	})
	d.service.CloseSockets()
	pollUntil(ctx, func() bool { return d.hasForwardedEnough() || !d.peerServes() })
	d.closeSites(ctx)
}

// socketsMayClose reports whether the WebSockets and standing streams from before the shutdown have ended or had their grace.
func (d *callDrain) socketsMayClose() bool {
	return d.requests.Early() == 0 || time.Since(d.began) >= min(d.node.SocketGrace, d.limit/2)
}

// closeSites stops accepting web requests. It closes idle connections last, because that loses a request that is just being sent.
// Busy clients have left by then: every response since the start of the shutdown has had "Connection: close".
func (d *callDrain) closeSites(ctx context.Context) {
	d.node.Ports.Close()
	d.service.CloseSockets()
	ctxtime.Sleep(ctx, lastRequestTime)
	d.node.Server.SetKeepAlivesEnabled(false)
	d.requests.Close()
	d.sitesOpen = false
	d.shortenAnswerHolds()
}

func (d *callDrain) shortenAnswerHolds() {
	var hold time.Duration // no page can return
	switch {
	case d.peerServes():
		hold = memberAnswerHold
	case d.sitesOpen:
		hold = loneAnswerHold
	}
	d.service.Answers().SetHoldTime(hold)
}

// awaitsClients reports whether a client that has gone may still return for its response.
func (d *callDrain) awaitsClients() bool {
	d.shortenAnswerHolds() // the peers may have changed
	return d.service.HasOrphans() || d.service.Answers().AwaitsClients()
}
