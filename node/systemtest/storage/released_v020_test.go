package storage_test

import (
	"archive/zip"
	"encoding/json"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// fixturesV020 holds the data that v0.2.0 wrote. Its README.md describes each job.
const fixturesV020 = "testdata/released/v0.2.0"

func TestDataOfV020OpensAndItsWorkRuns(t *testing.T) {
	for _, backend := range []string{"pebble", "sqlite"} {
		t.Run(backend, func(t *testing.T) {
			dir := unzip(t, filepath.Join(fixturesV020, backend+".zip"))
			nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
				time.Sleep(2 * time.Minute) // past the last write, before the retry and the delayed job are due
				s := &fixture.Stage{Fleet: f, T: t, Target: f.Target("target.test"), Receiver: f.Receiver("receiver.test")}
				s.Node = f.NewNode("one", fixture.Route(time.Hour), fixture.Takes(100, 1))
				if backend == "sqlite" {
					s.Node.Configure(func(c *node.Config) { c.StoreBackend, c.DBPath = backend, filepath.Join(dir, "aquifer.db") })
				} else if ok, err := vfs.Clone(vfs.Default, s.Node.Disk.FS(), dir, "/data"); !ok || err != nil {
					t.Fatalf("copy the data: found %v, error %v", ok, err)
				}
				s.Target.Reply(nodetest.Text("response now").Late(10 * time.Second))
				s.Node.Start()
				if ids := s.JobIDs(); len(ids) != 10 {
					t.Fatalf("the store has %d jobs, want 10", len(ids))
				}
				checkTranscriptOfV020(fixture.NewWSStage(t, f), s.Node.URL())
				checkRouteJobsOfV020(t, s)
				checkJobsOfV020(t, s)
				checkL8FilesOfV020(t, s, dir)
			})
		})
	}
}

func TestValkeyTranscriptOfV020Resumes(t *testing.T) {
	v := fixture.NewWSValkey(t)
	var commands [][]string
	if err := json.Unmarshal(readFixture(t, fixturesV020, "valkey.json"), &commands); err != nil {
		t.Fatal(err)
	}
	for _, command := range commands {
		if err := v.Valkey.Do(command...).Error(); err != nil {
			t.Fatal(err)
		}
	}
	url, _ := v.Node()
	checkTranscriptOfV020(v.WSStage, url)
}

func checkTranscriptOfV020(s fixture.WSStage, url string) {
	client := s.Dial(url, "session_id=s")
	if e := client.Expect("replaying", "ack acked", "event e1"); string(e.Payload) != `{"n":1}` || e.StreamID.Seq != 3 {
		s.T.Errorf("the event is replayed as %+v", e)
	}
	client.Expect("replay_complete", "maybe_executed unanswered")
	client.Until("connected")
	client.Command("acked") // a duplicate, which must not reach the backend
	client.Command("new")
	s.Accept().Expect("command queued", "command new")
	// The data may be an old snapshot, so the sixth entry's number jumps by a multiple of 1,000.
	if e := client.Expect("command_recorded acked", "command_recorded new"); e.StreamID.Seq%1000 != 6 || e.StreamID.Seq == 6 {
		s.T.Errorf("the transcript continues at %v", e.StreamID)
	}
	_ = client.Conn.CloseNow()
}

func checkRouteJobsOfV020(t *testing.T, s *fixture.Stage) {
	body := func(key string) string { return `{"model":"large","user":"` + key + `"}` }
	repeat := func(key string) *fixture.ViaCall {
		return s.StartViaRequest(http.MethodPost, "/via/api/chat/completions", body(key),
			"Idempotency-Key", key, "Authorization", "Bearer secret", "Content-Type", "application/json", "X-Key", key)
	}
	repeat("route-keyed").Want(t, 200, "response now") // joins the queued job
	if c := repeat("route-completed").Want(t, 200, "response completed"); c.Header.Get("X-Own") != "kept" {
		t.Errorf("the stored response has the headers %v", c.Header)
	}
	repeat("route-throttled").Want(t, 200, "response now")
	var keys []string
	for _, r := range s.Target.Requests() {
		key := r.Header.Get("X-Key")
		if keys = append(keys, key); string(r.Body) != body(key) || r.Path != "/v1/chat/completions" || r.Header.Get("Authorization") != "Bearer secret" {
			t.Errorf("the target received %+v", r)
		}
	}
	if got, want := strings.Join(keys, " "), "route-keyed route-async route-throttled"; got != want {
		t.Errorf("the target received %q, want %q", got, want)
	}
}

func checkJobsOfV020(t *testing.T, s *fixture.Stage) {
	paused := s.Fleet.Target("paused.test")
	find := func(key string, edit ...func(*client.Submission)) client.Job {
		receipt, err := s.Node.Client().Submit(t.Context(), s.Submission(append(edit, func(sub *client.Submission) {
			sub.IdempotentKey, sub.Body, sub.Headers = key, []byte("request "+key), map[string]string{"X-Key": key}
		})...))
		if err != nil || !receipt.Duplicate || receipt.PayloadMismatch {
			t.Fatalf("%s submitted again: %+v, %v", key, receipt, err)
		}
		return s.Get(receipt.JobID)
	}
	completed, cancelled, delayed := find("completed"), find("cancelled", fixture.DelayedBy(time.Hour)), find("delayed", fixture.DelayedBy(time.Hour))
	pooled := find("pool", fixture.ToPool)
	costly := find("costly", fixture.To("http://paused.test/work"), func(sub *client.Submission) { sub.Cost, sub.WebhookURL = 7, "" })
	fixture.WantStory(t, completed, "completed 200: 200; delivered after 1")
	fixture.WantStory(t, cancelled, "failed 0; delivered after 1")
	if completed.Result.Body != "response completed" || costly.Cost != 7 || delayed.ExecuteAfter != delayed.CreatedAt+time.Hour.Milliseconds() {
		t.Errorf("got %+v, %+v and %+v", completed.Result, costly, delayed)
	}
	s.WantJobs("completed, completed, failed cancelled, queued, queued, queued, completed, completed, completed, failed cancelled")

	member := s.PoolMember("a100", 10)
	s.Override(http.MethodPost, "/targets/paused.test/resume", "")
	fixture.WantStory(t, s.Ended(pooled.JobID), "completed 200: 200; none")
	fixture.WantStory(t, s.Ended(costly.JobID), "completed 200: 200; none")
	fixture.WantStory(t, s.Settled(delayed.JobID), "completed 200: 200; delivered after 1")
	for key, got := range map[string][]nodetest.Request{"pool": member.Requests(), "costly": paused.Requests(), "delayed": s.Target.Requests()[3:]} {
		if len(got) != 1 || string(got[0].Body) != "request "+key || key == "delayed" && got[0].At.UnixMilli() < delayed.ExecuteAfter {
			t.Errorf("the target of %s received %+v", key, got)
		}
	}
}

// checkL8FilesOfV020 checks that the node kept its key, and signed a delivery to the trusted receiver without a new handshake.
func checkL8FilesOfV020(t *testing.T, s *fixture.Stage, dir string) {
	m, err := s.Node.Client().L8Metadata(t.Context())
	if want, _ := json.Marshal(readFixture(t, dir, ".l8-key")[32:]); err != nil || `"`+m.PublicKey+`"` != string(want) {
		t.Errorf("the public key is %s, want %s; error %v", m.PublicKey, want, err)
	}
	if got := s.Receiver.Requests(); len(got) != 1 || !fixture.SignedWithL8(got[0]) {
		t.Errorf("the receiver got %+v", got)
	}
}

func readFixture(t *testing.T, dir, name string) []byte {
	t.Helper()
	data, err := fs.ReadFile(os.DirFS(dir), name)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// unzip extracts an archive into a temporary directory.
func unzip(t *testing.T, archive string) string {
	t.Helper()
	z, err := zip.OpenReader(archive)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = z.Close() }()
	dir := t.TempDir()
	if err := os.CopyFS(dir, z); err != nil {
		t.Fatal(err)
	}
	return dir
}
