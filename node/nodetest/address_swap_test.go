package nodetest_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// swapAddresses leaves the first node with pooled connections that lead to the wrong peer, as happens when it dials two peers
// while they restart with each other's IP address. It returns one job of each peer.
func (r *testCluster) swapAddresses() (ids []string) {
	a, b := r.nodes[1], r.nodes[2]
	for _, n := range []*nodetest.Node{a, b} {
		ids = append(ids, r.submitAt(n, r.submission(user(r.tenantOf(n)))))
	}
	r.idle()
	for _, n := range []*nodetest.Node{a, b} {
		n.Kill(nodetest.ProcessDeath)
		n.Start()
		r.Net.Cut(r.nodes[0].Machine, n.Machine)
	}
	r.Net.Point(a.Machine.Name(), b.Machine)
	r.Net.Point(b.Machine.Name(), a.Machine)
	<-time.After(time.Millisecond)
	var lookups sync.WaitGroup
	for i := range 20 {
		lookups.Go(func() { _, _ = r.nodes[0].Client().Get(r.t.Context(), ids[i%2]) })
	}
	<-time.After(time.Millisecond)
	r.Net.Heal(r.nodes[0].Machine, a.Machine)
	r.Net.Heal(r.nodes[0].Machine, b.Machine)
	lookups.Wait()
	r.Net.Point(a.Machine.Name(), a.Machine)
	r.Net.Point(b.Machine.Name(), b.Machine)
	return ids
}

func TestNodeReachesPeersThatSwappedAddresses(t *testing.T) {
	for _, secret := range [][]string{{"a secret of the peers"}, nil} {
		t.Run(fmt.Sprint(len(secret), " secrets"), func(t *testing.T) {
			runCluster(t, "static", 3, func(t *testing.T, r *testCluster) {
				for _, n := range r.nodes {
					n.Stop()
					n.Configure(func(c *node.Config) { c.Cluster.PeerSecret = secret })
					n.Start()
				}
				<-time.After(5 * time.Second)
				for _, id := range r.swapAddresses() {
					if _, err := r.nodes[0].Client().Get(t.Context(), id); err != nil {
						t.Error(err)
					}
				}
				<-time.After(5 * time.Second)
				for _, owner := range r.nodes[1:] {
					sub := r.submission(user(r.tenantOf(owner)))
					id := r.submitAt(r.nodes[0], sub)
					r.settledAt(owner, id)
					if got := r.target.Requests()[r.calls()-1].Header.Get("X-Aqueduct-Node-Id"); got != owner.Name {
						t.Errorf("%s ran a job of %s", got, owner.Name)
					}
				}
			})
		})
	}
}
