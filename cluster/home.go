package cluster

import (
	"fmt"
	"net/http"
	"slices"
	"time"
)

// Home returns the member that holds a key's data on its disk, unless that data has been handed off.
//
// Unlike Of, it does not fail over, because another member would not have the data. It returns the member even if it is draining
// or unreachable. It returns an error if the member left the cluster within the prune TTL, because the member may be restarting.
// Home ignores the Placement. The error is an *UnsettledError while this node is unsettled.
func (o *Owners) Home(key string) (Owner, error) {
	f := o.candidates.get()
	if why := o.unsettled(f.roster); why != nil {
		return Owner{}, &UnsettledError{why}
	}
	candidates := slices.Clone(f.members)
	for _, d := range f.departures {
		if time.Since(d.at) < o.candidates.grace {
			candidates = append(candidates, d.member)
		}
	}
	for i := range candidates {
		candidates[i].State = Active
	}
	i := topRanked(candidates, key)
	if i < 0 {
		return Owner{}, ErrNobody
	}
	home, ok := f.member(candidates[i].ID)
	if !ok {
		return Owner{}, fmt.Errorf("the node %s has left the cluster and may be restarting", candidates[i].ID)
	}
	return f.owner(home), nil
}

// SignHop marks a request without a body as forwarded to a member, and signs it. It is for requests that the forwarder cannot
// send itself, such as a protocol upgrade.
func (f *Forwarder) SignHop(r *http.Request, to Member) {
	Hop{From: f.self()}.writeTo(r.Header)
	f.Seal.Sign(r, to.ID, nil)
}
