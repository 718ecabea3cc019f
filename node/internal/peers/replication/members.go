package replication

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/network/dialerr"
	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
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

// ask sends a request to Path at a member. It returns nil if the member does not respond. An error means that this
// node could not ask.
func (r *Replicator) ask(ctx context.Context, m cluster.Member, body []byte) (*running, error) {
	if m.Address == "" {
		return nil, nil //nolint:nilnil // see above
	}
	asking, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	body, err := r.node.Peers.PostTo(asking, m, Path, body)
	if dialerr.NoSocket(err) {
		return nil, err
	}
	resp := new(running)
	if err != nil || json.Unmarshal(body, resp) != nil {
		resp = nil
	}
	return resp, nil
}
