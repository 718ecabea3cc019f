package handoff

import (
	"context"
	"sync"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// pass is one scan of all unfinished jobs. It groups the jobs by owner and passes them to one peerWorker per peer. Each worker
// first resends its peer's in-doubt jobs. A slow peer stalls the first pass for at most slowPeerWait, so that the quick peers get their
// jobs at once. Later passes wait for it, because each of them reads the whole store.
type pass struct {
	giver *Giver
	// serving is set if the node keeps running. No queue then counts the offered jobs, and the pass queues those that stay.
	serving    bool
	first      bool                 // of a Drain
	alone      bool                 // no peer can take jobs
	workers    map[Peer]*peerWorker // owned by run
	skipped    *peerSet
	logInvalid sync.Once // logs only the first invalid job, since many usually share one cause
	all        sync.WaitGroup
	// inherited holds the jobs that the previous process left in doubt, which no queue counts. The first pass of a Drain fills
	// the map before any worker starts, and the later passes share the map.
	inherited map[job.ID]bool
	counts
}

func newPass(g *Giver, skipped *peerSet) *pass {
	return &pass{giver: g, skipped: skipped, workers: make(map[Peer]*peerWorker)}
}

// run resolves the in-doubt jobs and hands off the rest. It returns an error only if the store cannot be read.
func (p *pass) run(ctx context.Context) error {
	err := p.resolveDoubts(ctx)
	if err == nil && !p.serving {
		err = p.distribute(ctx)
	}
	for _, w := range p.workers {
		p.all.Go(w.stop)
	}
	p.all.Wait()
	return err
}

// resolveDoubts starts a worker for each current member that has in-doubt jobs of this node.
func (p *pass) resolveDoubts(ctx context.Context) error {
	offered, err := p.giver.offered(ctx)
	if err != nil {
		return err
	}
	if p.inherited == nil {
		p.inherited = make(map[job.ID]bool)
		for _, work := range offered {
			for _, h := range work {
				p.inherited[h.Job.ID] = true
			}
		}
	}
	for id, work := range offered {
		if peer, ok := p.giver.Peers.Member(id); ok {
			p.startWorker(ctx, peer, work)
		} else {
			p.add(0, 0, len(work), 0)
		}
	}
	return nil
}

// distribute passes each unfinished job to the worker for its owner. It does not read the store if no peer can take jobs.
func (p *pass) distribute(ctx context.Context) error {
	if p.alone = !p.giver.Peers.Anybody(); p.alone {
		return nil
	}
	for h, err := range p.giver.Unfinished(ctx) {
		if err != nil {
			return err
		}
		// The hold is checked after the store read. A job that the store shows as waiting is by then either held or idle.
		// No peer could run a job whose payload is withheld.
		if p.giver.Holds.has(h.Job.ID) || withheld(h) {
			p.add(0, 1, 0, 0)
			continue
		}
		peer, ok := p.owner(ctx, h.Job)
		if !ok {
			p.add(0, 1, 0, 0)
			continue
		}
		w := p.workers[peer]
		if w == nil {
			w = p.startWorker(ctx, peer, nil)
		}
		if wasSlow := w.slow; !p.put(w, h) {
			if p.add(0, 1, 0, 1); !wasSlow && p.allSlow(ctx, h.Job) {
				return nil // the next pass counts the rest
			}
		}
	}
	return nil
}

// allSlow reports whether the cluster has no other peers than the slow ones, so that the rest of the scan would move nothing.
func (p *pass) allSlow(ctx context.Context, j *job.Job) bool {
	if p.giver.Recipient == nil {
		return false
	}
	var slow []string
	for _, w := range p.workers {
		if w.slow {
			slow = append(slow, w.peer.ID)
		}
	}
	_, other := p.giver.Recipient(ctx, j, slow)
	return !other
}

func withheld(h store.Handed) bool { return h.Job.Request.Withheld != nil }

// owner returns the peer that should receive a job. Once all candidates have been skipped, it tries them all again, because one may
// have recovered.
func (p *pass) owner(ctx context.Context, j *job.Job) (Peer, bool) {
	skipped := p.skipped.list()
	peer, ok := p.giver.Peers.Owner(ctx, j, skipped)
	if !ok && len(skipped) > 0 {
		p.skipped.clear()
		peer, ok = p.giver.Peers.Owner(ctx, j, nil)
	}
	return peer, ok
}

// encodedSize estimates the size of a job on the wire, in bytes.
func encodedSize(h store.Handed) int {
	r := &h.Job.Request
	n := 512 + len(r.Body) + len(r.URL) + len(r.WebhookURL) + len(h.Payload) + 64*len(h.State.Attempts)
	for _, hd := range r.Headers {
		n += len(hd.Name) + len(hd.Value)
	}
	for _, hd := range r.WebhookHeaders {
		n += len(hd.Name) + len(hd.Value)
	}
	if h.State.Result != nil {
		n += len(h.State.Result.Body) + len(h.State.Result.Headers)
	}
	return n
}

// counts holds the totals of a pass.
type counts struct {
	mu     sync.Mutex // guards the fields below
	handed int
	left   int
	doubt  int
	later  int // jobs among left and doubt that another pass may transfer
}

func (c *counts) add(handed, left, doubt, later int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.handed += handed
	c.left += left
	c.doubt += doubt
	c.later += later
}
