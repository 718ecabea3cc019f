package demo

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
)

// modelServer simulates an API in OpenAI's format.
func modelServer(models map[string]*llmsim.Model) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("POST /v1/chat/completions", &llmsim.Server{Format: llmsim.OpenAI{}, Models: models})
	mux.HandleFunc("GET /v1/models", func(w http.ResponseWriter, _ *http.Request) {
		var list []string
		for name := range models {
			list = append(list, fmt.Sprintf(`{"id":%q,"object":"model"}`, name))
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"object":"list","data":[%s]}`, strings.Join(list, ","))
	})
	return mux
}

// generate describes a response that streams for about half a second.
func generate(c *llmsim.Call) {
	c.Text = []string{"Water ", "finds ", "its ", "level."}
	c.InputTokens, c.OutputTokens = 200+rand.N(400), 50+rand.N(150)
	c.Generation = 300*time.Millisecond + rand.N(300*time.Millisecond)
}

// A chat is a streamed call of a model through a route.
type chat struct {
	routeURL, user, model, prompt string
}

// errStreamCut reports a response that began and did not end. SDKs do not retry such a call.
var errStreamCut = errors.New("the stream was cut")

// send makes one attempt and reads the response. It returns the response's headers.
func (c chat) send(ctx context.Context, transport http.RoundTripper) (http.Header, error) {
	body := fmt.Sprintf(`{"model":%q,"messages":[{"role":"user","content":%q}],"max_tokens":200,"stream":true,`+
		`"stream_options":{"include_usage":true}}`, c.model, c.prompt)
	return streamCall(ctx, transport, c.routeURL+"/v1/chat/completions", c.user, body)
}

// streamCall posts a model call, reads its stream to the end, and returns the response's headers.
func streamCall(ctx context.Context, transport http.RoundTripper, url, user, body string) (http.Header, error) {
	req, err := newPost(ctx, url, user, "application/json", body)
	if err != nil {
		return nil, err
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return nil, errNoResponse
	}
	defer resp.Body.Close()
	stream, err := io.ReadAll(resp.Body)
	switch {
	case resp.StatusCode != http.StatusOK:
		return nil, fmt.Errorf("the response had status %d", resp.StatusCode)
	case err != nil || !bytes.Contains(stream, []byte("data: [DONE]")):
		return nil, errStreamCut
	}
	return resp.Header, nil
}

// newPost returns a user's request to a route.
func newPost(ctx context.Context, url, user, contentType, body string) (*http.Request, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", contentType)
	req.Header.Set("Authorization", "Bearer demo")
	req.Header.Set("X-Aqueduct-User-ID", user)
	return req, nil
}

// errNoResponse stands for all errors of a connection, so that a report can count them as one cause.
var errNoResponse = errors.New("no node responded")
