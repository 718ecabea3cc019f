package storage_test

import (
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func smallStore(c *node.Config) { c.DBMaxBytes = 16 << 20 }

// displace runs jobs whose results take the room of a node's earlier history, and waits until the given job is gone.
func displace(s *fixture.Stage, n *nodetest.Node, user, id string) {
	s.T.Helper()
	random := rand.NewChaCha8([32]byte{})
	for range 16 {
		body := make([]byte, 600_000)
		_, _ = random.Read(body)
		s.Target.Reply(nodetest.Status(200).Body(string(body)))
		s.Ended(s.Submit(fixture.NoWebhook, fixture.User(user)))
	}
	s.Target.Reply(nodetest.Text("paid"))
	<-time.After(31 * time.Minute)
	if _, err := n.Client().Get(s.T.Context(), id); err == nil {
		s.T.Fatal("the job has not left the history")
	}
}

func TestKeyHoldsAfterItsJobHasLeftTheHistory(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		of := func(user string) client.Submission {
			sub := invoice(s, "first", `{"amount":12}`)
			sub.UserID = user
			return sub
		}
		ids := make(map[string]string)
		for _, user := range []string{"ada", "bob", "cy"} {
			ids[user] = s.Settled(submit(t, s.Node, of(user)).JobID).JobID
		}
		s.Target.Reply(nodetest.Text("paid"))
		viaRoute := func() *fixture.ViaCall { return s.PostPlain("/charges", "{}", "Idempotency-Key", "k") }
		displace(s, s.Node, "other", viaRoute().ID())
		stopFor(s, 22*time.Hour)
		viaRoute().Want(t, http.StatusConflict, "has run")

		renewed := of("ada")
		renewed.Headers["Authorization"] = "Bearer second"
		var got []string
		for j, err := range s.Node.Client().Map(t.Context(), slices.Values([]client.Submission{renewed, s.Submission()}),
			client.MapOptions{}) {
			if err != nil || j.Status != "completed" || j.JobGone != (j.JobID == ids["ada"]) {
				t.Errorf("Map yields %+v, %v", j, err)
			}
			got = append(got, j.IdempotentKey)
		}
		if len(got) != 2 || got[0] != "invoice-17" {
			t.Errorf("Map yields the jobs %q", got)
		}

		for _, path := range []string{"/jobs?user_id=ada", "/jobs/" + ids["bob"], "/jobs?user_id=cy&status=failed"} {
			if status, _, reply := s.Send(http.MethodDelete, path, nil, nil); status != http.StatusOK {
				t.Errorf("DELETE %s got %d %s", path, status, reply)
			}
		}
		for user, held := range map[string]bool{"ada": false, "bob": false, "cy": true} {
			if got := submit(t, s.Node, of(user)); got.Duplicate != held || got.JobGone != held {
				t.Errorf("after the deletions, the repeat of %s got %+v", user, got)
			}
		}
		stopFor(s, time.Hour)
		if got := submit(t, s.Node, of("cy")); got.Duplicate {
			t.Errorf("after 23.5 hours, the repeat got %+v", got)
		}
	}, smallStore, fixture.DefaultRoute)
}

func TestKeptKeyHoldsInAClusterWhileItsNodeRestarts(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, user string) {
		owner, other := r.Nodes[0], r.Nodes[1]
		payment := invoice(r.Stage, "first", `{"amount":12}`)
		payment.UserID = user
		id := r.Settled(submit(t, owner, payment).JobID).JobID
		displace(r.Stage, owner, user, id)
		payment.Headers["Authorization"] = "Bearer second"
		owner.Stop()
		r.Node = other
		status, _, reply := r.Send(http.MethodPost, "/jobs", strings.NewReader(fixture.CallOf(payment)), nil)
		if status != http.StatusServiceUnavailable {
			t.Errorf("while the node with the key is away, the repeat got %d %s", status, reply)
		}
		owner.Start()
		for range 2 { // before and after the user has returned to its owner
			<-time.After(5 * time.Second)
			if got := submit(t, other, payment); got.JobID != id || !got.JobGone {
				t.Errorf("the repeat got %+v", got)
			}
			<-time.After(time.Minute)
		}
	}, smallStore)
}

func TestDeletingAUserFreesTheKeptKeys(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		ada, bob := s.Submission(fixture.User("ada")), s.Submission(fixture.User("bob"))
		s.Settled(submit(t, s.Node, ada).JobID)
		displace(s, s.Node, "other", s.Settled(submit(t, s.Node, bob).JobID).JobID)
		if done, err := s.Node.Client().DeleteUser(t.Context(), "ada", ""); err != nil || done.Removed.IdempotencyKeys != 1 {
			t.Errorf("got %+v, %v", done, err)
		}
		again := submit(t, s.Node, ada)
		if s.Settled(again.JobID); again.Duplicate || !submit(t, s.Node, bob).JobGone {
			t.Error("only Ada's idempotency key must be free")
		}
	}, smallStore)
}
