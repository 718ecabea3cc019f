package models_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestRepeatedKeyNeedsEveryCredential(t *testing.T) {
	apiKey := []string{"Authorization", "Bearer key"}
	with := func(headers ...string) []string { return append(headers, apiKey...) }
	for name, c := range map[string]struct {
		first, repeat []string
		same          bool
	}{
		"other cookie":              {[]string{"Cookie", "id=ada"}, []string{"Cookie", "id=bob"}, false},
		"no cookie":                 {[]string{"Cookie", "id=ada"}, nil, false},
		"first without credentials": {nil, []string{"Cookie", "id=bob"}, false},
		"cookie beside an API key":  {with("Cookie", "id=ada"), with("Cookie", "id=bob"), false},
		"second API key":            {with("X-Api-Key", "ada"), with("X-Api-Key", "bob"), false},
		"signature":                 {[]string{"X-Signature", "ada"}, []string{"X-Signature", "bob"}, false},
		"further secret":            {with(), with("X-Auth", "bob"), false},
		"URL in a header":           {[]string{"Referer", "http://a.test/?token=ada"}, []string{"Referer", "http://a.test/?token=bob"}, false},
		"reordered cookies":         {[]string{"Cookie", "a=1; b=2"}, []string{"Cookie", "b=2", "Cookie", "a=1"}, true},
		"load balancer's cookie":    {[]string{"Cookie", "id=ada; AWSALB=1"}, []string{"Cookie", "id=ada; AWSALB=2"}, true},
		"SDK's retry":               {with("X-Stainless-Retry-Count", "0"), with("X-Stainless-Retry-Count", "1", "Cookie", "new=1"), true},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Target.Reply(nodetest.Text("private").Late(time.Second))
				for i, prefer := range []string{"", "respond-async"} {
					call := func(headers []string) *fixture.ViaCall {
						return s.StartVia(append([]string{"Idempotency-Key", fmt.Sprint(i), "Prefer", prefer}, headers...)...)
					}
					first, during := call(c.first), call(c.repeat)
					id := first.ID()
					for _, got := range []*fixture.ViaCall{during.Wait(), call(c.repeat).Wait()} {
						if c.same && (got.Status != first.Status || got.ID() != id) || !c.same && (got.Status != 422 || got.ID() != "") {
							t.Errorf("with Prefer %q: got %d %s for the job %q", prefer, got.Status, got.Body, got.ID())
						}
					}
				}
			}, fixture.Route(0))
		})
	}
}

func TestRepeatedProxyKeyNeedsEveryCredential(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("private").Late(time.Second))
		call := func(query, headers string) *fixture.ViaCall {
			body := `{"user_id": "ada", "idempotent_key": "k", "method": "GET", "url": "http://target.test/?` + query + `", "headers": {` + headers + `}}`
			return s.StartViaRequest(http.MethodPost, "/proxy", body)
		}
		first := call("key=a", `"Cookie": "id=a", "Authorization": "a"`)
		for range 2 { // during the attempt, and after it
			call("key=a", `"Cookie": "id=b", "Authorization": "a"`).Want(t, 422, "other credentials")
			call("key=a", `"Cookie": "id=a", "Authorization": "b"`).Want(t, 422, "other credentials")
			call("key=b", `"Cookie": "id=a", "Authorization": "a"`).Want(t, 422, "other credentials")
			first.Want(t, 200, "private")
		}
		call("key=a", `"cookie": "id=a", "authorization": "a", "X-Request-Id": "2"`).Want(t, 200, "private")
	})
}

func TestResponseNeedsTheCredentialsInTheHeadersOfTheCall(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		r.Target.Reply(nodetest.Text("private"))
		for _, key := range []string{"k", ""} { // without a key, the store gets no credentials
			id := r.StartViaRequest(http.MethodPost, "/via/api/chat?alt=sse&key=a%2Fb", "", "Idempotency-Key", key, "Cookie", "id=ada").ID()
			for _, r.Node = range r.Nodes {
				r.ReadResponse(id, "").Want(t, 403, "credentials")
				r.ReadResponse(id, "", "Cookie", "id=bob").Want(t, 403, "credentials")
				r.ReadResponse(id, "", "Cookie", "id=ada; new=1").WantBody(t, "private")
			}
		}
	}, fixture.Route(0))
}

func TestPeersCopyOfAResponseNeedsTheCredentialsOfTheCall(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		r.Target.Reply(nodetest.Text("private"))
		id := r.StartViaRequest(http.MethodPost, "/via/api/chat", "", "Cookie", "id=ada").ID()
		restartEach(r.Nodes)
		for _, r.Node = range r.Nodes {
			r.ReadResponse(id, "", "Cookie", "id=bob").Want(t, 403, "credentials")
			r.ReadResponse(id, "", "Cookie", "id=ada").WantBody(t, "private")
		}
	}, fixture.Route(0))
}

// cutBodies is a transport that breaks the body of each route call after its first byte.
type cutBodies struct{ http.RoundTripper }

func (c cutBodies) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := c.RoundTripper.RoundTrip(r)
	if err == nil && strings.HasPrefix(r.URL.Path, "/via/") {
		resp.Body = struct {
			io.Reader
			io.Closer
		}{io.MultiReader(io.LimitReader(resp.Body, 1), iotest.ErrReader(io.ErrUnexpectedEOF)), resp.Body}
	}
	return resp, err
}

func TestResumingTransportPresentsEveryCredential(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("private"))
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, s.Node.URL()+"/via/api/chat?key=secret", http.NoBody)
		req.Header = http.Header{"Cookie": {"id=ada"}, "X-Aqueduct-Token": {"token-of-ada"}}
		resp, err := (&client.ResumingTransport{Base: cutBodies{s.Transport("caller.test")}}).RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if body, err := io.ReadAll(resp.Body); err != nil || string(body) != "private" {
			t.Errorf("got %q, error %v", body, err)
		}
	}, fixture.Route(0), fixture.WithUserTokens)
}
