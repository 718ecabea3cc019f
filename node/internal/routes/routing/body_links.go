package routing

import (
	"net/http"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/provider/contentcoding"
	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
)

// staleHeaders describe the target's bytes, and not a rewritten body. Without an attempt's number, a client does not resume the body
// at an offset, which the node would count in the target's bytes.
var staleHeaders = []string{
	"Content-Length", "Content-Encoding", "Content-Md5", "Content-Digest", "Repr-Digest", "Digest", "X-Aqueduct-Attempt", "X-Aquifer-Attempt",
}

// bodyRewriter passes a body on decoded and with other links, as it arrives.
type bodyRewriter struct {
	links   *modelapi.LinkRewriter
	decoder *contentcoding.Decoder // nil unless the body is compressed
}

// rewriterFor returns the rewriter of the response's body and adapts the headers, or returns nil if SDKs follow no link in the body.
func (w *LinkWriter) rewriterFor(status int) *bodyRewriter {
	if w.r.URL == nil { // a hop, whose first node has the client
		return nil
	}
	header := w.Header()
	links, ok := modelapi.LinksOf(w.r)
	mayHaveLinks := ok && status == http.StatusOK
	if !mayHaveLinks || !strings.HasPrefix(header.Get("Content-Type"), "application/json") {
		return nil
	}
	base := clientOrigin(w.r) + w.routePath() + strings.TrimPrefix(w.r.URL.EscapedPath(), Prefix+w.route.Name)
	b := &bodyRewriter{links: links.Rewriter(w.ResponseWriter, base)}
	if codings := contentcoding.Of(header); codings != nil {
		b.decoder = contentcoding.NewDecoder(b.links, codings)
	}
	for _, name := range staleHeaders {
		delete(header, name)
	}
	return b
}

func (b *bodyRewriter) add(p []byte) error {
	if b.decoder == nil {
		_, err := b.links.Write(p)
		return err
	}
	b.decoder.Add(p, false)
	return b.decoder.Err()
}

func (b *bodyRewriter) end() error {
	if b.decoder != nil {
		b.decoder.Add(nil, true)
		b.decoder.Close()
		if err := b.decoder.Err(); err != nil {
			return err
		}
	}
	return b.links.Close()
}
