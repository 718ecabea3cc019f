package batches_test

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func wantAtMostRequests(s *fixture.Stage, limit int) {
	s.T.Helper()
	if got := len(s.Target.Requests()); got > limit {
		s.T.Errorf("the target got %d requests, want at most %d", got, limit)
	}
}

func TestBatchContinuesAfterACrash(t *testing.T) {
	for _, death := range []nodetest.Death{nodetest.ProcessDeath, nodetest.PowerCut} {
		t.Run(death.String(), func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Target.Answer(fixture.EchoAfter(100 * time.Millisecond))
				c := s.KeyHolder()
				id := c.Start(300)
				for range 3 {
					time.Sleep(1250 * time.Millisecond)
					s.Node.Kill(death)
					s.Node.Start()
					s.Until(time.Minute, "a response", func() bool { return c.Do("GET /batches/"+id, "").Err == nil })
				}
				c.WantEchoes(id, 300)
				wantAtMostRequests(s, 300+3*4)
			}, fixture.LocalBatches, fixture.Takes(100, 4))
		})
	}
}

func TestBatchFollowsARollingRestart(t *testing.T) {
	fixture.RunWithEachProvider(t, 3, func(t *testing.T, r *fixture.Cluster) {
		r.Target.Answer(fixture.EchoAfter(2 * time.Second))
		for _, n := range r.Nodes {
			n.Stop()
			n.Configure(fixture.LocalBatches)
			n.Start()
		}
		time.Sleep(time.Minute)
		c := r.KeyHolder()
		id := c.Start(200)
		for _, n := range r.Nodes {
			time.Sleep(3 * time.Second)
			n.Stop()
			n.Start()
			r.Until(time.Minute, n.Name+" is ready", func() bool { return n.Client().Ready(t.Context()) == nil })
		}
		for _, r.Node = range r.Nodes {
			c.WantEchoes(id, 200)
		}
		r.WantTargetRequests(200)

		c.Do("DELETE /batches/"+id, "").Want(t, 200, "")
		time.Sleep(time.Second)
		for _, r.Node = range r.Nodes {
			c.Do("GET /batches/"+id, "").Want(t, 404, id)
			r.WantJobs("")
		}
	})
}

func TestCancelledBatchReportsEveryLine(t *testing.T) {
	const lines = 4200 // more than a batch opens at once
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		r.Target.Answer(fixture.EchoAfter(10 * time.Second))
		c := r.KeyHolder()
		file := c.File(fixture.NumberedLines(lines))
		id := c.Create(file).ID
		c.Do("DELETE /files/"+file, "").Want(t, 200, "")
		time.Sleep(15 * time.Second)
		for _, r.Node = range r.Nodes {
			c.Do("POST /batches/"+id+"/cancel", "").Want(t, 200, `"status":"cancelling"`)
		}
		b := c.Await(id)
		if b.Status != batchwire.Cancelled || b.RequestCounts != (batchwire.Counts{Total: lines, Completed: 2, Failed: lines - 2}) {
			t.Fatalf("the batch is %+v", b)
		}
		r.WantTargetRequests(2) // the line in flight has finished
		failed, size := c.Results("/files/" + *b.ErrorFileID + "/content")
		last := failed[len(failed)-1]
		if len(failed) != lines-2 || last.CustomID != strconv.Itoa(lines-1) || last.Error.Code != batchwire.CodeCancelled {
			t.Errorf("the error file has %d lines, and ends with %+v", len(failed), last)
		}
		c.Do("GET /files/"+*b.ErrorFileID, "").Want(t, 200, fmt.Sprintf(`"bytes":%d,`, size))
	}, fixture.LocalBatches, fixture.Takes(100, 1))
}

func TestBatchLeavesTheBacklogLimitAndTheLeadToCalls(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(fixture.EchoAfter(time.Second))
		c := s.KeyHolder()
		id := c.Start(40)
		time.Sleep(1500 * time.Millisecond)
		for _, key := range []string{"Bearer key", "Bearer another"} {
			call := s.StartViaRequest("POST", "/via/api/v1/chat/completions", `{"model": "m"}`, "Authorization", key).Want(t, 200, "echo")
			if call.Took > 2*time.Second {
				t.Errorf("a call with %q took %v, and so waited for more than one line", key, call.Took)
			}
		}
		c.WantEchoes(id, 40)
	}, fixture.LocalBatches, fixture.Takes(100, 1), func(c *node.Config) { c.Pacing.MaxPendingPerUpstream = 5 })
}

func TestBatchWaitsForItsTargetUntilTheWindowEnds(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(fixture.EchoAfter(0))
		s.Target.Stop()
		c := s.KeyHolder()
		patient := c.Start(2)
		hurried := fixture.OKJSON[batchwire.Batch](t, c.Do("POST /batches", strings.Replace(fixture.CreationOf(c.File(fixture.NumberedLines(2)), ""), "24h", "11m", 1))).ID
		time.Sleep(12 * time.Minute) // longer than another job may be throttled
		if b := c.Batch(patient); b.Aquifer.Waiting != batchwire.Unreachable+": connect_refused" || b.RequestCounts.Failed != 0 {
			t.Errorf("during the outage the batch is %+v", b)
		}
		failed, _ := c.Results("/batches/" + hurried + "/results")
		if b := c.Batch(hurried); b.Status != batchwire.Expired || len(failed) != 2 || failed[1].Error.Code != batchwire.CodeExpired {
			t.Errorf("after its window the batch is %+v, with %+v", b, failed)
		}
		s.Target.Start()
		time.Sleep(time.Minute)
		c.WantEchoes(patient, 2)
	}, fixture.LocalBatches)
}

func TestBatchKeepsWholeResultsUntilTheyAreDeleted(t *testing.T) {
	bodies := map[string]string{ // by custom ID
		"exact": `["` + strings.Repeat("x", 256<<10-4) + `"]`,
		"cut":   `{"data": "` + strings.Repeat("x", 3<<20),
		"json":  `{"data": "` + strings.Repeat("é", 400<<10) + `", "usage": {"prompt_tokens": 7}}`,
		"text":  strings.Repeat("a \"é\"\n", 50<<10),
	}
	scene := func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(func(q nodetest.Request) nodetest.Reply {
			var asked struct{ Say string }
			_ = json.Unmarshal(q.Body, &asked)
			return nodetest.Status(200).Body(bodies[asked.Say]).With("Content-Type", "application/json")
		})
		c := s.KeyHolder()
		file := c.File(fixture.PromptLines("cut", "exact", "json", "text"))
		b := c.Await(c.Create(file).ID)
		time.Sleep(2 * time.Minute) // longer than other jobs are kept
		got, _ := c.Results("/files/" + *b.OutputFileID + "/content")
		for _, r := range got {
			body := string(r.Response.Body)
			if r.CustomID == "text" || r.CustomID == "cut" {
				_ = json.Unmarshal(r.Response.Body, &body)
			}
			if body != bodies[r.CustomID] {
				t.Errorf("the body of %s has %d bytes, want %d", r.CustomID, len(body), len(bodies[r.CustomID]))
			}
		}
		if len(got) != 4 || b.Usage.InputTokens != 7 {
			t.Errorf("got %d results and the usage %+v", len(got), b.Usage)
		}
		s.WantJobs("completed, completed, completed, completed") // without the records
		c.Do("DELETE /files/"+*b.OutputFileID, "").Want(t, 200, "")
		time.Sleep(time.Second)
		s.WantJobs("")
	}
	smallLimits := func(c *node.Config) { c.MaxResponseBytes, c.ResultMaxBytes, c.CompletedTTLSeconds = 1000, 10, 60 }
	t.Run("pebble", func(t *testing.T) { fixture.Play(t, scene, fixture.LocalBatches, smallLimits) })
	t.Run("sqlite", func(t *testing.T) { fixture.Play(t, scene, fixture.LocalBatches, smallLimits, fixture.OnSQLite(t)) })
}

func TestBatchWithAnInvalidFileSendsNothing(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		c := s.KeyHolder()
		for want, content := range map[string]string{
			"empty_file at 0": "\n\n",
			"duplicate_custom_id at 3, invalid_json_line at 4": "\uFEFF" + fixture.PromptLines("a") + "\r\n" + fixture.PromptLines("a") + "{",
			"mismatched_endpoint at 1":                         strings.Replace(fixture.PromptLines("a"), "chat/", "", 1),
			"invalid_value at 1":                               strings.Replace(fixture.PromptLines("a"), `"model"`, `"stream": true, "model"`, 1),
			"request_too_large at 2":                           fixture.PromptLines("a", strings.Repeat("x", 1<<20)),
		} {
			b := c.Create(c.File(content))
			var got []string
			for _, e := range b.Errors.Data {
				got = append(got, fmt.Sprint(e.Code, " at ", e.Line))
			}
			if b.Status != batchwire.Failed || strings.Join(got, ", ") != want {
				t.Errorf("the batch is %s with %v, want %s", b.Status, got, want)
			}
		}
		s.WantTargetRequests(0)
	}, fixture.LocalBatches)
}
