package census

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"syscall"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/network/liveness"
)

const (
	probeTimeout = 2 * time.Second
	// inboxDelay is how long the members take to notice the copies that a takeover has given them.
	inboxDelay = 1500 * time.Millisecond
	// takeoverWait covers a renewal of the lease, a tick, inboxDelay and probeTimeout.
	takeoverWait = 6 * time.Second
)

// Find returns the entry of another node. It prefers one of this region, and assumes that region if there is none.
func (t *Table) Find(id string) (found Entry, ok bool) {
	found = Entry{ID: id, Region: t.Region}
	for _, e := range t.others() {
		if e.ID == id && (!ok || e.Region == t.Region) {
			found, ok = e, true
		}
	}
	return found, ok
}

// Record adds evidence about a node. The peers get it with the next Flush, or within fullInterval.
func (t *Table) Record(evidence Evidence, region, id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.entries[nodeName{region, id}]
	e.ID, e.Region = id, region
	t.entries[nodeName{region, id}] = e.with(evidence, time.Now())
}

// RecordCleared sets Entry.ClearedBefore of a known member, unless it had jobs without a copy. An older snapshot may have those.
func (t *Table) RecordCleared(id string, before int64) {
	if e := t.member(id); e.ID != "" && e.Uncopied == 0 && !e.Unreplicated {
		e.ClearedBefore = before
		t.add(e)
	}
}

// Probe reports whether a node responds at an address, and whether its port refuses connections. A member needs no address.
func (t *Table) Probe(ctx context.Context, id, address string) (responds, refused bool) {
	ctx, cancel := context.WithTimeout(liveness.WithKind(ctx, liveness.Probe), probeTimeout)
	defer cancel()
	var body []byte
	var err error
	switch {
	case t.Cluster == nil:
		return false, false
	case address == "":
		body, err = t.Members.Post(ctx, id, ListPath, nil)
	default:
		body, err = t.Cluster.PostTo(ctx, cluster.Member{ID: id, Address: address}, ListPath, nil)
	}
	if err != nil { // a server that responds with 404 may be the node, restarted outside the cluster
		return errors.Is(err, errors.ErrUnsupported), errors.Is(err, syscall.ECONNREFUSED)
	}
	var l list
	return json.Unmarshal(body, &l) == nil && l.Node == id, false
}

// Refuses reports whether a member's port refuses connections. That does not count for one that may still finish work during its stop.
func (t *Table) Refuses(ctx context.Context, id string) bool {
	e := t.member(id)
	if e.Leaving && !e.Stopped && e.Fresh(time.Now()) {
		return false
	}
	if t.among(t.Members.PeerIDs(), e) {
		e.Address = "" // the member list has the current one
	}
	_, refused := t.Probe(ctx, id, e.Address)
	return refused
}

// gatherEvidence finds the members whose takeover has finished, and those whose port refuses connections after their jobs have moved.
func (t *Table) gatherEvidence(ctx context.Context) {
	var probing sync.WaitGroup
	defer probing.Wait()
	listed := t.Members.PeerIDs()
	for _, e := range t.members() {
		var found Evidence
		matters := e.MayHold(Jobs) || t.among(listed, e)
		if matters && !e.Has(TakenOver) && !e.Unreplicated && t.TakenOver != nil && t.TakenOver(e) {
			found = TakenOver
		} else if !e.Has(TakenOver|Released) || e.Has(Dead) {
			continue
		}
		probing.Go(func() {
			began := time.Now()
			ctxtime.Sleep(ctx, inboxDelay)
			responds, refused := t.Probe(ctx, e.ID, e.Address)
			if refused {
				found |= Dead
			}
			if found != 0 && !responds && ctx.Err() == nil {
				t.add(e.with(found, began))
			}
		})
	}
}
