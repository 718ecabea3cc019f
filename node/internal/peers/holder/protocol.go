package holder

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Path is the route at which a member serves all requests about copies. One that keeps none responds with 404.
const Path = "/internal/cluster/copies"

const (
	// callTimeout bounds a request, which gets another second for each slowBytes that it or its response may have.
	callTimeout = 2 * time.Second
	slowBytes   = 4 << 20
)

// request is the CBOR body of a request to Path. Exactly one field after Node is set.
type request struct {
	// Node is the ward that the request is about.
	Node       string                `cbor:"1,keyasint,omitzero"`
	Report     *report               `cbor:"2,keyasint,omitempty"`
	Renew      *renewal              `cbor:"3,keyasint,omitempty"`
	Release    *replication.Lease    `cbor:"4,keyasint,omitempty"`
	Write      *replication.Batch    `cbor:"5,keyasint,omitempty"`
	Page       *pageRequest          `cbor:"6,keyasint,omitempty"`
	ClearTaken []replication.Version `cbor:"7,keyasint,omitempty"`
	Find       *query                `cbor:"8,keyasint,omitempty"`
	TakeOver   *takeoverRequest      `cbor:"9,keyasint,omitempty"`
}

type pageRequest struct {
	List  listing `cbor:"1,keyasint"`
	After job.ID  `cbor:"2,keyasint,omitzero"`
}

// response has the field that belongs to its request, unless Error is set.
type response struct {
	// Error is the text of a failure, and Code is one more than its index in knownErrors, or 0.
	Error    string                `cbor:"1,keyasint,omitzero"`
	Code     int                   `cbor:"2,keyasint,omitzero"`
	Report   *report               `cbor:"3,keyasint,omitempty"`
	Renewed  renewed               `cbor:"4,keyasint,omitzero"`
	Outcomes []replication.Outcome `cbor:"5,keyasint,omitempty"`
	Page     page                  `cbor:"6,keyasint,omitzero"`
	Answer   answer                `cbor:"7,keyasint,omitzero"`
	Progress takeoverProgress      `cbor:"8,keyasint,omitzero"`
}

// knownErrors lists the errors that keep their identity in a response. Add new ones at the end.
func knownErrors() []error {
	return []error{errClosed, errNewEpoch, errOldEpoch, replication.ErrNoLease, replication.ErrInUse, errRunning, errNoCopies}
}

// ServeHTTP serves Path.
func (s *Service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var q request
	if err := cbor.NewDecoder(r.Body).Decode(&q); err != nil { // the check of the signature has limited the body
		http.Error(w, "the request cannot be read: "+err.Error(), http.StatusBadRequest)
		return
	}
	got, err := s.serve(r.Context(), q)
	if err != nil {
		got = response{Error: err.Error()}
		for i, known := range knownErrors() {
			if errors.Is(err, known) {
				got.Code = i + 1
			}
		}
	}
	w.Header().Set("Content-Type", "application/cbor")
	_ = cbor.NewEncoder(w).Encode(&got) // the peer reports a response that is cut short
}

func (s *Service) serve(ctx context.Context, q request) (got response, err error) {
	switch {
	case q.Write != nil:
		got.Outcomes, err = s.store.write(ctx, q.Node, *q.Write)
	case q.Renew != nil:
		got.Renewed, err = s.store.renew(ctx, q.Node, *q.Renew, s.replicator.StaleAfter())
	case q.Report != nil:
		s.receive(q.Report)
		got.Report = s.report()
	case q.Release != nil:
		err = s.store.release(ctx, q.Node, *q.Release)
	case q.Page != nil:
		got.Page, err = s.store.page(q.Node, q.Page.List, q.Page.After)
	case q.ClearTaken != nil:
		err = s.store.clearTaken(ctx, q.Node, q.ClearTaken)
	case q.Find != nil:
		got.Answer, err = s.store.find(q.Node, *q.Find)
		got.Answer.Current = s.isCurrent(q.Node)
	case q.TakeOver != nil:
		got.Progress, err = s.serveTakeover(ctx, q.Node, *q.TakeOver)
	default:
		err = fault.New(fault.Invalid, "the request has no known operation")
	}
	return got, err
}

// call sends a request to a member, which may be this node.
func (s *Service) call(ctx context.Context, m cluster.Member, q request) (got response, _ error) {
	if m.ID == s.cfg.Self.ID {
		return s.serve(ctx, q)
	}
	body, _ := cbor.Marshal(&q) // every field can be encoded
	timeout := callTimeout + time.Second*time.Duration(len(body)/slowBytes)
	switch {
	case q.Page != nil || q.TakeOver != nil:
		timeout = longCallTimeout
	case q.Find != nil:
		timeout = findTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := s.node.Cluster.StreamTo(ctx, m, Path, body, func(r io.Reader) error { return cbor.NewDecoder(r).Decode(&got) })
	switch {
	case err != nil:
		return response{}, fmt.Errorf("member %s: %w", m.ID, err)
	case got.Code > 0 && got.Code <= len(knownErrors()):
		return response{}, knownErrors()[got.Code-1]
	case got.Error != "":
		return response{}, fmt.Errorf("member %s: %s", m.ID, got.Error)
	}
	return got, nil
}

// findTimeout is that of a member's key lookup. With less, a slow holder that responds to those would fail each query.
const findTimeout = 5 * time.Second

// longCallTimeout bounds a request for a page, which may have a large copy, and one step of a takeover.
const longCallTimeout = 30 * time.Second
