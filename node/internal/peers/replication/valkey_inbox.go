package replication

import (
	"context"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

// adoptionWait is how long a takeover waits for the nodes that it has given copies.
const adoptionWait = 10 * time.Second

// eachPage calls handle with each page of a node's inbox, the due work first. It may repeat a copy that handle leaves there, but only
// once. An unreadable copy stays in the inbox until it expires or a node with its key reads it.
func (r *Valkey) eachPage(ctx context.Context, node string, handle func([]Copy) error) error {
	if err := (Region{r: r, keyspace: r.keyspace}).eachWorkPage(ctx, node, time.Time{}, handle); err != nil {
		return err
	}
	var unreadable int
	var firstErr error
	for offset := 0; !r.node.Draining(); {
		copies, bad, err := r.readPage(ctx, r.scripts.page, node, offset)
		if err != nil {
			return err
		}
		if len(copies)+len(bad) == 0 {
			r.SetUnreadable(node, unreadable, firstErr)
			break
		}
		if unreadable += len(bad); firstErr == nil && len(bad) > 0 {
			firstErr = bad[0]
		}
		if err := handle(copies); err != nil {
			return err
		}
		stay, err := r.count(ctx, r.scripts.countListed, appendIDs(copies, node)...)
		if err != nil {
			return err
		}
		offset += stay + len(bad)
	}
	return nil
}

func (r *Valkey) readPage(ctx context.Context, page script, node string, offset int) (_ []Copy, unreadable []error, _ error) {
	reply, err := r.run(ctx, page, node, strconv.Itoa(offset), strconv.Itoa(batchJobs), strconv.Itoa(batchBytes))
	if err != nil {
		return nil, nil, err
	}
	return r.decodePage(reply)
}

// AwaitAdoption waits until the running nodes have stored the copies in their inboxes, but only for adoptionWait.
func (r *Valkey) AwaitAdoption(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, adoptionWait)
	defer cancel()
	for range ctxtime.Rounds(ctx, r.interval()/5) {
		if n, err := r.count(ctx, r.scripts.unadopted, strconv.FormatInt(r.staleAfter(), 10)); n == 0 && err == nil {
			ctxtime.Sleep(ctx, r.interval()*3/2) // a node sees that its inbox is empty at its next renewal
			return
		}
	}
}
