package nodetest_test

import (
	"bytes"
	"context"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

const (
	markedPath   = "/chat?key=QUERY-MARKER&stream=1"
	markedPrompt = `{"model":"m","prompt":"PROMPT-MARKER"}`
	markedKey    = "Bearer sk-MARKER"
)

func (s *stage) startMarked(headers ...string) *viaCall {
	return s.startViaRequest(http.MethodPost, "/via/api"+markedPath, markedPrompt, append(headers, "Authorization", markedKey)...)
}

// wantMarkedRequests checks that the target got n requests, each with the whole payload.
func (s *stage) wantMarkedRequests(n int) {
	s.t.Helper()
	s.wantTargetRequests(n)
	for _, q := range s.target.Requests() {
		if q.Path != "/v1"+markedPath || string(q.Body) != markedPrompt || q.Header.Get("Authorization") != markedKey {
			s.t.Errorf("the target got %+v", q)
		}
	}
}

func (s *stage) wantRedrive(id string, status int, text string) {
	s.t.Helper()
	if got, _, body := s.send(http.MethodPost, "/jobs/"+id+"/redrive", nil, nil); got != status || !strings.Contains(body, text) {
		s.t.Errorf("the redrive got %d %s, want %d with %q", got, body, status, text)
	}
}

func TestViaWritesNoPayloadOfASuccessfulCallToDisk(t *testing.T) {
	for _, backend := range []string{"pebble", "sqlite"} {
		t.Run(backend, func(t *testing.T) {
			play(t, func(t *testing.T, s *stage) { checkPayloadOnDisk(t, s, backend) })
		})
	}
}

// checkPayloadOnDisk runs an embedded node on the real disk, and searches its files while it runs.
func checkPayloadOnDisk(t *testing.T, s *stage, backend string) {
	dir, cfg := t.TempDir(), node.DefaultConfig()
	cfg.Listen, cfg.StoreBackend, cfg.DBPath, cfg.MemoryLimitMB = ":80", backend, filepath.Join(dir, "aquifer.db"), 0
	route(0)(&cfg)
	synced(&cfg)
	s.node.Stop() // the embedded node takes its address
	process := s.node.Machine.Process()
	n, err := node.New(cfg, node.Deps{Listen: process.Listen, Dial: process.Dial, LookupIP: s.Net.LookupIP})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- n.Run(ctx) }()
	time.Sleep(time.Second)
	markers := func() (count int) {
		time.Sleep(time.Second)
		eachFile(t, dir, func(path string, _ fs.FileMode) {
			data, _ := os.ReadFile(path) // a directory has none
			count += bytes.Count(data, []byte("MARKER"))
		})
		return count
	}

	s.target.Reply(nodetest.Status(429).With("Retry-After", "2"), nodetest.Text("done"))
	s.startMarked().want(t, 200, "done")
	if s.wantMarkedRequests(2); markers() != 0 {
		t.Error("the payload is on disk")
	}
	if s.startMarked("Idempotency-Key", "k").want(t, 200, "done"); markers() < 3 {
		t.Error("the search does not find the payload of a call with a key")
	}
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func TestViaRedrivesAFailedCallButNoCompletedOne(t *testing.T) {
	for name, backend := range map[string]func(*node.Config){"pebble": synced, "sqlite": onSQLite(t)} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, s *stage) {
				s.target.Reply(nodetest.Reset(), nodetest.Text("done"))
				failed, completed := s.startMarked().want(t, 502, "").id(), s.startMarked().want(t, 200, "done").id()
				s.node.Stop()
				s.node.Start()
				if a, b := s.get(failed), s.get(completed); a.URL != b.URL || !reflect.DeepEqual(a.Headers, b.Headers) {
					t.Errorf("the stored request is shown as %+v, and the withheld one as %+v", a, b)
				}
				s.wantRedrive(completed, 409, "its request was not stored")
				s.wantRedrive(failed, 201, "")
				s.node.WaitIdle()
				s.wantMarkedRequests(3)
			}, route(0), backend)
		})
	}
}

func TestViaDoesNotRedriveACallThatACrashEnded(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Hang())
		s.startMarked()
		s.startMarked()
		time.Sleep(time.Second)
		s.node.Kill(nodetest.ProcessDeath)
		s.node.Start()
		s.node.WaitIdle()
		s.wantJobs("failed cancelled, failed cancelled")
		s.wantRedrive(s.jobIDs()[0], 409, "its request was not stored")
		if page, err := s.node.Client().RedriveFailed(t.Context(), client.RedriveFilter{Reason: "cancelled"}); err != nil || len(page.Redriven) != 0 {
			t.Errorf("the redrive by filter gave %+v, %v", page, err)
		}
		s.wantMarkedRequests(1)
	}, route(0), synced)
}

func TestViaRecordOutlivesItsNodeWithoutThePayload(t *testing.T) {
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		owner := r.enterBesideOwner()
		id := r.startVia().want(t, 200, "").id()
		want := r.get(id)
		owner.Stop()
		if got := r.get(id); !reflect.DeepEqual(got, want) {
			t.Errorf("the peer shows %+v, want %+v", got, want)
		}
		r.wantRedrive(id, 409, "its request was not stored")
	}, route(0))
}
