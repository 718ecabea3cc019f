package api

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/api/auth"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// redriveRequest is the body of a redrive.
type redriveRequest struct {
	changes job.HeaderChanges
	raw     []byte                   // for the node that has the job
	confine func(*job.Request) error // nil without a user token
	host    string                   // of the session that gets a redelivery
	again   bool                     // the job may have a rerun already
}

// readRedrive reads the body of a redrive, unless the node is draining.
func (h *handler) readRedrive(w http.ResponseWriter, r *http.Request) (redriveRequest, error) {
	if err := h.drainingFault(); err != nil {
		return redriveRequest{}, err
	}
	return h.readHeaderChanges(w, r)
}

func (h *handler) readHeaderChanges(w http.ResponseWriter, r *http.Request) (redriveRequest, error) {
	body := h.buffer()
	defer h.release(body)
	if err := h.readBody(w, r, body); err != nil {
		return redriveRequest{}, err
	}
	d := redriveRequest{raw: bytes.Clone(*body)}
	var err error
	if strings.HasSuffix(r.URL.Path, "/webhook/redrive") { // a filter could select the jobs of several hosts
		d.host, err = parseSessionHost(d.raw)
	}
	if err == nil && d.host == "" {
		d.changes, err = job.ParseHeaderChanges(*body)
	}
	if auth.Confined(r) {
		d.confine = h.confineJob
	}
	return d, err
}

// submit creates the new job for a job of this node.
func (d redriveRequest) submit(ctx context.Context, in Intake, id job.ID) (intake.Receipt, error) {
	if d.changes.Empty() && d.confine == nil && !d.again {
		return in.Redrive(ctx, id)
	}
	return in.RedriveEdited(ctx, id, d.again, func(q *job.Request) error {
		if err := checkRouteHeaders(id, q, d.changes.Headers); err != nil {
			return err
		}
		if err := d.changes.Apply(q); err != nil || d.confine == nil {
			return err
		}
		return d.confine(q)
	})
}

// checkRouteHeaders keeps a redrive from giving a route's call the headers that the route would have removed. One of them grants
// the use of the backends' API keys.
func checkRouteHeaders(id job.ID, q *job.Request, changes []job.Header) error {
	if q.Route == "" || len(changes) == 0 {
		return nil
	}
	for _, h := range changes {
		if stored, _ := q.Header(h.Name); routing.UsesBackendKeys(q) && !strings.Contains(stored, job.Redacted) {
			return fault.New(fault.Invalid, "headers may replace only the redacted headers of job %s, "+
				"which gets its API key from the route %s, got %q", id, q.Route, h.Name)
		}
		if name := strings.ToLower(h.Name); name == "host" || strings.HasPrefix(name, "x-aqueduct-") || strings.HasPrefix(name, "x-aquifer-") {
			return fault.New(fault.Invalid, "headers must not have Host or a header of the node for job %s, a route's call, got %q", id, h.Name)
		}
	}
	return nil
}

// forPeer returns the request with which the redrive goes to another node or region.
func (d redriveRequest) forPeer(r *http.Request) *http.Request {
	if d.changes.Empty() && d.host == "" {
		return r
	}
	r = r.Clone(r.Context())
	r.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(d.raw)), nil }
	return r
}
