package client_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// balancer responds with a status and an owner after a delay. Status 0 is a broken connection.
type balancer struct {
	status int
	owner  string
	delay  time.Duration

	client *client.Client
	mu     sync.Mutex // guards last
	last   http.Header
}

func newBalancer(t *testing.T) *balancer {
	t.Helper()
	b := &balancer{status: http.StatusCreated, owner: "node-1"}
	var err error
	if b.client, err = client.New("http://balancer", b); err != nil {
		t.Fatal(err)
	}
	return b
}

func (b *balancer) RoundTrip(r *http.Request) (*http.Response, error) {
	b.mu.Lock()
	b.last = r.Header
	b.mu.Unlock()
	<-time.After(b.delay)
	if b.status == 0 {
		return nil, errors.New("connection reset")
	}
	body := io.NopCloser(strings.NewReader(`{"job_id":"7"}`))
	header := http.Header{"X-Aquifer-Cluster-Owner": {b.owner}}
	return &http.Response{StatusCode: b.status, Header: header, Body: body}, nil
}

// wantHint submits a job, and checks which node it asks for.
func (b *balancer) wantHint(t *testing.T, s client.Submission, want string) {
	t.Helper()
	_, _ = b.client.Submit(t.Context(), s) // some tests make it fail
	for _, name := range []string{"X-Aquifer-Prefer-Node", "Fly-Prefer-Instance-Id"} {
		if got, sent := b.last[name]; sent != (want != "") || b.last.Get(name) != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
}

func TestSubmitAsksForEachUsersOwner(t *testing.T) {
	b := newBalancer(t)
	for _, returning := range []bool{false, true} {
		for _, user := range []string{"ada", "bob", ""} {
			b.owner = "node-of-" + user
			b.wantHint(t, client.Submission{UserID: user}, map[bool]string{true: b.owner}[returning])
		}
	}
}

func TestHintExpiresAMinuteAfterItWasLearned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, ada := newBalancer(t), client.Submission{UserID: "ada"}
		b.wantHint(t, ada, "")
		b.delay = 59 * time.Second
		b.wantHint(t, ada, "node-1")
		b.delay = 2 * time.Second // the response arrives after the expiry
		b.wantHint(t, ada, "node-1")
		b.wantHint(t, ada, "")
		b.wantHint(t, ada, "node-1")
	})
}

func TestHintIsDroppedAfterAFailureOrAnotherOwner(t *testing.T) {
	for _, c := range []struct {
		status int
		owner  string
	}{{0, ""}, {503, "node-1"}, {400, "node-1"}, {201, ""}, {201, "node-2"}} {
		b, ada := newBalancer(t), client.Submission{UserID: "ada"}
		b.wantHint(t, ada, "")
		b.status, b.owner = c.status, c.owner
		b.wantHint(t, ada, "node-1")
		b.wantHint(t, ada, "")
	}
}

func TestInvalidOwnerIsNoHint(t *testing.T) {
	for _, owner := range []string{"", "a\nb", "a, b", "nœud", strings.Repeat("n", 129)} {
		b := newBalancer(t)
		b.owner = owner
		b.wantHint(t, client.Submission{}, "")
		b.wantHint(t, client.Submission{}, "")
	}
}

func TestSharedKeyNeitherUsesNorChangesTheHint(t *testing.T) {
	b, ada := newBalancer(t), client.Submission{UserID: "ada"}
	shared := client.Submission{UserID: "ada", Scope: "shared"}
	b.wantHint(t, shared, "")
	b.wantHint(t, ada, "")
	b.owner = "node-2"
	b.wantHint(t, shared, "")
	b.wantHint(t, ada, "node-1")
}

func TestOwnerCacheIsBounded(t *testing.T) {
	b := newBalancer(t)
	b.wantHint(t, client.Submission{UserID: "ada"}, "")
	var group sync.WaitGroup
	for i := range 4 {
		group.Go(func() {
			for user := range 2500 {
				s := client.Submission{UserID: fmt.Sprint(i, "-", user)}
				if _, err := b.client.Submit(t.Context(), s); err != nil {
					t.Error(err)
				}
			}
		})
	}
	group.Wait()
	b.wantHint(t, client.Submission{UserID: "ada"}, "")
}
