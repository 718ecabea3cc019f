package models_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/internal/systemtest/fixture"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// brittleConn fails after it has delivered a number of bytes.
type brittleConn struct {
	net.Conn
	left int
}

func (c *brittleConn) Read(p []byte) (int, error) {
	if c.left == 0 {
		return 0, errors.New("connection cut")
	}
	n, err := c.Conn.Read(p[:min(len(p), c.left)])
	c.left -= n
	return n, err
}

// brittleTransport's first connection breaks within a response's headers, and each later one after 50 kB.
func brittleTransport(s *fixture.Stage) http.RoundTripper {
	process, limit := s.Net.Machine("caller.test").Process(), 10
	return &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := process.Dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		defer func() { limit = 50_000 }()
		return &brittleConn{conn, limit}, nil
	}}
}

func TestResumingTransportReadsOneCallOverManyConnections(t *testing.T) {
	var text strings.Builder
	for range 10_000 {
		text.WriteString(rand.Text())
	}
	var zipped bytes.Buffer
	w := gzip.NewWriter(&zipped)
	io.WriteString(w, text.String())
	w.Close()
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for i, reply := range []nodetest.Reply{nodetest.Text(text.String()), nodetest.Text(zipped.String()).With("Content-Encoding", "gzip")} {
			s.Target.Reply(reply)
			c := http.Client{Transport: &client.ResumingTransport{Base: brittleTransport(s)}}
			resp, err := c.Post(s.Node.URL()+"/via/api/chat", "text/plain", strings.NewReader("question"))
			if err != nil {
				t.Fatal(err)
			}
			body, err := io.ReadAll(resp.Body)
			resp.Body.Close()
			if err != nil || string(body) != text.String() {
				t.Errorf("reply %d: got %d of %d bytes, error %v", i, len(body), text.Len(), err)
			}
			s.WantTargetRequests(i + 1)
		}
	}, fixture.Route(0))
}

func TestResumingTransportCancelsTheJobOfAClosedBody(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Raw(streamHead + "4\r\nlast\r\n0\r\n\r\n").Trickle(time.Second))
		c := http.Client{Transport: &client.ResumingTransport{Base: s.Transport("caller.test")}}
		resp, err := c.Get(s.Node.URL() + "/via/api/chat")
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		s.WantJobs("failed cancelled")
	}, fixture.Route(0))
}

func TestClientReadsAJobsResponseOverManyConnections(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		text := strings.Repeat("0123456789", 20_000)
		s.Target.Reply(nodetest.Status(201).Body(text).With("Content-Type", "text/csv").Late(time.Second))
		receipt, err := s.Node.Client().Submit(t.Context(), client.Submission{
			UserID: "ada", IdempotentKey: "k", Method: http.MethodGet, URL: s.Target.URL("/"), StreamResponse: true,
		})
		if err != nil {
			t.Fatal(err)
		}
		c, _ := client.New(s.Node.URL(), brittleTransport(s))
		if _, err := c.Response(t.Context(), receipt.JobID); err == nil {
			t.Fatal("the first connection did not break")
		}
		resp, err := c.Response(t.Context(), receipt.JobID)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if body, err := io.ReadAll(resp.Body); err != nil || string(body) != text || resp.Status != 201 || resp.ContentType != "text/csv" {
			t.Errorf("got %d %q with %d bytes, error %v", resp.Status, resp.ContentType, len(body), err)
		}
	})
}
