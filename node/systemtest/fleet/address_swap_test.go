package fleet_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// swapAddresses leaves the first node with pooled connections that lead to the wrong peer, as happens when it dials two peers
// while they restart with each other's IP address. It returns one job of each peer.
func swapAddresses(r *fixture.Cluster) (ids []string) {
	a, b := r.Nodes[1], r.Nodes[2]
	for _, n := range []*nodetest.Node{a, b} {
		ids = append(ids, r.SubmitAt(n, r.Submission(fixture.User(r.TenantOf(n)))))
	}
	r.Idle()
	for _, n := range []*nodetest.Node{a, b} {
		n.Kill(nodetest.ProcessDeath)
		n.Start()
		r.Net.Cut(r.Nodes[0].Machine, n.Machine)
	}
	r.Net.Point(a.Machine.Name(), b.Machine)
	r.Net.Point(b.Machine.Name(), a.Machine)
	<-time.After(time.Millisecond)
	var lookups sync.WaitGroup
	for i := range 20 {
		lookups.Go(func() { _, _ = r.Nodes[0].Client().Get(r.T.Context(), ids[i%2]) })
	}
	<-time.After(time.Millisecond)
	r.Net.Heal(r.Nodes[0].Machine, a.Machine)
	r.Net.Heal(r.Nodes[0].Machine, b.Machine)
	lookups.Wait()
	r.Net.Point(a.Machine.Name(), a.Machine)
	r.Net.Point(b.Machine.Name(), b.Machine)
	return ids
}

func TestNodeReachesPeersThatSwappedAddresses(t *testing.T) {
	for _, secret := range [][]string{{"a secret of the peers"}, nil} {
		t.Run(fmt.Sprint(len(secret), " secrets"), func(t *testing.T) {
			fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
				for _, n := range r.Nodes {
					n.Stop()
					n.Configure(func(c *node.Config) { c.Cluster.PeerSecret = secret })
					n.Start()
				}
				<-time.After(5 * time.Second)
				for _, id := range swapAddresses(r) {
					if _, err := r.Nodes[0].Client().Get(t.Context(), id); err != nil {
						t.Error(err)
					}
				}
				<-time.After(5 * time.Second)
				for _, owner := range r.Nodes[1:] {
					sub := r.Submission(fixture.User(r.TenantOf(owner)))
					id := r.SubmitAt(r.Nodes[0], sub)
					settledAt(r, owner, id)
					if got := r.Target.Requests()[r.Calls()-1].Header.Get("X-Aqueduct-Node-Id"); got != owner.Name {
						t.Errorf("%s ran a job of %s", got, owner.Name)
					}
				}
			})
		})
	}
}
