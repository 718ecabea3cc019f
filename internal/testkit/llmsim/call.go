package llmsim

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

// A Call is one request and the description of its response.
type Call struct {
	// The server sets these from the request.
	Request     *http.Request // its body has been read
	Model       string
	Prompt      string // the first message, if it is plain text
	MaxTokens   int
	Stream      bool
	StreamUsage bool // the client asks for the usage at the end of a stream

	// The model's Limiter and Generate set these.
	Header       http.Header
	ID           string
	Text         []string // a stream has an event for each piece
	InputTokens  int
	OutputTokens int
	Delay        time.Duration // before the generation starts
	Generation   time.Duration // spread evenly over the writes of a stream; the headers leave with the first
	Gzip         bool

	release func() // frees what the Limiter has reserved, if anything
}

// A Format is the wire format of an API's successful calls.
type Format interface {
	// Match reports whether the API serves the path, and returns the model if the path names one.
	Match(path string) (model string, ok bool)
	// Body returns a plain response.
	Body(*Call) string
	// Events returns a streamed response, with an element for each write.
	Events(*Call) []string
}

func (s *Server) readCall(w http.ResponseWriter, r *http.Request) (*Call, error) {
	model, ok := s.Format.Match(r.URL.Path)
	if !ok {
		return nil, fmt.Errorf("unknown path %q", r.URL.Path)
	}
	raw, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, fmt.Errorf("read the body: %w", err)
	}
	if err := s.authenticate(r, raw); err != nil {
		return nil, err
	}
	var body struct {
		Model               string
		Messages            []struct{ Content any }
		MaxTokens           int `json:"max_tokens"`
		MaxCompletionTokens int `json:"max_completion_tokens"`
		Stream              bool
		StreamOptions       struct {
			IncludeUsage bool `json:"include_usage"`
		} `json:"stream_options"`
	}
	if len(raw) > 0 {
		if err := json.Unmarshal(raw, &body); err != nil {
			return nil, fmt.Errorf("read the body: %w", err)
		}
	}
	c := &Call{
		Request: r, Model: cmp.Or(model, body.Model), MaxTokens: cmp.Or(body.MaxTokens, body.MaxCompletionTokens),
		Stream: body.Stream || r.URL.Query().Get("alt") == "sse", StreamUsage: body.StreamOptions.IncludeUsage,
		Header: w.Header(), ID: "1",
	}
	if len(body.Messages) > 0 {
		c.Prompt, _ = body.Messages[0].Content.(string)
	}
	return c, nil
}

func (s *Server) authenticate(r *http.Request, body []byte) error {
	if _, signed := s.Format.(Bedrock); signed {
		return verifySignature(r, body, s.APIKey)
	}
	if !strings.HasSuffix(Credentials(r), s.APIKey) {
		return errors.New("wrong API key")
	}
	return nil
}

// Credentials returns the values of the headers in which the providers take an API key or a signature.
func Credentials(r *http.Request) string {
	return r.Header.Get("Authorization") + r.Header.Get("X-Api-Key") + r.Header.Get("X-Goog-Api-Key")
}

// finish ends the call's reservation. It may be called again.
func (c *Call) finish() {
	if c.release != nil {
		c.release()
		c.release = nil
	}
}

// quote returns the concatenated pieces as a JSON string.
func quote(pieces ...string) string {
	quoted, _ := json.Marshal(strings.Join(pieces, "")) // a string always encodes
	return string(quoted)
}
