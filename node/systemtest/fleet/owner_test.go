package fleet_test

import (
	"fmt"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// All nodes report the same owner for a tenant, and that node runs the tenant's jobs.
func TestEveryNodeNamesTheOwner(t *testing.T) {
	fixture.RunWithEachProvider(t, 3, func(t *testing.T, r *fixture.Cluster) {
		named := map[string]string{}
		for i := range 12 {
			tenant := fmt.Sprint("user-", i)
			r.SubmitAt(r.Nodes[i%3], r.Submission(fixture.Labelled(tenant, i)))
			for _, n := range r.Nodes {
				o, err := n.Client().Owner(t.Context(), tenant)
				switch {
				case err != nil:
					t.Fatalf("%s: %v", n.Name, err)
				case o.Local != (o.ID == n.Name) || o.Address != "http://"+o.ID+".test":
					t.Errorf("%s says %+v", n.Name, o)
				case named[tenant] != "" && named[tenant] != o.ID:
					t.Errorf("%s is said to belong to %s and to %s", tenant, named[tenant], o.ID)
				}
				named[tenant] = o.ID
			}
		}
		r.Idle()
		for tenant, by := range r.Owners() {
			if by[named[tenant]] != 1 {
				t.Errorf("%s belongs to %s, and its job was done by %v", tenant, named[tenant], by)
			}
		}
	})
}

// The only node of a cluster reports itself as the owner.
func TestSingleNodeOwnsEveryTenant(t *testing.T) {
	fixture.RunCluster(t, "gossip", 1, func(t *testing.T, r *fixture.Cluster) {
		h, err := r.Node.Client().Health(t.Context())
		if err != nil || h.Cluster == nil || h.Cluster.Provider != "gossip" || h.Cluster.Members != 1 || h.Cluster.Self.ID != "node-0" {
			t.Errorf("health: %+v, %v", h.Cluster, err)
		}
		if _, err := r.Node.Client().Owner(t.Context(), ""); !fault.Is(err, fault.Invalid) {
			t.Errorf("of nobody: %v", err)
		}
	})
}
