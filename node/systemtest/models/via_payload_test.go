package models_test

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestViaWritesNoPayloadOfASuccessfulCallToDisk(t *testing.T) {
	for _, backend := range []string{"pebble", "sqlite"} {
		t.Run(backend, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) { checkPayloadOnDisk(t, s, backend) })
		})
	}
}

// checkPayloadOnDisk runs an embedded node on the real disk, and searches its files while it runs.
func checkPayloadOnDisk(t *testing.T, s *fixture.Stage, backend string) {
	dir, cfg := t.TempDir(), node.DefaultConfig()
	cfg.Listen, cfg.StoreBackend, cfg.DBPath, cfg.MemoryLimitMB = ":80", backend, filepath.Join(dir, "aquifer.db"), 0
	cfg.Auth.TrustedNetworks = []string{"0.0.0.0/0"}
	fixture.Route(0)(&cfg)
	s.Node.Stop() // the embedded node takes its address
	process := s.Node.Machine.Process()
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
		fixture.EachFile(t, dir, func(path string, _ fs.FileMode) {
			data, _ := os.ReadFile(path) // a directory has none
			count += bytes.Count(data, []byte("MARKER"))
		})
		return count
	}

	s.Target.Reply(nodetest.Status(429).With("Retry-After", "2"), nodetest.Text("done"))
	s.StartMarked().Want(t, 200, "done")
	if s.WantMarkedRequests(2); markers() != 0 {
		t.Error("the payload is on disk")
	}
	if s.StartMarked("Idempotency-Key", "k").Want(t, 200, "done"); markers() < 3 {
		t.Error("the search does not find the payload of a call with a key")
	}
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func TestViaRedrivesAFailedCallButNoCompletedOne(t *testing.T) {
	for name, backend := range map[string]func(*node.Config){"pebble": fixture.Defaults, "sqlite": fixture.OnSQLite(t)} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Target.Reply(nodetest.Reset(), nodetest.Text("done"))
				failed, completed := s.StartMarked().Want(t, 502, "").ID(), s.StartMarked().Want(t, 200, "done").ID()
				s.Node.Stop()
				s.Node.Start()
				if a, b := s.Get(failed), s.Get(completed); a.URL != b.URL || !reflect.DeepEqual(a.Headers, b.Headers) {
					t.Errorf("the stored request is shown as %+v, and the withheld one as %+v", a, b)
				}
				s.WantRedrive(completed, 409, "its request was not stored")
				s.RedriveMarked(failed).Want(t, 201, "")
				s.Node.WaitIdle()
				s.WantMarkedRequests(3)
			}, fixture.Route(0), backend)
		})
	}
}

func TestViaDoesNotRedriveACallThatACrashEnded(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Hang())
		s.StartMarked()
		s.StartMarked()
		time.Sleep(time.Second)
		s.Node.Kill(nodetest.ProcessDeath)
		s.Node.Start()
		s.Node.WaitIdle()
		s.WantJobs("failed cancelled, failed cancelled")
		s.WantRedrive(s.JobIDs()[0], 409, "its request was not stored")
		if page, err := s.Node.Client().RedriveFailed(t.Context(), client.RedriveFilter{Reason: "cancelled"}); err != nil || len(page.Redriven) != 0 {
			t.Errorf("the redrive by filter gave %+v, %v", page, err)
		}
		s.WantMarkedRequests(1)
	}, fixture.Route(0))
}

func TestViaRecordOutlivesItsNodeWithoutThePayload(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		owner := r.EnterBesideOwner()
		id := r.StartVia().Want(t, 200, "").ID()
		want := r.Get(id)
		owner.Stop()
		if got := r.Get(id); !reflect.DeepEqual(got, want) {
			t.Errorf("the peer shows %+v, want %+v", got, want)
		}
		r.WantRedrive(id, 409, "its request was not stored")
	}, fixture.Route(0))
}

func TestFailedCallKeepsNoCredentialsAndItsRedriveBringsThem(t *testing.T) {
	const path, body = "/via/api/v1/chat/completions", `{"model":"m","messages":[{"role":"user"}]}`
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		send := func(path, body string, headers ...string) *fixture.ViaCall {
			return s.StartViaRequest("POST", path, body, headers...).Wait()
		}
		s.Target.Reply(nodetest.Reset(), nodetest.Reset(), nodetest.Reset(), nodetest.Reset(), nodetest.Text("done"))
		inHeaders := send(path, body, "Authorization", "Bearer OLD", "Cookie", "id=OLD").Want(t, 502, "").ID()
		inQuery := send(path+"?alt=sse&key=OLD", body).Want(t, 502, "").ID()
		signed := send(path+"?sig=OLD", body).Want(t, 502, "").ID()
		without := send(path, body, "X-Claude-Code-Session-Id", "OLD", "Session_id", "OLD").Want(t, 502, "").ID()
		s.Node.Stop()
		s.Node.Start()

		s.WantRedrive(inHeaders, 409, "headers must have Authorization, Cookie")
		s.WantRedrive(inQuery, 409, "headers must have X-Goog-Api-Key")
		s.WantRedrive(signed, 409, "credentials in its URL")
		s.StartViaRequest("GET", "/jobs/"+inHeaders+"/response", "", "Authorization", "[redacted]", "Cookie", "[redacted]").Want(t, 410, "")
		if got := send("/jobs/redrive", "").Want(t, 200, without).Body; strings.Count(got, "redrive_of") != 1 {
			t.Errorf("the filter has redriven a call without its credentials: %s", got)
		}
		s.Node.WaitIdle()
		send("/jobs/redrive?target="+s.Target.URL("/"), `{"headers":{"authorization":"Bearer NEW","Cookie":"id=NEW"}}`).Want(t, 200, inHeaders)
		s.Node.WaitIdle()
		send("/jobs/"+inQuery+"/redrive", `{"headers":{"X-Goog-Api-Key":"NEW"}}`).Want(t, 201, "")
		s.Node.WaitIdle()
		got := s.Target.Requests()[4:]
		if text := fmt.Sprint(got); len(got) != 3 || strings.Contains(text, "OLD") || strings.Contains(text, "redacted") {
			t.Fatalf("the target got %s", text)
		}
		if got[1].Header.Get("Authorization") != "Bearer NEW" || string(got[1].Body) != body || got[2].Header.Get("X-Goog-Api-Key") != "NEW" {
			t.Errorf("the target got %v", got)
		}
	}, fixture.Route(0))
}

func TestRedriveOnARouteWithAPIKeysTakesOnlyTheRedactedHeaders(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Reset(), nodetest.Text("done"))
		id := s.As("ada", "POST", "/via/api/v1/responses", `{"model":"m"}`, "X-Tenant-Token", "s").Want(t, 502, "").ID()
		redrive := "/jobs/" + id + "/redrive"
		s.As("ada", "POST", redrive, "").Want(t, 409, "headers must have X-Tenant-Token")
		s.As("ada", "POST", redrive, `{"headers":{"X-Tenant-Token":"s","OpenAI-Project":"other"}}`).Want(t, 400, "only the redacted")
		s.As("ada", "POST", redrive, `{"headers":{"X-Tenant-Token":"s"}}`).Want(t, 201, "")
	}, fixture.KeyedRoute(), fixture.WithUserTokens)
}
