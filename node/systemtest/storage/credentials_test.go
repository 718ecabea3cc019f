package storage_test

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/internal/disk/purge/purgetest"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// plantCredentials runs a job whose target and receiver respond with the given statuses, and returns its credentials.
func plantCredentials(s *fixture.Stage, target, receiver int) (secrets []string) {
	secrets = []string{purgetest.Secret(), purgetest.Secret(), purgetest.Secret(), purgetest.Secret()}
	s.Target.Reply(nodetest.Status(target))
	s.Receiver.Reply(nodetest.Status(receiver))
	s.Settled(s.Submit(func(sub *client.Submission) {
		sub.URL += "?api_key=" + secrets[0]
		sub.WebhookURL += "?token=" + secrets[1]
		sub.Headers = map[string]string{"X-Api-Key": secrets[2]}
		sub.WebhookHeaders = map[string]string{"Authorization": secrets[3]}
	}))
	return secrets
}

func TestCredentialsOfACompletedJobLeaveTheDisk(t *testing.T) {
	for _, name := range []string{"pebble", "pebble killed before its purge", "sqlite"} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				want := func(what string, secrets []string, onDisk bool) {
					t.Helper()
					fsys, path := s.Node.Disk.FS(), "/"
					if name == "sqlite" {
						fsys, path = vfs.Default, dir
					}
					if found := purgetest.Search(t, fsys, path, secrets...); (len(found) > 0) != onDisk {
						t.Errorf("the disk has %d credentials of %s", len(found), what)
					}
				}
				completed := plantCredentials(s, 200, 200)
				failed, rejected := plantCredentials(s, 400, 200), plantCredentials(s, 200, 401)
				<-time.After(2 * time.Minute) // a purge moves the jobs into tables
				stopFor(s, 26*time.Minute)
				<-time.After(90 * time.Second)
				want("a job within its minimum", completed, true)
				<-time.After(50 * time.Second)
				if strings.Contains(name, "killed") {
					s.Node.Kill(nodetest.ProcessDeath)
					s.Node.Start()
				}
				<-time.After(70 * time.Second)
				want("a completed job", completed, false)
				stopFor(s, 3*time.Hour)
				<-time.After(70 * time.Second)
				want("a failed job", failed, true)
				want("a job with a rejected webhook", rejected, true)
			}, func(c *node.Config) {
				if name == "sqlite" {
					c.StoreBackend, c.DBPath = name, filepath.Join(dir, "aquifer.db")
				}
			})
		})
	}
}

func TestRedriveOfACompletedJobNeedsItsRemovedHeaders(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		id := s.Settled(s.Submit(func(sub *client.Submission) {
			sub.Headers = map[string]string{"Authorization": "old", "Idempotency-Key": "i", "X-Hub-Signature": "s"}
			sub.WebhookHeaders = map[string]string{"X-Token": "old"}
		})).JobID
		post := func(path, body string, status int, text string) {
			t.Helper()
			got, _, reply := s.Send(http.MethodPost, path, strings.NewReader(body), nil)
			if got != status || !strings.Contains(reply, text) {
				t.Errorf("%s %s got %d %s, want %d with %q", path, body, got, reply, status, text)
			}
			<-time.After(15 * time.Second)
		}
		stopFor(s, time.Hour)
		<-time.After(time.Second)
		if _, _, shown := s.Send(http.MethodGet, "/jobs/"+id, nil, nil); strings.Contains(shown, "removed") {
			t.Errorf("the job shows the node's record: %s", shown)
		}
		path, token := "/jobs/"+id, `"webhook_headers": {"X-Token": "new"}`
		post(path+"/redrive", "", 409, "headers must have Authorization and webhook_headers must have X-Token")
		post(path+"/webhook/redrive", "", 409, "webhook_headers must have X-Token")
		post("/webhooks/redrive?webhook=delivered&receiver=receiver.test", `{"webhook_headers": {"X-Other": "1"}}`,
			200, `"kept":1`)
		post(path+"/webhook/redrive", "{"+token+"}", 202, "pending")
		post(path+"/webhook/redrive", "", 409, "webhook_headers must have X-Token") // it has lost the new one too
		post(path+"/redrive", `{"headers": {"Authorization": "new"}, `+token+"}", 201, "redrive_of")
		sent, delivered := s.Target.Requests(), s.Receiver.Requests()
		if len(sent) != 2 || len(delivered) != 3 {
			t.Fatalf("got %d requests and %d webhooks, want 2 and 3", len(sent), len(delivered))
		}
		h := sent[1].Header
		got := []string{
			h.Get("Authorization"), h.Get("Idempotency-Key"), h.Get("X-Hub-Signature"),
			delivered[1].Header.Get("X-Token"), delivered[2].Header.Get("X-Token"),
		}
		if strings.Join(got, " ") != "new i s new new" {
			t.Errorf("the headers are %q", got)
		}
	})
}

func TestOnlyItsCallerReadsAResponseAfterItsCredentialsAreRemoved(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("paid"))
		id := s.PostPlain("/charges", "{}", "Idempotency-Key", "k", "Authorization", "a", "Cookie", "s=1").ID()
		stopFor(s, time.Hour)
		<-time.After(time.Second)
		s.WantRedrive(id, http.StatusConflict, "headers must have Authorization, Cookie")
		s.ReadResponse(id, "", "Authorization", "a", "Cookie", "s=1").Want(t, http.StatusOK, "paid")
		for _, other := range [][2]string{{"a", "s=2"}, {"b", "s=1"}, {"[redacted]", "[redacted]"}} {
			s.ReadResponse(id, "", "Authorization", other[0], "Cookie", other[1]).Want(t, http.StatusForbidden, "")
		}
	}, fixture.DefaultRoute)
}
