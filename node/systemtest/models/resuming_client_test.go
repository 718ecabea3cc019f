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
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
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

// doomedConn loses what arrives after a time, with an error or silently.
type doomedConn struct {
	net.Conn
	cutAt  time.Time
	silent bool
}

func (c doomedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if time.Now().Before(c.cutAt) {
		return n, err
	}
	if c.silent {
		io.Copy(io.Discard, c.Conn)
	}
	return 0, errors.New("connection cut")
}

// doomedClient returns a resuming client whose first connection is cut after a delay.
func doomedClient(t *testing.T, s *fixture.Stage, after time.Duration, silent bool) *http.Client {
	process := s.Net.Machine("caller.test").Process()
	var dialed atomic.Bool
	base := &http.Transport{DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := process.Dial(ctx, network, address)
		if err != nil || dialed.Swap(true) {
			return conn, err
		}
		return doomedConn{conn, time.Now().Add(after), silent}, nil
	}}
	t.Cleanup(base.CloseIdleConnections)
	return &http.Client{Transport: &client.ResumingTransport{Base: base}, Timeout: time.Minute}
}

func fetchText(c *http.Client, method, url, body string) (string, error) {
	req, _ := http.NewRequest(method, url, strings.NewReader(body))
	req.Header.Set("Authorization", "Bearer sk-ada")
	resp, err := c.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	return string(text), err
}

func TestResumingTransportRepeatsOnlySafeWebRequests(t *testing.T) {
	for name, c := range map[string]struct {
		method, body string
		atPort       bool
		sends        int
	}{
		"POST":       {"POST", "order", false, 1},
		"empty POST": {"POST", "", false, 1},
		"DELETE":     {"DELETE", "", false, 1},
		"own port":   {"POST", "order", true, 1},
		"GET":        {"GET", "", false, 2},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Target.Reply(nodetest.Text("done").Late(2 * time.Second))
				url := s.Node.URL() + "/via/api/orders"
				if c.atPort {
					url = "http://" + s.RoutePort() + "/trips/via/rome"
				}
				caller := doomedClient(t, s, 3*time.Second, false)
				if text, err := fetchText(caller, c.method, url, c.body); text != "done" { // net/http repeats only on a reused connection
					t.Fatalf("got %q, %v", text, err)
				}
				if text, err := fetchText(caller, c.method, url, c.body); (err == nil) != (c.sends == 2) {
					t.Errorf("after the cut: got %q, %v", text, err)
				}
				s.WantTargetRequests(1 + c.sends)
			}, fixture.OwnPort(node.Route{URL: "http://target.test/", PlainHTTP: true, Anonymous: true}))
		})
	}
}

func TestResumingTransportSurvivesASilentCut(t *testing.T) {
	text := strings.Repeat("word ", 200)
	for name, reply := range map[string]nodetest.Reply{
		"before the headers": nodetest.Text(text).Late(15 * time.Second),
		"in the body":        nodetest.Raw(streamHead + "3e8\r\n" + text + "\r\n0\r\n\r\n").Trickle(10 * time.Millisecond),
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Target.Reply(reply)
				got, err := fetchText(doomedClient(t, s, 8*time.Second, true), "POST", s.Node.URL()+"/via/api/chat", "question")
				if !strings.HasSuffix(got, text) || strings.Count(got, "word") != 200 || err != nil {
					t.Errorf("got %q, %v", got, err)
				}
				s.WantTargetRequests(1)
			}, fixture.Route(0))
		})
	}
}

func TestEveryNodeFindsACallsResultByItsHeaders(t *testing.T) {
	fixture.RunCluster(t, "static", 5, func(t *testing.T, c *fixture.Cluster) {
		<-time.After(3 * time.Second) // the nodes exchange their summaries
		for _, apiKey := range []string{"sk-ada", "sk-bob", "sk-eve"} {
			headers := map[string]string{"Authorization": "Bearer " + apiKey, "Idempotency-Key": "k"}
			if status, _, body := c.Send(http.MethodGet, "/results/call", nil, headers); status != http.StatusNotFound {
				t.Errorf("%s before its call: got %d %s", apiKey, status, body)
			}
			c.Send(http.MethodPost, "/via/api/chat", nil, headers)
			for _, c.Node = range c.Nodes {
				status, h, body := c.Send(http.MethodGet, "/results/call", nil, headers)
				if status != http.StatusOK || h.Get("X-Aqueduct-Lookup") == "" {
					t.Errorf("%s at %s: got %d %v %s", apiKey, c.Node.Name, status, h, body)
				}
			}
		}
	}, fixture.Route(0))
}
