package membership

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"iter"
	"net/http"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/outbound"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// RegionSeparator joins a region and a node ID in the name of a handoff's peer. No member's ID contains it.
const RegionSeparator = "="

// Offers divides a store's offers between the handoff within the cluster and that to other regions.
type Offers struct {
	handoff.Offerer
	ToRegions bool
}

// Offers implements handoff.Offerer.
func (o Offers) Offers(ctx context.Context) iter.Seq2[store.Offered, error] {
	return func(yield func(store.Offered, error) bool) {
		for offer, err := range o.Offerer.Offers(ctx) {
			ours := strings.Contains(offer.Peer, RegionSeparator) == o.ToRegions
			if (ours || err != nil) && !yield(offer, err) {
				return
			}
		}
	}
}

// RoutingKey returns the key that selects the owner of a job in any cluster. ownedTarget is that of the job's route, or "".
func RoutingKey(j *job.Job, ownedTarget string) string {
	if ownedTarget != "" {
		return targetPrefix + ownedTarget
	}
	return cmp.Or(j.Request.RecordOwner, TenantKey(j.Request.Key()))
}

// RelayHandoff passes another region's batch on to a member. As in package handoff, 503 means that the member has stored nothing.
func (c *Cluster) RelayHandoff(w http.ResponseWriter, r *http.Request, id string) {
	m, ok := c.source.view.Roster().Member(id)
	body, _ := io.ReadAll(r.Body) // the check of the signature has read it into memory
	out, err := http.NewRequestWithContext(r.Context(), r.Method, m.Address+r.URL.RequestURI(), bytes.NewReader(body))
	if !ok || err != nil {
		httpjson.Error(w, http.StatusServiceUnavailable, id+" is not a member")
		return
	}
	out.Header = r.Header.Clone()
	out.Header.Del("Content-Length")
	c.signer.Sign(out, id, body)
	resp, err := c.transport().RoundTrip(out)
	switch {
	case outbound.Unsent(err):
		httpjson.Error(w, http.StatusServiceUnavailable, err.Error())
	case err != nil:
		httpjson.Error(w, http.StatusBadGateway, err.Error())
	default:
		defer resp.Body.Close()
		w.WriteHeader(resp.StatusCode)
		_, _ = io.Copy(w, resp.Body) // the sender cannot decode a part, and resends the batch
	}
}
