package fleet

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
)

// serveForget accepts what a node has lost with its former stores, and gives up what it holds if it is absent.
func (s *Service) serveForget(w http.ResponseWriter, r *http.Request) {
	e, known := s.Census.Find(r.PathValue("node"))
	if !known && e.ID != s.NodeID {
		httpjson.Error(w, http.StatusNotFound, fmt.Sprintf("node must be the ID of a node that the fleet has seen in the last 24 hours, got %.64q", e.ID))
		return
	}
	loss := s.Census.AcceptLoss(e.Region, e.ID)
	forgotten := client.ForgottenNode{
		Node: e.ID, Jobs: loss.Jobs, Transcripts: loss.Transcripts, ReportedAt: loss.ReportedAt,
	}
	err := s.checkForgettable(r.Context(), e)
	var tookOver bool
	if err == nil && s.TakeOverBeforeForget != nil && e.Region == s.Census.Region && !e.Has(census.Released) {
		tookOver, err = s.TakeOverBeforeForget(r.Context(), e.ID)
	}
	switch {
	case err == nil:
		evidence := census.Released | census.Dead
		if !e.Has(census.Released) {
			evidence |= census.Forgotten
		}
		s.Census.Record(evidence, e.Region, e.ID)
		if tookOver || e.Has(census.TakenOver) {
			e.Jobs, e.Transcripts = e.Uncopied, e.UncopiedTranscripts
		}
		forgotten.Jobs += e.Jobs
		forgotten.Transcripts += e.Transcripts
		forgotten.ReportedAt = e.At
	case loss.IsZero():
		httpjson.Error(w, http.StatusConflict, err.Error())
		return
	default:
		forgotten.Returned = true
	}
	s.Census.Flush(r.Context())
	httpjson.Write(w, http.StatusOK, forgotten)
}

func (s *Service) checkForgettable(ctx context.Context, e census.Entry) error {
	if s.Census.Cluster == nil || e.Region != s.Census.Region {
		if e.Fresh(time.Now()) && !e.Stopped {
			return fmt.Errorf("node %q has reported in the last 30 s, and may be running; stop it, and try again after that time", e.ID)
		}
	} else if responds, _ := s.Census.Probe(ctx, e.ID, e.Address); responds {
		return fmt.Errorf("node %q is running; stop it before you forget it", e.ID)
	}
	if e.ID == s.NodeID {
		return fmt.Errorf("node %q is running, and cannot forget itself", e.ID)
	}
	mayHaveCopies := e.AtHolder && e.Jobs > e.Uncopied && !e.Has(census.TakenOver|census.Released)
	if last, _ := census.LastOf(s.Census.Entries(), e.Region); mayHaveCopies && e.Region != s.Census.Region && last.Fresh(time.Now()) {
		return fmt.Errorf("node %q has copies that only the nodes of region %s know; send the command to one of those", e.ID, e.Region)
	}
	if s.Copies != nil {
		if waiting, _ := s.Copies(ctx, e.Region, e.ID); waiting > 0 {
			return fmt.Errorf("node %q has jobs with copies (%d), which can still run; first run `aquifer cluster takeover %s`",
				e.ID, waiting, display.ShellWord(e.ID))
		}
	}
	return ctx.Err()
}
