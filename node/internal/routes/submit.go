package routes

import (
	"context"
	"errors"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/models/promptcache"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/web/stickycookie"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// inspect sets the job.Call of a request. It decodes a compressed body within the memory budget, if anything reads it. It returns the
// prompt of a waiting client's call if the queue schedules by that. The error is that of Pools.Locate.
func (s *Service) inspect(route *routing.Route, q *job.Request, client Client) (prompt *promptcache.Call, err error) {
	tenantHints := s.cfg.Queue.HintsPerTenant(q.Target()) // also makes the target known to the queue
	encoding, _ := q.Header("Content-Encoding")
	var content []byte
	if encoding == "" || needsContent(route, q) || routing.IsUploadPack(q) { // Git compresses a body of over 1 KB
		var release func()
		content, release = s.decoding.Content(q.Body, encoding)
		defer release()
	}
	var sticky string
	if route.Sticky {
		sticky, q.Headers = stickycookie.Cut(q.Headers, route.Name)
	}
	q.Call = route.Inspect(q, content, client.Session, tenantHints)
	q.Call.Sticky, q.Call.StickyCookie = route.Sticky && q.Web, sticky
	q.Call.Offer = client.Offer
	if e := client.hop; e != nil {
		routing.MarkCrossed(q.Call, e.Affinity, e.Spilled)
	}
	if q.Call.Plain && q.Relayed {
		s.inspectMessage(route, q, content)
	}
	if route.Pool != "" {
		err = s.cfg.Pools.Locate(q, content)
	}
	if err == nil && q.Relayed && placement.NeedsHash(q) {
		if _, followed := s.cfg.Queue.PromptCache(q.Target()); followed {
			prompt = placement.NewPrompt(q, content)
		}
	}
	return prompt, err
}

// needsContent reports whether a request's body may name a model, tokens or objects that the node uses.
func needsContent(route *routing.Route, q *job.Request) bool {
	return route.MayAddressModel(q) && (route.Pool != "" || llm.UsesTokens(q.Method, q.URL))
}

// start finds or submits the job of a request. The result has a response if that job has already ended.
func (s *Service) start(ctx context.Context, route *routing.Route, client Client, sub intake.Submission) (Result, error) {
	w := s.newWaiter(route, client, sub.Request)
	if client.Retry && w.resumable() {
		resp, ok := w.takeOver(ctx)
		if ok {
			return Result{ID: w.id, Response: resp, waiter: w}, nil
		}
		w = s.newWaiter(route, client, sub.Request) // the first may have joined and left the orphan's job
	}
	receipt, err := w.submit(ctx, sub)
	res := Result{Receipt: receipt, waiter: w}
	switch {
	case err != nil && w.registered(): // the job is stored, but less durably than requested
		w.hangUp(ctx)
	case res.PayloadMismatch:
		err = errMismatch(res.ID)
	case err == nil && res.Duplicate:
		res.Response, err = w.repeat(ctx, receipt, sub.Request)
	}
	if errors.Is(err, routing.ErrOtherCaller) {
		res.ID = job.ID{}
	}
	return res, err
}

// submit passes the request to the intake. A waiting client is registered before its job can start. An attached job is stored
// without its payload.
func (w *waiter) submit(ctx context.Context, sub intake.Submission) (intake.Receipt, error) {
	cfg, q := &w.service.cfg, sub.Request
	release := cfg.Bodies.Hold(int64(len(q.Body)))
	defer release()
	sub.Isolate = true
	if !w.async {
		sub.Stored = w.register
	}
	if !w.attached {
		return w.submitKeyed(ctx, sub)
	}
	var receipt intake.Receipt
	err := w.withholding(q, func() (err error) {
		receipt, err = cfg.Submit(ctx, sub)
		return err
	})
	return receipt, err
}

// withholding calls submit while q lacks its payload. The node holds that until the job finishes, if submit has registered w.
func (w *waiter) withholding(q *job.Request, submit func() error) error {
	payloads, body := w.service.cfg.Payloads, q.Body
	spilled, err := payloads.Hold(q)
	if err != nil {
		return err
	}
	err = submit()
	if w.spilled = spilled; spilled == nil {
		q.Body = body // for Result.Movable; the job has a copy of q without it
	}
	if !w.registered() {
		payloads.Release(q)
	}
	return err
}
