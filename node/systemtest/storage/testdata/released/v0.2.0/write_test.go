package nodetest_test

import (
	"archive/zip"
	"encoding/json"
	"io"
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
)

// The tests in this file write the fixtures to the current directory. They run in a checkout of the release, see README.md.

func TestWritePebble(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		writeWork(s)
		saveDirectory(t, s.node.Disk.FS(), "/data", "pebble.zip")
	}, route(time.Hour), takes(100, 1))
}

func TestWriteSQLite(t *testing.T) {
	dir := t.TempDir()
	play(t, func(t *testing.T, s *stage) {
		writeWork(s)
		saveDirectory(t, vfs.Default, dir, "sqlite.zip")
	}, route(time.Hour), takes(100, 1), func(c *node.Config) { c.StoreBackend, c.DBPath = "sqlite", filepath.Join(dir, "aquifer.db") })
}

func TestWriteValkey(t *testing.T) {
	v := newWSValkey(t)
	url, _ := v.node()
	writeTranscript(v.wsStage, url)
	keys, err := v.valkey.Do("KEYS", "*").AsStrSlice()
	mustWrite(t, err)
	var commands [][]string
	for _, key := range keys {
		switch kind, _ := v.valkey.Do("TYPE", key).ToString(); kind {
		case "stream":
			entries, err := v.valkey.Do("XRANGE", key, "-", "+").AsXRangeSlices()
			mustWrite(t, err)
			for _, e := range entries {
				command := []string{"XADD", key, e.ID}
				for _, fv := range e.FieldValues {
					command = append(command, fv.Field, fv.Value)
				}
				commands = append(commands, command)
			}
		case "hash":
			fields, err := v.valkey.Do("HGETALL", key).AsStrMap()
			mustWrite(t, err)
			for field, value := range fields {
				commands = append(commands, []string{"HSET", key, field, value})
			}
		case "zset":
			members, err := v.valkey.Do("ZRANGE", key, "0", "-1", "WITHSCORES").AsZScores()
			mustWrite(t, err)
			for _, m := range members {
				score, _ := json.Marshal(m.Score)
				commands = append(commands, []string{"ZADD", key, string(score), m.Member})
			}
		default:
			t.Logf("left out: the %s %s", kind, key) // the receipt of a socket's last append
		}
	}
	var lines []string
	for _, command := range commands {
		line, _ := json.Marshal(command)
		lines = append(lines, string(line))
	}
	mustWrite(t, os.WriteFile("valkey.json", []byte("[\n"+strings.Join(lines, ",\n")+"\n]\n"), 0o644))
}

func writeWork(s *stage) {
	s.node.KeepsWork = true
	submit := func(key string, edit ...func(*client.Submission)) string {
		return s.submit(append(edit, func(sub *client.Submission) {
			sub.IdempotentKey, sub.Body, sub.Headers = key, []byte("request "+key), map[string]string{"X-Key": key}
		})...)
	}
	call := func(key string, headers ...string) *viaCall {
		return s.startViaRequest(http.MethodPost, "/via/api/chat/completions", `{"model":"large","user":"`+key+`"}`,
			append(headers, "Authorization", "Bearer secret", "Content-Type", "application/json", "X-Key", key)...)
	}

	s.requireL8(s.receiver.Server, false)
	s.target.Reply(nodetest.Text("response completed").With("X-Own", "kept"))
	s.settled(submit("completed"))
	call("route-completed", "Idempotency-Key", "route-completed").want(s.t, 200, "response completed")
	s.settled(s.cancel(submit("cancelled", delayedBy(time.Hour))).JobID)
	submit("delayed", delayedBy(time.Hour))

	// The restart moves the records above into a table file. Those below stay in the write-ahead log.
	s.node.Stop()
	s.node.Start()
	submit("pool", toPool)
	s.override(http.MethodPost, "/targets/paused.test/pause", "")
	submit("costly", to("http://paused.test/work"), func(sub *client.Submission) { sub.Cost, sub.WebhookURL = 7, "" })
	writeTranscript(newWSStage(s.t, s.Fleet), s.node.URL())

	s.target.Reply(nodetest.Status(http.StatusTooManyRequests).With("Retry-After", "600"))
	call("route-throttled", "Idempotency-Key", "route-throttled")
	time.Sleep(time.Second)
	call("route-keyed", "Idempotency-Key", "route-keyed")
	call("route-async", "Prefer", "respond-async").want(s.t, 202, "")
	call("route-attached")
	time.Sleep(time.Second)
	s.wantJobs("completed, completed, failed cancelled, queued, queued, queued, queued, queued, queued, queued")
	s.wantTargetRequests(3)
}

// writeTranscript records a session with a settled command, an event, an unanswered command and a queued command.
func writeTranscript(s wsStage, url string) {
	client, backend := s.open(url, "session_id=s")
	client.command("acked")
	backend.expect("command acked")
	backend.ack("acked")
	backend.send(wsMessage("event", "e1", `{"n":1}`))
	client.expect("command_recorded acked", "ack acked", "event e1")
	client.command("unanswered")
	backend.expect("command unanswered")
	client.expect("command_recorded unanswered")
	client.conn.CloseNow()
	backend.expectClose(1001)

	// This client never reads, so it does not confirm the report of the unanswered command.
	s.refuse(http.Header{"Retry-After": {"3600"}})
	deaf, _ := s.try(url, "session_id=s")
	deaf.command("queued")
	time.Sleep(time.Second)
}

// saveDirectory archives the files of a running node, as a process kill would leave them.
func saveDirectory(t *testing.T, fsys vfs.FS, root, archive string) {
	out, err := os.Create(archive)
	mustWrite(t, err)
	z := zip.NewWriter(out)
	var add func(name string)
	add = func(name string) {
		path := filepath.Join(root, name)
		if info, err := fsys.Stat(path); err == nil && info.IsDir() {
			names, err := fsys.List(path)
			mustWrite(t, err)
			for _, child := range names {
				add(filepath.Join(name, child))
			}
			return
		}
		f, err := fsys.Open(path)
		mustWrite(t, err)
		w, err := z.Create(name)
		mustWrite(t, err)
		_, err = io.Copy(w, f)
		mustWrite(t, err)
		mustWrite(t, f.Close())
	}
	add(".")
	mustWrite(t, z.Close())
	mustWrite(t, out.Close())
}

func mustWrite(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
