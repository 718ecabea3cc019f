package jobs_test

import (
	"bytes"
	"context"
	"crypto/ecdh"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/base64"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"

	"github.com/aquifer-fleet/aquifer/node/l8"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// l8Receiver is the exported verifier behind a scripted server.
type l8Receiver struct {
	*l8.Receiver

	mu       sync.Mutex // guards accepted
	accepted []string
}

// requireL8 makes a server accept only deliveries that the stage's node has signed.
func requireL8(s *fixture.Stage, server *nodetest.Server, encrypted bool) *l8Receiver {
	s.T.Helper()
	c := l8.Config{Senders: func(ctx context.Context, _ bool) ([]ed25519.PublicKey, error) {
		m, err := s.Node.Client().L8Metadata(ctx)
		key, _ := base64.StdEncoding.DecodeString(m.PublicKey)
		return []ed25519.PublicKey{key}, err
	}}
	if encrypted { // the key is read once, because a stopping node also delivers
		keys, _ := c.Senders(s.T.Context(), false)
		c.Senders = l8.StaticKeys(keys...)
		c.EncryptionKey, _ = ecdh.X25519().GenerateKey(rand.Reader)
	}
	_, c.Key, _ = ed25519.GenerateKey(rand.Reader)
	receiver, err := l8.NewReceiver(c)
	if err != nil {
		s.T.Fatal(err)
	}
	r := &l8Receiver{Receiver: receiver}
	server.Answer(r.reply)
	server.AnswerL8(r.reply)
	return r
}

func (r *l8Receiver) reply(req nodetest.Request) nodetest.Reply {
	in, w := httptest.NewRequestWithContext(context.Background(), req.Method, req.Path, bytes.NewReader(req.Body)), httptest.NewRecorder()
	in.Header = req.Header
	r.Handler(http.HandlerFunc(func(_ http.ResponseWriter, req *http.Request) {
		body, _ := io.ReadAll(req.Body)
		r.mu.Lock()
		defer r.mu.Unlock()
		r.accepted = append(r.accepted, string(body))
	})).ServeHTTP(w, in)
	return nodetest.Status(w.Code).Body(w.Body.String())
}

// payloads returns the verified and decrypted bodies so far.
func (r *l8Receiver) payloads() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.accepted)
}

// deliver runs a job, checks that its webhook is delivered in one attempt, and returns the last request to the receiver.
func deliver(s *fixture.Stage) nodetest.Request {
	s.T.Helper()
	fixture.WantStory(s.T, s.Settled(s.Submit()), "completed 200: 200; delivered after 1")
	all := s.Receiver.Requests()
	return all[len(all)-1]
}

func wantProbes(s *fixture.Stage, server *nodetest.Server, n int) {
	s.T.Helper()
	if got := server.Probes(); got != n {
		s.T.Errorf("%d probes, want %d", got, n)
	}
}

func always(reply nodetest.Reply) func(nodetest.Request) nodetest.Reply {
	return func(nodetest.Request) nodetest.Reply { return reply }
}
