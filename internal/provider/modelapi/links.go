package modelapi

import (
	"encoding/json/jsontext"
	"io"
	"net/http"
	"slices"
	"strings"
)

// maxLinkBytes limits the string that a LinkRewriter holds back.
const maxLinkBytes = 8 << 10

// Links describes the URLs in a JSON response that an official SDK requests with its API key.
//
// Other URLs must stay as they are. Gemini's and Replicate's SDKs, for example, send the URL of a file back to the provider.
type Links struct {
	names []string
	// maxDepth excludes the members of nested objects, which hold the user's own data.
	maxDepth int
	// collection is the part that the request's path shares with each link.
	collection string
}

var (
	batchLinks = []string{"results_url"}
	pageLinks  = []string{"next", "previous"}
)

// LinksOf reports whether the response to a request may have such URLs.
func LinksOf(r *http.Request) (_ Links, ok bool) {
	const batches = "/messages/batches"
	switch path := r.URL.Path; {
	case r.Method == http.MethodHead:
	case strings.Contains(path, batches) && !strings.HasSuffix(path, "/results"): // Anthropic: a batch, or a list of them
		return Links{batchLinks, 2, batches}, true
	case r.Method == http.MethodGet && strings.HasPrefix(r.UserAgent(), "replicate"): // Replicate: any list
		return Links{pageLinks, 1, path[max(strings.LastIndexByte(path, '/'), 0):]}, true
	}
	return Links{}, false
}

// Rewriter returns a writer that passes a body on to w, with links that lead where the request went. requestURL has no query. The
// host of a link does not matter, because the provider may be behind a gateway.
func (l Links) Rewriter(w io.Writer, requestURL string) *LinkRewriter {
	r := &LinkRewriter{links: l, w: w, base: requestURL}
	if at := strings.LastIndex(requestURL, l.collection); at >= 0 {
		r.base = requestURL[:at+len(l.collection)]
	}
	return r
}

// LinkRewriter rewrites the links in JSON text that arrives in pieces. It changes no other byte, and validates nothing.
type LinkRewriter struct {
	links Links
	w     io.Writer
	base  string // the client's URL of the collection

	tokens  stringTokenizer
	depth   int
	holding bool   // the current string is a link
	link    []byte // its text so far, with the opening quote
	out     []byte
}

// Write implements io.Writer.
func (r *LinkRewriter) Write(p []byte) (int, error) {
	r.out = r.out[:0]
	for _, c := range p {
		r.add(c)
	}
	_, err := r.w.Write(r.out)
	return len(p), err
}

// Close writes the rest of a text that ends within a link.
func (r *LinkRewriter) Close() (err error) {
	if r.holding {
		_, err = r.w.Write(r.link)
	}
	return err
}

func (r *LinkRewriter) add(c byte) {
	t := &r.tokens
	outside := !t.inString
	t.add(c)
	switch {
	case outside && c == '{':
		r.depth++
	case outside && c == '}':
		r.depth--
	case outside && c == '"':
		r.holding = t.afterColon && r.depth <= r.links.maxDepth && slices.Contains(r.links.names, string(t.name))
		r.link = r.link[:0]
	}
	if !r.holding {
		r.out = append(r.out, c)
		return
	}
	if r.link = append(r.link, c); !t.inString || len(r.link) > maxLinkBytes {
		r.out, r.holding = r.appendLink(r.out), false
	}
}

// appendLink appends the string that was held back, rewritten if it is a link into the collection.
func (r *LinkRewriter) appendLink(out []byte) []byte {
	text, err := jsontext.AppendUnquote(nil, r.link)
	link := string(text)
	path, _, _ := strings.Cut(link, "?")
	at := strings.LastIndex(path, r.links.collection)
	if err != nil || at < 0 || !strings.HasPrefix(link, "http") {
		return append(out, r.link...)
	}
	out, _ = jsontext.AppendQuote(out, r.base+link[at+len(r.links.collection):]) // replaces invalid UTF-8
	return out
}
