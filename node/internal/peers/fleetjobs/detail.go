package fleetjobs

import (
	"bytes"
	"io"

	"github.com/aquifer-fleet/aquifer/internal/provider/contentcoding"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/resultbody"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/bodymem"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Detail is the JSON form of a job in GET /jobs/{id}.
type Detail struct {
	Summary
	Headers  map[string]string `json:"headers"`           // secrets redacted
	Waiting  *waiting          `json:"waiting,omitempty"` // absent unless the job waits
	Attempts []attemptView     `json:"attempts"`
	Result   *ResultView       `json:"result,omitempty"` // absent until the job has ended

	WebhookHeaders map[string]string `json:"webhook_headers,omitempty"` // secrets redacted
	FinalURL       string            `json:"final_url,omitempty"`       // absent without a redirect
}

type attemptView struct {
	Number         int            `json:"number"`
	StartedAt      int64          `json:"started_at"`
	DurationMS     int64          `json:"duration_ms"`
	ResponseStatus int            `json:"response_status"` // 0: no response
	Error          job.ErrorClass `json:"error,omitempty"`
	Late           bool           `json:"late,omitempty"`
	MaybeExecuted  bool           `json:"maybe_executed,omitempty"`
	RetryAfter     string         `json:"retry_after,omitempty"` // as the target sent it
	RetryWaitMS    int64          `json:"retry_wait_ms,omitempty"`
	MemberID       string         `json:"member_id,omitempty"` // the pool member that got the request
	InputTokens    int            `json:"input_tokens,omitempty"`
	OutputTokens   int            `json:"output_tokens,omitempty"`
}

// ResultView is the JSON form of a finished job's result.
type ResultView struct {
	ResponseStatus int                 `json:"response_status"` // 0: no response
	ContentType    string              `json:"content_type"`
	Body           string              `json:"body"`
	BodyEncoding   string              `json:"body_encoding,omitempty"`
	BodyTruncated  bool                `json:"body_truncated"`
	Headers        job.ResponseHeaders `json:"headers,omitzero"`
	// DecodedBody is the text of a compressed Body, and DecodedTruncated is set if it is only the start.
	DecodedBody      string `json:"decoded_body,omitzero"`
	DecodedTruncated bool   `json:"decoded_truncated,omitzero"`
}

func (s *Service) detailOf(snap job.Snapshot) Detail {
	v := Detail{Summary: s.summaryOf(snap), Headers: snap.Job.Request.Shown()}
	v.Attempts = make([]attemptView, len(snap.State.Attempts))
	v.FinalURL = snap.State.ResponseHeaders().Get(dispatch.FinalURLHeader)
	v.WebhookHeaders = snap.Job.Request.ShownWebhookHeaders()
	for i, a := range snap.State.Attempts {
		v.Attempts[i] = attemptView{
			Number: a.Number, StartedAt: a.StartedAt, DurationMS: a.DurationMS, ResponseStatus: a.Status,
			Error: a.Error, Late: a.Late, MaybeExecuted: a.MaybeExecuted, RetryAfter: a.RetryAfter,
			RetryWaitMS: a.RetryWaitMS, MemberID: a.Member,
			InputTokens: int(a.InputTokens), OutputTokens: int(a.OutputTokens),
		}
	}
	return v
}

// resultOf returns the JSON form of a finished job's result. Its fields are empty if there was no response.
func (s *Service) resultOf(snap job.State, body *resultbody.Body, memory *bodymem.Account) *ResultView {
	shown := snap.Result.Show(nil)
	v := &ResultView{
		ResponseStatus: snap.ResponseStatus(), Body: shown.Body, BodyEncoding: shown.BodyEncoding,
		BodyTruncated: shown.BodyTruncated, Headers: snap.ResponseHeaders(),
	}
	if snap.Result != nil {
		v.ContentType = snap.Result.ContentType
		v.DecodedBody, v.DecodedTruncated = s.decodedBody(snap.Result, body, memory)
	}
	return v
}

// maxDecodedBody limits the decoded text of a stored body, which may be a thousand times its size.
const maxDecodedBody = 1 << 20

// decodedBody returns the text of a compressed result, and whether that is only its start. It returns "" if the result
// is not compressed or not text. The text ends early if memory has no room for more.
func (s *Service) decodedBody(r *job.Result, whole *resultbody.Body, memory *bodymem.Account) (string, bool) {
	codings := contentcoding.Of(map[string][]string{"Content-Encoding": {r.Headers.Get("Content-Encoding")}})
	if codings == nil {
		return "", false
	}
	defer s.cfg.Decoding.Window(codings)()
	var compressed io.Reader = bytes.NewReader(r.Body)
	if whole != nil {
		compressed = whole.Reader()
	}
	decoder, err := contentcoding.NewReader(compressed, codings)
	if err != nil {
		return "", false
	}
	body, err := memory.ReadAll(io.LimitReader(decoder, maxDecodedBody+1)) // a cut body yields its start and an error
	truncated := err != nil || len(body) > maxDecodedBody || r.Truncated || r.Partial
	if text, encoding := job.Text(body[:min(len(body), maxDecodedBody)], truncated); encoding == "" && text != "" {
		return text, truncated
	}
	return "", false
}
