package replication

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
)

// A copy whose job the local store lacks is either a job that the store has lost, or a finished and expired job that Valkey has
// brought back from an older snapshot. To tell them apart, each copy carries the stamp of the process that wrote it, and the store
// records up to which stamp it has had every job.

// maxCheckpoints is how many processes the store remembers.
const maxCheckpoints = 64

// stamp is a point in the life of a process.
type stamp struct {
	Process string `cbor:"1,keyasint" json:"process"` // its token
	Epoch   int64  `cbor:"2,keyasint" json:"epoch"`
}

// stateStore is the optional part of a local store that keeps the checkpoints. Without it, they last for one process.
type stateStore interface {
	ReplicationState(ctx context.Context) (string, error)
	SetReplicationState(ctx context.Context, state string) error
}

// checkpoints holds the last checkpoint of this process and of its predecessors. The store has had every job whose copy a process
// stamped with the epoch of its checkpoint or an earlier one.
type checkpoints struct {
	mu    sync.Mutex // guards the fields below
	list  []stamp    // the oldest process first
	saved string     // list as it was last stored
}

// loadCheckpoints reads the checkpoints, and adds this process to them. Unreadable checkpoints count as none.
func (r *Replicator) loadCheckpoints(ctx context.Context) {
	var text string
	if s, ok := r.cfg.Local.(stateStore); ok {
		var err error
		text, err = s.ReplicationState(ctx)
		r.logFailure(ctx, err)
	}
	list := parseCheckpoints(text)
	r.lease.loaded = text
	if len(list) > 0 {
		r.lease.predecessor = list[len(list)-1].Process
	}
	r.checkpoints.add(append(list, stamp{Process: r.token}))
	r.logFailure(ctx, r.checkpoint(ctx))
}

func parseCheckpoints(text string) (list []stamp) {
	if json.Unmarshal([]byte(text), &list) != nil {
		return nil
	}
	return list
}

// checkpoint advances the checkpoint of this process, and stores the checkpoints if they have changed.
func (r *Replicator) checkpoint(ctx context.Context) error {
	c := &r.checkpoints
	c.add([]stamp{{Process: r.token, Epoch: r.inserter.endEpoch()}})
	c.mu.Lock()
	text, _ := json.Marshal(c.list) // a stamp is always valid JSON
	unchanged := string(text) == c.saved
	c.mu.Unlock()
	if s, ok := r.cfg.Local.(stateStore); ok && !unchanged {
		if err := s.SetReplicationState(ctx, string(text)); err != nil {
			return err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.saved = string(text)
	return nil
}

// add merges checkpoints into the list. Those of unknown processes go first, so that this process stays the last.
func (c *checkpoints) add(more []stamp) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var unknown []stamp
	for _, s := range more {
		if i := c.index(s.Process); i >= 0 {
			c.list[i].Epoch = max(c.list[i].Epoch, s.Epoch)
		} else {
			unknown = append(unknown, s)
		}
	}
	c.list = append(unknown, c.list...)
	c.list = c.list[max(0, len(c.list)-maxCheckpoints):]
}

// index returns the position of a process in the list, or -1. The caller must hold c.mu.
func (c *checkpoints) index(process string) int {
	return slices.IndexFunc(c.list, func(s stamp) bool { return s.Process == process })
}

// covers reports whether the store has had the job of a copy in its present version. A copy that has moved between nodes since it
// was stamped has a higher version.
func (c *checkpoints) covers(copied Copy) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := c.index(copied.progress.Stamp.Process)
	return i >= 0 && copied.progress.Stamp.Epoch <= c.list[i].Epoch && copied.progress.Moves == copied.Job.Moves
}

// text returns the checkpoints as they were last stored.
func (c *checkpoints) text() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.saved
}

// processes returns the tokens of this process and of its predecessors.
func (c *checkpoints) processes() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	tokens := make([]string, len(c.list))
	for i, s := range c.list {
		tokens[i] = s.Process
	}
	return tokens
}

// stamp returns the stamp for a copy that is written now.
func (r *Replicator) stamp() stamp {
	in := &r.inserter
	in.mu.Lock()
	defer in.mu.Unlock()
	in.stamped = true
	return stamp{Process: r.token, Epoch: in.epoch}
}

// endEpoch starts a new epoch if the current one has been used. It returns the last epoch whose jobs are all in the store.
func (in *inserter) endEpoch() int64 {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.stamped {
		in.epoch, in.stamped = in.epoch+1, false
	}
	open := in.epoch
	for _, began := range in.jobs {
		open = min(open, began)
	}
	return open - 1
}
