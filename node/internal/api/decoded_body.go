package api

import (
	"bytes"
	"io"

	"github.com/aquifer-fleet/aquifer/internal/provider/contentcoding"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/resultbody"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/bodymem"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// maxDecodedBody limits the decoded text of a stored body, which may be a thousand times its size.
const maxDecodedBody = 1 << 20

// decodedBody returns the text of a compressed result, and whether that is only its start. It returns "" if the result is not
// compressed or not text. The text ends early if memory has no room for more.
func (h *handler) decodedBody(r *job.Result, whole *resultbody.Body, memory *bodymem.Account) (text string, truncated bool) {
	codings := contentcoding.Of(map[string][]string{"Content-Encoding": {r.Headers.Get("Content-Encoding")}})
	if codings == nil {
		return "", false
	}
	defer h.decoding.Window(codings)()
	var compressed io.Reader = bytes.NewReader(r.Body)
	if whole != nil {
		compressed = whole.Reader()
	}
	decoder, err := contentcoding.NewReader(compressed, codings)
	if err != nil {
		return "", false
	}
	body, err := memory.ReadAll(io.LimitReader(decoder, maxDecodedBody+1)) // a truncated body yields its start and an error
	truncated = err != nil || len(body) > maxDecodedBody || r.Truncated || r.Partial
	if text, encoding := job.Text(body[:min(len(body), maxDecodedBody)], truncated); encoding == "" && text != "" {
		return text, truncated
	}
	return "", false
}
