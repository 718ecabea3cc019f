package inheritance

import (
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/recovery"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

var errNotStored = errors.New("the node cannot store them now")

// Routes returns the routes with which an operator adopts or drops all held jobs.
func (h *Heir) Routes() []mux.Route {
	return []mux.Route{
		{Pattern: "POST /cluster/held/adopt", Access: mux.Admin, Handler: h.releaseAll(true)},
		{Pattern: "POST /cluster/held/drop", Access: mux.Admin, Handler: h.releaseAll(false)},
	}
}

func (h *Heir) releaseAll(adopt bool) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		h.sem <- struct{}{}
		defer func() { <-h.sem }()
		jobs := h.Held()
		h.isCopy.CompareAndSwap(false, !adopt)
		for _, n := range h.identity.Former {
			if err := h.release(r.Context(), n, adopt); err != nil {
				w.Header().Set("Retry-After", "1")
				httpjson.Error(w, http.StatusServiceUnavailable, "jobs of node "+n.ID+" are still held: "+err.Error())
				return
			}
		}
		httpjson.Write(w, http.StatusOK, map[string]int{"jobs": jobs})
	}
}

// release deletes the held jobs of a node, and first adopts them if adopt is set.
func (h *Heir) release(ctx context.Context, n Node, adopt bool) error {
	before := h.Held()
	for page, err := range h.pages(ctx, n) {
		if err == nil && adopt {
			err = h.adopt(ctx, n, page)
		}
		if err != nil {
			return err
		}
		for i := range page {
			page[i].Value = nil
		}
		if err := h.Store.WritePairs(ctx, page); err != nil {
			return err
		}
		h.held.Add(-int64(len(page)))
	}
	h.Logger.Info("released the jobs of the store's former node", "former_node", n.ID, "jobs", before-h.Held(), "adopted", adopt)
	return h.Store.Sync(ctx)
}

// adopt stores and queues the jobs of a page that neither Valkey nor a member has. It may be repeated.
func (h *Heir) adopt(ctx context.Context, n Node, page []store.Pair) error {
	work, err := decode(page)
	if err != nil {
		return err
	}
	if h.Copies != nil {
		if work, err = h.Copies.NeverCopied(ctx, n.ID, work); err != nil {
			return err
		}
	}
	if h.Cluster != nil {
		work = h.Duplicates.CheckInherited(ctx, work)
		h.Announce(ctx, work)
	}
	var unfinished, failed []store.Handed
	var interrupted []job.Snapshot
	for _, found := range work {
		w := recovery.ForAdoption(ctx, h.Store, found, found.Job.CreatedAt, h.Recovery)
		if w.State.Crashes > found.State.Crashes {
			interrupted = append(interrupted, w.Snapshot())
		}
		if w.Finished() {
			failed = append(failed, w)
		} else {
			unfinished = append(unfinished, w)
		}
	}
	if _, err := h.Store.Import(ctx, failed); err != nil {
		return err
	}
	verdicts, err := h.Taker.Take(ctx, unfinished, 0)
	if slices.Contains(verdicts, handoff.Refused) || slices.Contains(verdicts, store.Taken) {
		return errNotStored
	}
	if err == nil {
		h.Interrupted.Report(ctx, interrupted...)
	}
	return err
}
