package api

import (
	"context"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// rerunsPath starts the path at which a node asks whether a rerun has certain headers. Only its node can compare them,
// because no response shows a secret.
const rerunsPath = "/internal/reruns/"

// claimRedrive returns what the other copies of a job show. Unless it fails, the caller has the only claim to the job,
// and must delete it. Each node makes its claim before it asks the others, so two cannot both miss the other's.
func (h *handler) claimRedrive(ctx context.Context, id job.ID) (redrivenJobs, error) {
	for pause := 50 * time.Millisecond; pause < 15*time.Second; pause *= 2 {
		if _, taken := h.redriveClaims.LoadOrStore(id, nil); !taken {
			if found := h.redrivenIn(ctx, h.scopeOfCopies(), []job.ID{id}); found.Claims == 1 && ctx.Err() == nil {
				return found, nil
			}
			h.redriveClaims.Delete(id)
		}
		if !ctxtime.Sleep(ctx, rand.N(pause)) { //nolint:gosec // jitter
			break
		}
	}
	return redrivenJobs{}, fault.New(fault.Unavailable, "another request is redriving job %s", id)
}

func alreadyRedriven(id job.ID) error {
	return fault.New(fault.Conflict, "job %s has been redriven already", id)
}

// serveOnce is serve for a client's request, which must create at most one job however many nodes have a copy.
func (d redriveRequest) serveOnce(h lookup, w http.ResponseWriter, r *http.Request) int {
	id, err := idOf(r)
	if err != nil {
		return h.fail(w, r, err)
	}
	if s, err := h.Jobs.Get(r.Context(), id); err == nil && (d.again || s.State.RedrivenAs.IsZero()) {
		return d.serveCopy(h, w, r, id)
	}
	return d.serve(h, w, r)
}

// serveCopy redrives this node's copy of a job, unless another copy has a later rerun. A request with again then goes
// to that copy, because another region sends it to all of them.
func (d redriveRequest) serveCopy(h lookup, w http.ResponseWriter, r *http.Request, id job.ID) int {
	found, err := h.claimRedrive(r.Context(), id)
	if err != nil {
		return h.fail(w, r, err)
	}
	release := sync.OnceFunc(func() { h.redriveClaims.Delete(id) })
	defer release()
	s, _ := h.Jobs.Get(r.Context(), id) // serve reports an error
	switch latest := slices.Max(append(found.Reruns, "")); {
	case latest != "" && !d.again:
		release()
		return d.repeat(h.handler, w, r, latest)
	case latest > s.State.RedrivenAs.String():
		release()
		return h.forwardJobLookup(w, d.forPeer(r), id, fault.New(fault.NotFound, "job not found"))
	}
	return d.serve(h, w, r)
}

// repeat responds to a repeated redrive with the receipt of the job's rerun, which may be on any node.
func (d redriveRequest) repeat(h *handler, w http.ResponseWriter, r *http.Request, rerun string) int {
	ctx, cancel := context.WithCancel(context.Background()) // a peer's context would keep the lookups on this node
	defer cancel()
	defer context.AfterFunc(r.Context(), cancel)()
	id, _ := job.ParseID(rerun) // a node has formatted it
	own := withPath(r.WithContext(ctx), rerunsPath+rerun+"/redrive")
	own.Header = make(http.Header)
	own.Body = http.NoBody
	own.SetPathValue("id", rerun)
	found, status := h.findJobOrFail(w, own, id)
	if status != 0 {
		return status
	}
	conflict := func(why string) int {
		return h.fail(w, r, fault.New(fault.Conflict,
			"job %s has been redriven as %s, %s; again=true runs it once more", r.PathValue("id"), rerun, why))
	}
	if found.Status == "" {
		return conflict("which has expired or was deleted")
	}
	if !d.changes.Empty() {
		o := jobOutcome{bufferedResponse: &bufferedResponse{header: make(http.Header)}}
		switch o.status = h.withSecondLookup(d.compare)(o, own); o.status {
		case http.StatusOK:
		case http.StatusConflict:
			return conflict("with other headers")
		case http.StatusNotFound:
			return conflict("which has expired or was deleted")
		default:
			return o.relay(w)
		}
	}
	got := receipt{JobID: rerun, Status: found.Status, Duplicate: true, RedriveOf: r.PathValue("id")}
	return writeJSON(w, http.StatusOK, got)
}

// compareRerun serves POST rerunsPath.
func (h *handler) compareRerun(w http.ResponseWriter, r *http.Request) int {
	d, err := h.readHeaderChanges(w, r)
	if err != nil {
		return h.fail(w, r, err)
	}
	return h.withSecondLookup(d.compare)(w, r)
}

// compare responds with 200 if the job in the request's path is a rerun that has d's headers, and otherwise with 409.
func (d redriveRequest) compare(h lookup, w http.ResponseWriter, r *http.Request) int {
	id, err := idOf(r)
	if err != nil {
		return h.fail(w, r, err)
	}
	s, err := h.Jobs.Get(r.Context(), id)
	switch {
	case err != nil:
		return h.forwardJobLookup(w, d.forPeer(r), id, err)
	case s.Job.RedriveOf.IsZero() || !d.changes.AppliedTo(&s.Job.Request):
		return h.fail(w, r, fault.New(fault.Conflict, "job %s has other headers", id))
	}
	return writeJSON(w, http.StatusOK, struct{}{})
}
