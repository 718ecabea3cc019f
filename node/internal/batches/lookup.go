package batches

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// peerTimeout is how long a peer may take for a query.
const peerTimeout = 5 * time.Second

// errPeer marks the failure of a query to another node.
var errPeer = errors.New("a peer has not responded")

// asker sends a query to one node.
type asker func(ctx context.Context, q query) (reply, error)

// onPeers calls do for all other members at once.
func (s *Service) onPeers(do func(ask asker) error) error {
	_, err := s.askPeers(do)
	return err
}

// askPeers is onPeers that also returns the IDs of the members that have failed.
func (s *Service) askPeers(do func(ask asker) error) (failed []string, _ error) {
	if s.Peers == nil {
		return nil, nil
	}
	ids := s.Peers.PeerIDs()
	errs := make([]error, len(ids))
	var all sync.WaitGroup
	for i, id := range ids {
		all.Go(func() {
			if err := do(s.peer(id)); err != nil {
				errs[i] = fmt.Errorf("%w: %s: %w", errPeer, id, err)
			}
		})
	}
	all.Wait()
	for i, err := range errs {
		if err != nil {
			failed = append(failed, ids[i])
		}
	}
	return failed, errors.Join(errs...)
}

// absentMembers returns the IDs of the nodes that may have data which no other node has. failed holds those that have not responded.
func (s *Service) absentMembers(failed []string) []string {
	if s.Peers == nil {
		return nil
	}
	return s.Peers.Unaccounted(failed)
}

func (s *Service) peer(id string) asker {
	return func(ctx context.Context, q query) (r reply, err error) {
		ctx, cancel := context.WithTimeout(ctx, peerTimeout)
		defer cancel()
		body, err := s.Peers.Post(ctx, id, Path, encode(q))
		if err != nil {
			return r, err
		}
		err = decode(body, &r)
		return r, err
	}
}

// located is a job that a lookup has found. Its Job is nil if no node has returned one.
type located struct {
	job.Snapshot
	local bool // this node's store has the job
}

// merge keeps the copy that has made the most progress.
func (l *located) merge(h *store.Handed) {
	if h != nil && (l.Job == nil || newer(h.Snapshot(), l.Snapshot)) {
		l.Snapshot = h.Snapshot()
	}
}

// newer compares two copies of a job. A line that has run twice has two jobs, of which a successful one wins.
func newer(a, b job.Snapshot) bool {
	rank := func(s job.Snapshot) int {
		switch {
		case succeeded(s.State):
			return 2
		case s.State.Phase().Ended():
			return 1
		}
		return 0
	}
	return cmp.Or(rank(a)-rank(b), a.Job.Moves-b.Job.Moves) > 0
}

// lookUp returns the jobs with the keys of a query, in their order. It asks the peers for those that have not finished on this node.
// It returns at least one entry, and fewer than all if the jobs are large. After an error, the entries hold what other nodes returned.
func (s *Service) lookUp(ctx context.Context, q query) ([]located, error) {
	q.Keys = q.Keys[:min(len(q.Keys), maxQueryKeys)]
	own, err := s.serve(ctx, q)
	if err != nil {
		return make([]located, len(q.Keys)), err
	}
	found := make([]located, len(own.Jobs))
	var wanted []int // indexes of found
	var keys []job.Key
	for i, h := range own.Jobs {
		found[i].local = h != nil
		found[i].merge(h)
		if h == nil || !h.Finished() {
			wanted, keys = append(wanted, i), append(keys, q.Keys[i])
		}
	}
	if len(wanted) == 0 {
		return found, nil
	}
	q.Keys = keys
	var mu sync.Mutex // guards found and complete
	complete := len(found)
	err = s.onPeers(func(ask asker) error {
		r, err := ask(ctx, q)
		if err != nil || len(r.Jobs) == 0 || len(r.Jobs) > len(wanted) {
			return cmp.Or(err, fmt.Errorf("the reply to %d keys has %d jobs", len(wanted), len(r.Jobs)))
		}
		mu.Lock()
		defer mu.Unlock()
		for i, h := range r.Jobs {
			found[wanted[i]].merge(h)
		}
		if len(r.Jobs) < len(wanted) {
			complete = min(complete, wanted[len(r.Jobs)])
		}
		return nil
	})
	return found[:complete], err
}

// lookUpHeader runs a query whose last key names a header. It returns an entry for each key.
//
// After the loss of a disk, no node has the header until a takeover or the node's return. The records are then read from their
// copies, because a client would take a 404 as final.
func (s *Service) lookUpHeader(ctx context.Context, q query) ([]located, error) {
	found, err := s.lookUp(ctx, q)
	if found[len(found)-1].Job == nil && s.Peers != nil { // a handoff may have moved it to this node meanwhile
		found, err = s.lookUp(ctx, q)
	}
	found = append(found, make([]located, len(q.Keys)-len(found))...)
	if found[len(found)-1].Job != nil || s.Records.Copy == nil {
		return found, err
	}
	for i, key := range q.Keys {
		switch record, copyErr := s.Records.Copy(ctx, recordID(key)); {
		case copyErr == nil:
			found[i].Snapshot = record
		case !errors.Is(copyErr, store.ErrNotFound):
			return found, copyErr
		}
	}
	return found, err
}

// find returns a file's or a batch's header, and those of the given IDs that are deleted. cancelBatch is query.CancelBatch.
func (s *Service) find(ctx context.Context, owner Owner, id, cancelBatch string) (o *object, deleted map[string]bool, err error) {
	ids := []string{id}
	if h := (header{ID: id}); IsBatchID(id) {
		ids = append(ids, h.resultFileID(outputSuffix), h.resultFileID(errorsSuffix))
	}
	q := query{CancelBatch: cancelBatch}
	for _, id := range ids {
		q.Keys = append(q.Keys, tombstoneKey(id))
	}
	q.Keys = append(q.Keys, headerKey(id)) // last, so that its size does not end the reply
	found, err := s.lookUpHeader(ctx, q)
	deleted = make(map[string]bool)
	for i, id := range ids {
		deleted[id] = found[i].Job != nil
	}
	switch record := found[len(ids)]; {
	case deleted[id], record.Job == nil && err == nil && len(s.absentMembers(nil)) == 0:
		return nil, nil, notFound(id)
	case record.Job == nil:
		return nil, nil, notOnAnyNode(id, err)
	default:
		o, err = decodeObject(record.Snapshot)
	}
	if err == nil && (o.expired() || !owner.matches(o.Owner)) {
		err = notFound(id)
	}
	return o, deleted, err
}

func notFound(id string) error {
	return fault.New(fault.NotFound, "nothing has the ID %.80q; it was deleted, has expired, or was made with another route, user or API key", id)
}

// catalog holds the headers of all nodes.
type catalog struct {
	objects, tombstones map[string]*object // by ID
	local               map[string]bool    // the IDs of the headers that this node has
	// partial is the error of a peer whose headers are missing.
	partial error
	// absent holds the IDs of the nodes that may have further headers.
	absent []string
}

// readCatalog returns the headers of all nodes that respond.
func (s *Service) readCatalog(ctx context.Context) (*catalog, error) {
	c := &catalog{objects: make(map[string]*object), tombstones: make(map[string]*object), local: make(map[string]bool)}
	var mu sync.Mutex // guards c's maps
	read := func(ask asker, local bool) error {
		for q := (query{Headers: true}); ; {
			r, err := ask(ctx, q)
			if err != nil || len(r.Jobs) == 0 {
				return err
			}
			mu.Lock()
			for _, h := range r.Jobs {
				c.add(h.Snapshot())
				c.local[h.Job.Request.KeyName] = local
			}
			mu.Unlock()
			q.Before = r.Jobs[len(r.Jobs)-1].Job.ID
		}
	}
	failed, err := s.askPeers(func(ask asker) error { return read(ask, false) })
	c.partial, c.absent = err, s.absentMembers(failed)
	return c, read(s.serve, true) // last, so that it has a batch that a handoff has moved here meanwhile
}

// add adds a header, unless the catalog has a newer copy. One unreadable header must not hide the others, so add skips it.
func (c *catalog) add(record job.Snapshot) {
	o, err := decodeObject(record)
	if err != nil {
		return
	}
	list := c.objects
	if o.Deleted {
		list = c.tombstones
	}
	if old := list[o.ID]; old == nil || newer(record, old.record) {
		list[o.ID] = o
	}
}

func (c *catalog) deleted(id string) bool { return c.tombstones[id] != nil }

// visible returns the files and batches of an owner.
func (c *catalog) visible(owner Owner) []*object {
	return slices.DeleteFunc(slices.Collect(maps.Values(c.objects)), func(o *object) bool {
		return c.deleted(o.ID) || o.expired() || !owner.matches(o.Owner)
	})
}
