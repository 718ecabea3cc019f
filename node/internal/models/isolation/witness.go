package isolation

import (
	"context"
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/provider/objects"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Witness collects the objects in a response that another node records, in case that node dies. The goroutine that
// reads the response owns it.
type Witness struct {
	attempt *attempt
	found   []objects.Ref
}

// Witness wraps the body of the response to a marked call.
func (g *Guard) Witness(j *job.Job, resp *http.Response) *Witness {
	w := &Witness{attempt: g.newAttempt(nil, j)}
	objects.Watch(w.attempt.op, resp, func(ref objects.Ref) { w.found = append(w.found, ref) })
	return w
}

// Record makes the user the owner of the objects so far. It does nothing if w is nil.
func (w *Witness) Record() {
	if w == nil {
		return
	}
	for _, ref := range w.found {
		w.attempt.record(context.Background(), ref)
	}
	w.found = nil
}
