package keylookup

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/routeowner"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Path is the route at which a node serves lookups.
const Path = "/internal/cluster/keys"

// maxRequestBytes allows for a key that fills the body of a submission.
const maxRequestBytes = 2 << 20

// wireKey is an idempotency key. Its parts are bytes, because a header may supply invalid UTF-8.
type wireKey struct {
	Scope  job.Scope `json:"scope"`
	UserID []byte    `json:"user_id"`
	Name   []byte    `json:"key"`
}

// noKey is the key of a request that has another purpose. No job has it.
var noKey = wireKey{Scope: job.ScopeShared}

func wireKeyOf(k job.Key) wireKey { return wireKey{k.Scope, []byte(k.UserID), []byte(k.Name)} }

func (k wireKey) key() job.Key {
	return job.Key{Scope: k.Scope, UserID: string(k.UserID), Name: string(k.Name)}
}

// request is the JSON body of a lookup.
type request struct {
	From string `json:"from"`
	wireKey
	// Keys holds a group of further lookups.
	Keys []wireKey `json:"keys,omitempty"`
	// Tenants announces jobs that the sender is about to store. A lookup of a key that is not empty announces its tenant.
	Tenants []tenant `json:"tenants,omitempty"`
	// Summary asks for the changes to the receiver's summary since the given version.
	Summary *cursor `json:"summary,omitempty"`
	// CopyOf asks for the receiver's copy of the summary of the member with this ID.
	CopyOf string `json:"copy_of,omitempty"`
	// WitnessFor is the digest of the sender's member list, if the receiver is a witness of the key's tenant.
	WitnessFor uint64 `json:"witness_for,omitempty"`
	// Order asks for the jobs of an order key, and announces that key.
	Order   *OrderQuery `json:"order,omitempty"`
	Process process     `json:"process,omitzero"`
	// Clock is the sender's time, in Unix µs.
	Clock int64 `json:"clock,omitempty"`
	// ChangesFrom asks for ordering.Changes in place of a response.
	ChangesFrom int64 `json:"changes_from,omitempty"`
	// Retires means that the sender stops, and has no ordered jobs.
	Retires bool `json:"retires,omitempty"`
	// Leaves is a part of the argument of Service.Leave.
	Leaves []uint64 `json:"leaves,omitzero"`
}

// response is the JSON body of the response to a lookup.
type response struct {
	// Job is the job that has the key, or nil.
	Job *Found `json:"job,omitempty"`
	// Repeat replaces Job if that has Found.OnlyRepeats.
	Repeat *Found `json:"repeat,omitempty"`
	// LeftBy is the ID of a member that may have stopped with the key's job. The sender may have started since.
	LeftBy string `json:"left_by,omitempty"`
	// Busy means that the node is accepting the key, or that its job may still be discarded.
	Busy bool `json:"busy,omitempty"`
	// Holder is the start time of the node's process if the node has jobs of the user, and 0 otherwise.
	Holder   int64 `json:"holder,omitempty"`
	Draining bool  `json:"draining,omitempty"`
	// Unreadable means that the node cannot read its store.
	Unreadable bool `json:"unreadable,omitempty"`
	// Summary is the response to request.Summary.
	Summary *update `json:"summary,omitempty"`
	// Copy is the response to request.CopyOf, if the node has one.
	Copy filter `json:"copy,omitempty"`
	// Report is the response to request.WitnessFor, if the node has the same member list.
	Report *witnessReport `json:"report,omitempty"`
	// Routes comes with each Summary.
	Routes *routeowner.Report `json:"routes,omitempty"`
	// Order is the response to request.Order.
	Order   *orderReport `json:"order,omitempty"`
	Process process      `json:"process,omitzero"`
	// Clock is the node's time, in Unix µs.
	Clock int64 `json:"clock,omitempty"`
	// Each has a response for each of request.Keys.
	Each []response `json:"each,omitempty"`
}

// completes reports whether r has the parts that q has asked for.
func (r *response) completes(q request) bool {
	return len(r.Each) == len(q.Keys) && (q.Summary == nil || r.Summary != nil && r.Routes != nil)
}

// holds reports whether the node has jobs of the lookup's tenant.
func (r *response) holds() bool {
	if r.Order != nil {
		return r.Order.First != nil
	}
	return r.Holder != 0 || r.Job != nil || r.Repeat != nil
}

// ServeHTTP serves a peer's lookup.
func (s *Service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var q request
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRequestBytes)).Decode(&q); err != nil {
		http.Error(w, "the lookup cannot be read: "+err.Error(), http.StatusBadRequest)
		return
	}
	if q.ChangesFrom != 0 && s.Changes != nil {
		httpjson.Write(w, http.StatusOK, s.Changes(r.Context(), q.ChangesFrom))
		return
	}
	if q.Order != nil {
		q.Tenants = append(q.Tenants, orderTenant(q.Order.Key))
	}
	m := s.members()
	sender := s.find(q.From)
	if sender != nil {
		sender.addTenants(q.Tenants...)
		sender.markSeen(q.Process)
		sender.observe(q.Process, q.Clock, q.Retires)
		if q.Leaves != nil {
			s.addLeft(sender, q.Leaves)
		}
	}
	asWitness := m
	if q.WitnessFor != m.digest {
		asWitness = nil
	}
	resp := s.respondTo(r.Context(), q.key(), sender, asWitness)
	for _, k := range q.Keys {
		resp.Each = append(resp.Each, s.respondTo(r.Context(), k.key(), sender, asWitness))
		resp.Unreadable = resp.Unreadable || resp.Each[len(resp.Each)-1].Unreadable
	}
	if q.Summary != nil && !resp.Unreadable {
		resp.Summary = s.summary.since(*q.Summary)
		resp.Summary.Members = m.digest
		resp.Routes = s.RouteOwners.Report()
		resp.Routes.Draining = s.Draining()
	}
	resp.Process = s.process()
	resp.Clock = time.Now().UnixMicro()
	if q.Order != nil && s.Ordered != nil {
		resp.Order = s.reportOrdered(r.Context(), q.Order)
	}
	if p := m.byID[q.CopyOf]; p != nil {
		resp.Copy = p.cloneTenants()
	}
	httpjson.Write(w, http.StatusOK, resp) // the peer retries if the write fails
	if sender != nil && resp.Summary != nil && resp.Summary.At.Generation != 0 {
		sender.hasOurSummary.Store(true)
	}
}

// respondTo serves the lookup of one key. sender is nil if it is unknown, and asWitness is the member list if it wants a report.
func (s *Service) respondTo(ctx context.Context, key job.Key, sender *peer, asWitness *memberList) response {
	// The tenant is recorded first, so a concurrent submission either is seen by this lookup or asks the sender. Likewise, of two
	// concurrent announcements to a witness, at least one is reported to the sender of the other.
	t := tenantOf(key)
	if sender != nil && key.Name != "" {
		sender.addTenants(t)
	}
	resp, err := s.lookUp(ctx, key, t)
	if err != nil {
		resp = response{Unreadable: true}
	}
	if asWitness != nil {
		resp.Report = asWitness.report(t, sender, time.Now())
	}
	return resp
}

// lookUp reads the submissions in progress before the store, so it cannot miss a job that is stored meanwhile.
func (s *Service) lookUp(ctx context.Context, key job.Key, t tenant) (resp response, err error) {
	hasUser, hasKey := s.submissions.has(key)
	resp.Busy = hasKey || s.Held != nil && s.Held.HoldsKey(key)
	unrestored, err := s.findUnrestored(ctx, key)
	if err != nil {
		return resp, err
	}
	holder, err := store.FindKey(ctx, s.Store, key)
	var found job.Snapshot
	if err == nil && holder.Gone == "" {
		found, err = s.Store.Get(ctx, holder.ID)
	}
	switch {
	case err == nil && holder.Gone != "":
		resp.Repeat = DescribeGone(holder)
	case err == nil && mayFreeKey(&found):
		resp.Busy = true
	case err == nil && holder.OnlyRepeats:
		resp.Repeat = describe(found, true)
	case err == nil:
		resp.Job = describe(found, false)
	case !errors.Is(err, store.ErrNotFound):
		return resp, err
	case unrestored != nil && unrestored.OnlyRepeats:
		resp.Repeat = unrestored
	case unrestored != nil:
		resp.Job = unrestored
	case !hasUser && key.Scope == job.ScopeUser && !s.summary.lacks(t):
		page, err := s.Store.List(ctx, store.Query{UserID: key.UserID, Limit: 1})
		if err != nil {
			return resp, err
		}
		hasUser = len(page.Jobs) > 0 || !page.Next.IsZero()
	}
	if hasUser {
		resp.Holder = s.started
	}
	resp.LeftBy = s.leftBy(key)
	resp.Draining = s.Draining() || s.Moving != nil && s.Moving() // either makes the sender look again
	return resp, nil
}

// mayFreeKey reports whether a job may still be discarded, which frees its idempotency key.
func mayFreeKey(s *job.Snapshot) bool {
	undecided := s.Job.Tentative(s.State) && !s.State.Phase().Ended()
	return undecided || s.Job.Voided(s.State)
}
