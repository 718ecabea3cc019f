package duplicates

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/cborcodec"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// path is the route of a query.
	path          = "/internal/cluster/duplicates"
	maxQueryBytes = 1 << 20
	// A peer that misses askTimeout is skipped for skipFor, so that it does not delay each job.
	askTimeout = 2 * time.Second
	skipFor    = 30 * time.Second
	// payloadTimeout bounds the download of a whole result.
	payloadTimeout = 30 * time.Second
)

// Peers reaches the other members of the cluster.
type Peers interface {
	AwaitMembers(ctx context.Context)
	PeerIDs() []string
	Vanished() []string
	Post(ctx context.Context, id, path string, body []byte) ([]byte, error)
	Get(ctx context.Context, id, path string, read func(status int, body io.Reader) error) error
}

// NoPeers is the Peers of a node without a cluster. Another region can send it a held job and its twin.
type NoPeers struct{ Peers }

// AwaitMembers implements Peers.
func (NoPeers) AwaitMembers(context.Context) {}

// PeerIDs implements Peers.
func (NoPeers) PeerIDs() []string { return nil }

// Vanished implements Peers.
func (NoPeers) Vanished() []string { return nil }

// query asks for the twins of jobs. The response maps an index of Jobs to a twin. Both are CBOR.
type query struct {
	Jobs   []candidate `cbor:"1,keyasint"`
	Cancel bool        `cbor:"2,keyasint,omitempty"` // cancel the twins first
}

// candidate is a job that may have a twin.
type candidate struct {
	ID      job.ID      `cbor:"1,keyasint"`
	Key     job.KeyHash `cbor:"2,keyasint"`
	Request [32]byte    `cbor:"3,keyasint"`
	// Order makes an earlier job with the same idempotency key and order key a twin, whatever its request.
	Order job.OrderHash `cbor:"4,keyasint,omitzero"`
	// Fingerprint finds a twin with other credentials or trace headers. v0.13.0 ignores it.
	Fingerprint job.PayloadHash `cbor:"5,keyasint,omitzero"`

	moves int
	lane  job.Lane
	until time.Time // when the job stops yielding, unless its twin is seen again
}

func candidateOf(j *job.Job) candidate {
	r := &j.Request
	return candidate{
		ID: j.ID, Key: r.Key().Hash(), Request: exactHash(r), Order: orderOf(r), moves: j.Moves, lane: j.Lane(),
		Fingerprint: fingerprintOf(j),
	}
}

// orderOf returns candidate.Order. It is zero for a route's call, whose user ID does not identify its caller.
func orderOf(r *job.Request) job.OrderHash {
	if !r.Ordered() || r.Route != "" {
		return job.OrderHash{}
	}
	return r.OrderHash()
}

// fingerprintOf returns candidate.Fingerprint. It is zero if the job's user ID does not identify its caller.
func fingerprintOf(j *job.Job) job.PayloadHash {
	if r := &j.Request; r.Route == "" && !j.Direct && r.Scope == job.ScopeUser {
		return r.Fingerprint()
	}
	return job.PayloadHash{}
}

// matches reports whether another job with the candidate's idempotency key is its twin.
func (c candidate) matches(j *job.Job) bool {
	repeatsEarlier := c.Order != job.OrderHash{} && c.Order == orderOf(&j.Request) && j.ID.Time().Before(c.ID.Time())
	if repeatsEarlier || exactHash(&j.Request) == c.Request {
		return true
	}
	return c.Fingerprint != job.PayloadHash{} && c.Fingerprint == fingerprintOf(j)
}

// exactHash covers what a request sends and who sent it, so that no user gets the result of another's job, or cancels it.
func exactHash(r *job.Request) [32]byte {
	payload := r.Payload()
	return sha256.Sum256(append(payload[:], routing.CallerOf(r)+r.UserID...))
}

// twin is a stored job with a candidate's ID, or with its idempotency key and request.
type twin struct {
	ID       job.ID `cbor:"1,keyasint"`
	Moves    int    `cbor:"2,keyasint,omitempty"`
	Ended    bool   `cbor:"3,keyasint,omitempty"`
	Parked   bool   `cbor:"4,keyasint,omitempty"`
	MayYield bool   `cbor:"5,keyasint,omitempty"` // it yields itself, or has yet to be checked

	node string
}

// ask returns the twins of each job at those of the nodes that respond, and the number of those.
func (s *Service) ask(ctx context.Context, q query, nodes []string) (twins [][]twin, responded int) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	responses := make([]map[int]twin, len(nodes))
	var asking sync.WaitGroup
	for n, node := range nodes {
		asking.Go(func() { responses[n] = s.askNode(ctx, q, node) })
	}
	asking.Wait()
	twins = make([][]twin, len(q.Jobs))
	for n, node := range nodes {
		if responses[n] != nil {
			responded++
		}
		for i := range twins {
			if t, ok := responses[n][i]; ok {
				t.node = node
				twins[i] = append(twins[i], t)
			}
		}
	}
	return twins, responded
}

// askNode returns nil if the node does not respond.
func (s *Service) askNode(ctx context.Context, q query, node string) (twins map[int]twin) {
	if node == s.SelfID { // it may have accepted the key of a job that it has inherited since
		return s.twinsOf(ctx, q, true)
	}
	began := time.Now()
	body, err := s.Peers.Post(ctx, node, path, cborcodec.Encode(q))
	if err == nil && cborcodec.Decode(body, &twins) == nil {
		return twins
	}
	if errors.Is(err, errors.ErrUnsupported) || time.Since(began) > askTimeout/2 {
		s.skipped.Store(node, time.Now().Add(skipFor))
	}
	if errors.Is(err, errors.ErrUnsupported) {
		return map[int]twin{}
	}
	return nil
}

func (s *Service) isSkipped(peer string) bool {
	value, _ := s.skipped.Load(peer)
	until, _ := value.(time.Time)
	return time.Now().Before(until)
}

// twinsOf looks up a query in the local store. own is set for this node's query, whose jobs are not their own twins.
func (s *Service) twinsOf(ctx context.Context, q query, own bool) map[int]twin {
	twins := make(map[int]twin)
	for i, c := range q.Jobs {
		found, err := s.Store.Get(ctx, c.ID)
		if own || err != nil {
			found, err = s.otherWithKey(ctx, c)
		}
		if err == nil && q.Cancel {
			_, _ = s.CancelLocal(ctx, found.Job.ID) // the twin's state shows the outcome
			found, err = s.Store.Get(ctx, found.Job.ID)
		}
		if err != nil {
			continue
		}
		j, state := found.Job, found.State
		if j.Voided(state) {
			continue
		}
		_, yields := s.find(j.ID)
		willAsk := s.unchecked(j.ID) || !s.lostAt(state).IsZero()
		twins[i] = twin{
			ID: j.ID, Moves: j.Moves, Ended: state.Phase().Ended(), Parked: state.Parked(), MayYield: !state.Open() && (yields || willAsk),
		}
	}
	return twins
}

// otherWithKey returns the job that has a candidate's idempotency key and request under another ID.
func (s *Service) otherWithKey(ctx context.Context, c candidate) (job.Snapshot, error) {
	holder, err := s.Store.Find(ctx, c.Key)
	if err != nil {
		return job.Snapshot{}, err
	}
	found, err := s.Store.Get(ctx, holder.ID)
	if holder.OnlyRepeats {
		c.Order = job.OrderHash{} // another payload is a new job
	}
	if err == nil && (holder.ID == c.ID || !c.matches(found.Job)) {
		err = store.ErrNotFound
	}
	return found, err
}

// stateOf returns the state of a twin, whose result may be too large for the response to a query.
func (s *Service) stateOf(ctx context.Context, t twin) (state job.State, err error) {
	if t.node == s.SelfID {
		found, err := s.Store.Get(ctx, t.ID)
		return found.State, err
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	err = s.Peers.Get(ctx, t.node, path+"/"+t.ID.String(), func(status int, body io.Reader) error {
		if status != http.StatusOK {
			return fmt.Errorf("status %d", status)
		}
		return cborcodec.Read(body, &state)
	})
	return state, err
}

// payloadOf returns as much of a twin's result as its node has, or nil if it has none.
func (s *Service) payloadOf(ctx context.Context, t twin) (payload []byte, err error) {
	if t.node == s.SelfID {
		if payload, err = s.Store.Payload(ctx, t.ID); errors.Is(err, store.ErrNotFound) {
			return nil, nil
		}
		return payload, err
	}
	ctx, cancel := context.WithTimeout(ctx, payloadTimeout)
	defer cancel()
	err = s.Peers.Get(ctx, t.node, path+"/"+t.ID.String()+"/payload", func(status int, body io.Reader) error {
		if status != http.StatusOK {
			return fmt.Errorf("status %d", status)
		}
		return cborcodec.Read(body, &payload)
	})
	return payload, err
}

// Routes returns the routes that peers call.
func (s *Service) Routes() []mux.Route {
	return []mux.Route{
		{Pattern: "POST " + path, Access: mux.Peer, Handler: http.HandlerFunc(s.serveQuery)},
		{Pattern: "GET " + path + "/{id}", Access: mux.Peer, Handler: http.HandlerFunc(s.serveState)},
		{Pattern: "GET " + path + "/{id}/payload", Access: mux.Peer, Handler: http.HandlerFunc(s.servePayload)},
	}
}

func (s *Service) serveQuery(w http.ResponseWriter, r *http.Request) {
	var q query
	if err := cborcodec.Read(http.MaxBytesReader(w, r.Body, maxQueryBytes), &q); err != nil {
		httpjson.Error(w, http.StatusBadRequest, "the query cannot be read: "+err.Error())
		return
	}
	cborcodec.Respond(w, s.twinsOf(r.Context(), q, false))
}

func (s *Service) serveState(w http.ResponseWriter, r *http.Request) {
	id, _ := job.ParseID(r.PathValue("id")) // no job has the zero ID
	found, err := s.Store.Get(r.Context(), id)
	if err != nil {
		httpjson.Error(w, http.StatusNotFound, err.Error())
		return
	}
	cborcodec.Respond(w, found.State)
}

func (s *Service) servePayload(w http.ResponseWriter, r *http.Request) {
	id, _ := job.ParseID(r.PathValue("id"))
	payload, err := s.payloadOf(r.Context(), twin{ID: id, node: s.SelfID})
	if err != nil {
		httpjson.Error(w, http.StatusInternalServerError, err.Error())
		return
	}
	cborcodec.Respond(w, payload)
}
