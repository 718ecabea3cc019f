package storage_test

import (
	"database/sql"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestSQLiteRunsTheWorkOfALegacyFile(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Node.Stop()
		path := filepath.Join(t.TempDir(), "legacy.db")
		s.Node.Configure(func(c *node.Config) { c.DBPath = path })
		db, err := sql.Open("sqlite", path)
		if err != nil {
			t.Fatal(err)
		}
		const waiting, reported, hook = "fa000000000000000000000000000001", "0b000000000000000000000000000002", "cc000000000000000000000000000003"
		again := s.Submission()
		report := fmt.Sprintf(`{"body":"old","job_id":"%s","response_status":201,"status":"completed"}`, reported)
		_, err = db.ExecContext(t.Context(), `
			CREATE TABLE jobs (id, user_id, idempotent_key_hash, url, method, body, headers, webhook_url, status, created_at, expires_at);
			INSERT INTO jobs VALUES (?1, ?2, ?3, ?4, 'POST', 'hello', '{"X-Old":"yes"}', ?5, 'in_flight', 1, ?6),
				(?7, ?2, 'ff', ?5, 'POST', ?8, '{}', '', 'queued', 2, ?6)`,
			waiting, again.UserID, job.Key{UserID: again.UserID, Name: again.IdempotentKey}.WireHash(), again.URL, again.WebhookURL,
			time.Now().Add(time.Hour).UnixMilli(), hook, report)
		if closeErr := db.Close(); err != nil || closeErr != nil {
			t.Fatal(err, closeErr)
		}

		s.Node.Start()
		fixture.WantStory(t, s.Settled(waiting), "completed 200: 200; delivered after 1")
		s.Node.WaitIdle()
		if got := s.Receiver.Of(reported); len(got) != 1 || string(got[0].Body) != report {
			t.Errorf("the pending webhook arrived as %+v", got)
		}
		if receipt, err := s.Node.Client().Submit(t.Context(), again); err != nil || !receipt.Duplicate || receipt.JobID != waiting {
			t.Errorf("the old key gives %+v, %v", receipt, err)
		}
		if calls := s.Target.Requests(); len(calls) != 1 || string(calls[0].Body) != "hello" || calls[0].Header.Get("X-Old") != "yes" {
			t.Errorf("the target got %+v", calls)
		}
	}, fixture.OnSQLite(t))
}

func TestSQLiteHandsOffToPebbleAndBack(t *testing.T) {
	firstOnSQLite := func(c *node.Config) {
		if c.NodeID == "node-0" {
			fixture.OnSQLite(t)(c)
		}
	}
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
		finished := r.SubmitAt(r.Nodes[0], r.Submission(fixture.User(tenant)))
		r.Settled(finished)
		r.Target.Reply(nodetest.Status(503).With("Retry-After", "600"), nodetest.Text("done"))
		waiting := r.SubmitAt(r.Nodes[0], r.Submission(fixture.User(tenant)))
		<-time.After(time.Second)
		r.Nodes[0].KeepsWork = true // its gauges still count the retry that it hands off
		r.Nodes[0].Stop()
		r.Node = r.Nodes[1]
		fixture.WantStory(t, r.Get(finished), "completed 200: 200; delivered after 1")

		r.Nodes[0].KeepsWork = false
		r.Nodes[0].Start()
		<-time.After(time.Minute)
		r.Nodes[1].KeepsWork = true
		r.Nodes[1].Stop()
		r.Node = r.Nodes[0]
		fixture.WantStory(t, r.Settled(waiting), "completed 200: 503 200; delivered after 1")
	}, firstOnSQLite)
}

func TestSQLiteKeepsTheDrainLedger(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		sink, id := s.Fleet.Target("sink.test"), s.Submit()
		s.Until(10*time.Minute, "the job is reported", func() bool { return len(s.ReportedKeys(sink)) == 1 })
		<-time.After(time.Second)
		if _, err := s.Node.Client().Get(t.Context(), id); err == nil {
			t.Error("the flushed job is still known")
		}
	}, fixture.DrainModeTo("http://sink.test/"), fixture.OnSQLite(t))
}

func TestSQLiteObeysTheSizeLimit(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		if _, err := s.Node.Client().Submit(t.Context(), s.Submission()); err == nil || !strings.Contains(err.Error(), "db_size") {
			t.Errorf("got %v", err)
		}
	}, fixture.OnSQLite(t), func(c *node.Config) { c.DBMaxBytes = 100 })
}

func TestSQLiteKeepsRegionPins(t *testing.T) {
	fixture.InRegions(t, fixture.ThreeRegions(), fixture.OnSQLite(t), func(_ *testing.T, g *fixture.Regional) {
		g.Respond(nodetest.Status(503), "ord")
		g.Want(g.Proxy("ord", http.MethodPost, fixture.KeyForAMS), 200, "ams", "ams")
		g.Respond(nodetest.Text("ord"), "ord")
		g.Nodes["ord"].Stop()
		g.Nodes["ord"].Start()
		<-time.After(time.Minute)
		g.Want(g.Send(http.MethodPost, "ord", "/jobs", g.Job(http.MethodPost, fixture.KeyForAMS, nil)), 200, "ams", `"duplicate":true`)
	})
}

func TestSQLiteKeepsTranscriptsBesideItsFile(t *testing.T) {
	var path string
	edit := func(c *node.Config) { fixture.OnSQLite(t)(c); path = c.DBPath }
	fixture.RunWS(t, edit, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		client, _ := s.Open(n.URL(), "session_id=s")
		client.Command("c1")
		client.Expect("command_recorded c1")
		if info, err := os.Stat(path + "-websocket"); err != nil || !info.IsDir() {
			t.Errorf("got %v, %v", info, err)
		}
	})
}
