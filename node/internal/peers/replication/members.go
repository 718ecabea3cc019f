package replication

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/network/dialerr"
	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
)

// Path is the route at which a member says whose jobs it runs. A node without replication responds with 404
// and can be taken over.
const Path = "/internal/cluster/replication"

// Peers is the node's cluster.
type Peers interface {
	// Ready returns an error until the node knows its cluster.
	Ready() error
	PeerIDs() []string
	PostTo(ctx context.Context, m cluster.Member, path string, body []byte) ([]byte, error)
}

// maxQueryBytes bounds a query, which has less than 128 bytes for each job of a page.
const maxQueryBytes = 128 * batchJobs

// query is the optional JSON body of a request to Path.
type query struct {
	Work []pendingWork `json:"work"`
}

// running is the JSON body of the response at Path.
type running struct {
	// Processes holds the tokens of the processes whose jobs the member has. It is empty once the member is superseded.
	Processes []string `json:"processes"`
	// Done holds the IDs of the query's work that the member has done.
	Done []string `json:"done,omitempty"`
}

// ServeHTTP serves Path.
func (r *Replicator) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	var q query
	if err := json.NewDecoder(http.MaxBytesReader(w, req.Body, maxQueryBytes)).Decode(&q); err != nil && !errors.Is(err, io.EOF) {
		httpjson.Error(w, http.StatusBadRequest, err.Error())
		return
	}
	var resp running
	if r.superseded.Err() == nil {
		resp.Processes = r.checkpoints.processes()
		resp.Done = r.doneHere(req.Context(), q.Work)
	}
	httpjson.Write(w, http.StatusOK, resp)
}

// vouch asks a member whose lease has lapsed whether it still runs its jobs. If it does, vouch notes that in its lease, which
// restarts the takeover timer of all nodes, also of those that cannot reach the member. It returns false if the member is gone,
// and true also if this node cannot find out.
func (r *Replicator) vouch(ctx context.Context, node string) bool {
	if r.node.Peers == nil {
		return false
	}
	resp, err := r.ask(ctx, node, nil)
	if resp == nil {
		return err != nil
	}
	n, err := r.count(ctx, r.scripts.vouch, append([]string{node}, resp.Processes...)...)
	return n == 1 || err != nil
}

// ask sends a request to Path at the address in a node's lease. It returns nil if the node does not respond.
// An error means that this node could not ask.
func (r *Replicator) ask(ctx context.Context, node string, body []byte) (*running, error) {
	// The member list lacks a member that has lost Valkey, if Valkey provides that list.
	address, err := link.Do(ctx, r.link, func(ctx context.Context, c valkey.Client) (string, error) {
		return c.Do(ctx, c.B().Hget().Key(r.prefix+"lease:"+node).Field("address").Build()).ToString()
	})
	if valkey.IsValkeyNil(err) {
		err = nil
	}
	if address == "" {
		return nil, err
	}
	asking, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	body, err = r.node.Peers.PostTo(asking, cluster.Member{ID: node, Address: address}, Path, body)
	if dialerr.NoSocket(err) {
		return nil, err
	}
	resp := new(running)
	if err != nil || json.Unmarshal(body, resp) != nil {
		resp = nil
	}
	return resp, nil
}

// Strangers returns the sorted nodes that renew a lease in this group, but are not in this node's member list.
func (r *Replicator) Strangers() (nodes []string) {
	v, members := r.lease.view.Load(), []string{r.cfg.NodeID}
	if p := r.node.Peers; p != nil {
		members = append(members, p.PeerIDs()...)
	}
	for node := range v.renewedAt {
		if r.live(v, node) && !slices.Contains(members, node) {
			nodes = append(nodes, node)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// warnOfStrangers warns of the nodes in first that still run and are not members of this node's cluster. first is the view of the
// node's first renewal: a node that starts later is not a member until it has joined, and makes this check itself. warnOfStrangers
// returns false if it is too early to tell.
func (r *Replicator) warnOfStrangers(first *leaseView) bool {
	v := r.lease.view.Load()
	if v.now-first.now < r.staleAfter() {
		return false
	}
	if p := r.node.Peers; p != nil && p.Ready() != nil {
		return false
	}
	strangers := slices.DeleteFunc(r.Strangers(), func(node string) bool { _, ok := first.renewedAt[node]; return !ok })
	if len(strangers) > 0 {
		r.cfg.Logger.Warn("nodes outside this cluster use the same Valkey and AQUIFER_REPLICATION_GROUP: a job whose idempotency key they have "+
			"does not run here, and they can take over this node's jobs; give each cluster or separate node a group of its own",
			"group", r.cfg.Group, "nodes", strangers)
	}
	return true
}
