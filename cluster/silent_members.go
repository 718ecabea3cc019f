package cluster

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptrace"
	"slices"
	"syscall"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/liveness"
)

func (m Member) peer() liveness.Peer { return liveness.Peer{ID: m.ID, Address: m.Address} }

// watchSilence keeps the members that respond to nothing pruned, until ctx ends.
func (f *Forwarder) watchSilence(ctx context.Context) {
	f.liveness.Run(ctx, liveness.Config{Peers: f.watchedPeers, Probe: f.reacts, Silent: func(p liveness.Peer) {
		if m, _ := f.Owners.candidates.get().member(p.ID); m.peer() == p { // it may have returned at another address
			f.prune(ctx, m, "", liveness.ErrSilent)
		}
	}})
}

func (f *Forwarder) watchedPeers() []liveness.Peer {
	set := f.Owners.candidates.get()
	peers := make([]liveness.Peer, len(set.peerIDs))
	for i, id := range set.peerIDs {
		m, _ := set.member(id)
		peers[i] = m.peer()
	}
	return peers
}

// reacts probes a member. It returns false after a timeout, or if the network has no route to the member.
func (f *Forwarder) reacts(ctx context.Context, p liveness.Peer) bool {
	// A dial may be waiting for a free socket, which only its error shows. That must be known before the member counts as silent.
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	dialing := time.AfterFunc(probeInterval, func() { cancel(context.DeadlineExceeded) })
	defer dialing.Stop()
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { dialing.Stop() }})
	resp, err := f.request(ctx, Member{ID: p.ID, Address: p.Address}, http.MethodGet, "/ready", Call{})
	if err == nil {
		resp.discard()
		return true
	}
	netErr, isNet := errors.AsType[net.Error](err)
	timedOut := ctx.Err() != nil || errors.Is(err, errTimeout) || errors.Is(err, context.DeadlineExceeded) || isNet && netErr.Timeout()
	return errors.Is(err, errNoSocket) || !timedOut && !noRoute(err)
}

// heardFrom records a request from a member. A silent member stays pruned, because the link may work in one direction only.
func (f *Forwarder) heardFrom(id string) {
	if m, _ := f.Owners.candidates.get().member(id); !f.liveness.Silent(m.peer()) {
		f.Owners.Heard(id)
	}
}

// noRoute reports whether err means that packets do not reach a host, for example because it is powered off. New connections then
// fail at once, but open ones only after many minutes. Linux returns EINVAL for a blackhole route, and EACCES for a prohibited one.
func noRoute(err error) bool {
	errno, _ := errors.AsType[syscall.Errno](err)
	return slices.Contains([]syscall.Errno{
		syscall.EHOSTUNREACH, syscall.EHOSTDOWN, syscall.ENETUNREACH, syscall.ENETDOWN, syscall.EINVAL, syscall.EACCES,
	}, errno)
}
