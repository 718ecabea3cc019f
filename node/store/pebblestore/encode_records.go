package pebblestore

import "github.com/aquifer-fleet/aquifer/node/job"

// record appends v. The types that every job writes list their fields here, in the order and with the numbers of their
// struct tags. Most of their fields are empty, and finding that out by reflection took 3 to 4% of a job's CPU time.
// TestEncoderMatchesTheStructTags fails if a field is missing.
func (e *encoder) record(v any) {
	switch v := v.(type) {
	case *job.Job:
		e.job(v)
	case *job.State:
		e.state(v)
	case *job.Webhook:
		e.webhook(v)
	default:
		e.value(v)
	}
}

func (e *encoder) job(j *job.Job) {
	outer := e.begin()
	e.key(1).bytes(j.ID[:])
	e.key(2).request(&j.Request)
	e.key(3).int(j.CreatedAt)
	e.key(4).int(j.Deadline)
	optValue(e, 5, j.RedriveOf)
	optValue(e, 40, j.Inherited)
	e.optBool(6, j.Shared)
	e.optInt(7, int64(j.Moves))
	e.optBool(8, j.Direct)
	e.optBool(9, j.DirectOnly)
	e.optBool(17, j.OrderSync)
	e.optBool(30, j.OrderHeld)
	e.optUint(16, j.OrderSeq)
	optValue(e, 41, j.Awaits)
	optValue(e, 15, j.Trace)
	e.end(outer)
}

func (e *encoder) request(r *job.Request) {
	outer := e.begin()
	e.key(1).text(r.UserID)
	e.key(2).text(r.KeyName)
	e.optInt(3, int64(r.Scope))
	e.optText(4, r.URL)
	e.optText(5, r.PoolID)
	e.key(6).text(r.Method)
	e.optHeaders(7, r.Headers)
	e.optBytes(8, r.Body)
	e.key(9).text(r.WebhookURL)
	e.optHeaders(40, r.WebhookHeaders)
	e.optInt(10, r.ExecuteBefore)
	e.key(11).int(int64(r.MaxRetries))
	e.key(12).int(r.TimeoutMS)
	optValue(e, 14, r.WebhookMaxRetries)
	e.optInt(15, r.ExecuteAfter)
	optValue(e, 17, r.Cost)
	e.optText(42, r.OrderKey)
	e.optText(45, r.Group)
	e.optText(46, r.After)
	e.optText(19, r.Route)
	e.optBool(20, r.Relayed)
	e.optBool(21, r.Attached)
	e.optBool(41, r.Confined)
	e.optBool(43, r.PublicOnly)
	if r.Call != nil {
		e.key(27).call(r.Call)
	}
	e.optBool(13, r.DefaultRetries)
	e.optBool(26, r.KeyHashed)
	e.optBool(29, r.StreamResponse)
	e.optInt(30, int64(r.Priority))
	optValue(e, 28, r.Withheld)
	optValue(e, 31, r.BatchLine)
	e.optText(32, r.RecordOwner)
	optValue(e, 44, r.Submitted)
	e.end(outer)
}

func (e *encoder) call(c *job.Call) {
	outer := e.begin()
	e.key(1).text(c.Resource)
	e.optInt(2, int64(c.Class))
	e.optInt(30, int64(c.Subject))
	optValue(e, 3, c.InputTokens)
	optValue(e, 4, c.MaxOutputTokens)
	e.optInt(5, c.StartBy)
	e.optUint(6, c.Affinity)
	e.optText(7, c.Credentials)
	e.optText(8, c.Model)
	e.optBool(11, c.Crossed)
	e.optBool(12, c.Spilled)
	e.optBool(20, c.RouteQueue)
	e.optBool(21, c.Plain)
	e.optBool(22, c.Streamed)
	e.optBool(31, c.ExactPath)
	optValue(e, 32, c.Offer)
	e.optUint(9, c.Object)
	e.optText(10, c.Issuer)
	e.end(outer)
}

func (e *encoder) state(s *job.State) {
	outer := e.begin()
	e.key(1).text(string(s.Status))
	e.optInt(2, int64(s.Tried))
	e.optInt(3, int64(s.Crashes))
	if len(s.Attempts) > 0 {
		e.key(4).head(majorArray, uint64(len(s.Attempts)))
		for i := range s.Attempts {
			e.attempt(&s.Attempts[i])
		}
	}
	e.optUint(5, uint64(s.Order))
	e.optInt(6, s.DueAt)
	e.optInt(7, s.EndedAt)
	e.optText(8, s.Reason)
	if s.Result != nil {
		e.key(9).result(s.Result)
	}
	e.optInt(10, s.ExpiresAt)
	e.optInt(16, s.HistoryFrom)
	e.optInt(17, s.KeyUntil)
	e.optBool(18, s.KeyLapsed)
	e.optBool(11, s.Direct)
	e.optInt(12, s.ThrottledAt)
	e.optInt(13, int64(s.Uncharged))
	e.optBool(14, s.Committed)
	e.optInt(23, int64(s.WaitReason))
	optValue(e, 15, s.RedrivenAs)
	e.optBytes(20, s.Progress)
	e.end(outer)
}

func (e *encoder) attempt(a *job.Attempt) {
	outer := e.begin()
	e.key(1).int(int64(a.Number))
	e.key(2).int(a.StartedAt)
	e.key(3).int(a.DurationMS)
	e.optInt(4, int64(a.Status))
	e.optText(5, string(a.Error))
	e.optBool(6, a.Late)
	e.optInt(7, a.RetryWaitMS)
	e.optBool(8, a.MaybeExecuted)
	e.optBool(10, a.Asked)
	e.optInt(20, int64(a.WaitReason))
	e.optInt(12, int64(a.InputTokens))
	e.optInt(13, int64(a.OutputTokens))
	e.optText(9, a.RetryAfter)
	e.optText(11, a.Member)
	e.end(outer)
}

func (e *encoder) result(r *job.Result) {
	outer := e.begin()
	e.key(1).int(int64(r.Status))
	e.optText(2, r.ContentType)
	e.optBytes(3, r.Body)
	e.optBool(4, r.Truncated)
	e.optBool(5, r.Partial)
	e.optInt(6, r.Length)
	e.optText(7, string(r.Headers))
	e.optText(8, r.Rest)
	e.end(outer)
}

func (e *encoder) webhook(w *job.Webhook) {
	outer := e.begin()
	e.key(1).text(string(w.State))
	e.optInt(2, int64(w.Attempts))
	e.optInt(3, int64(w.LastStatus))
	e.optInt(4, w.DeliveredAt)
	e.optText(5, string(w.LastError))
	e.optUint(6, uint64(w.Order))
	e.optInt(7, w.DueAt)
	e.optText(8, w.LastLocation)
	e.optInt(20, int64(w.Uncharged))
	e.optInt(21, w.DownSince)
	e.optInt(9, w.FailedAt)
	e.end(outer)
}

func (e *encoder) optHeaders(key uint64, headers []job.Header) {
	if len(headers) == 0 {
		return
	}
	e.key(key).head(majorArray, uint64(len(headers)))
	for _, h := range headers {
		outer := e.begin()
		e.key(1).text(h.Name)
		e.key(2).text(h.Value)
		e.end(outer)
	}
}
