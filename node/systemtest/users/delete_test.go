// Package users_test tests the deletion of a user with whole nodes.
package users_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestMain(m *testing.M) { fixture.Main(m) }

func toChat(user, name string) func(*client.Submission) {
	return func(sub *client.Submission) { sub.WebhookURL = "session:" + name + "?user_id=" + user }
}

func call(s *fixture.Stage, user string) {
	s.T.Helper()
	s.StartViaRequest("POST", "/via/plain/chat/completions", `{"model":"small"}`, "X-Aqueduct-User-Id", user).Want(s.T, 200, "")
}

// populate gives Ada and Bob each a call, a job that has written to a chat, a pending webhook, and two delayed jobs.
func populate(s *fixture.Stage) {
	s.T.Helper()
	s.Target.Reply(fixture.TenTokens())
	s.Receiver.Reply(nodetest.Status(503))
	for _, user := range []string{"ada", "bob"} {
		as, chat := fixture.User(user), toChat(user, s.Node.Name)
		call(s, user)
		s.Settled(s.Submit(as, chat))
		s.Ended(s.Submit(as))
		s.Submit(as, chat, fixture.DelayedBy(10*time.Minute))
		s.Submit(as, fixture.To(s.Target.URL("/late/"+user)), fixture.DelayedBy(10*time.Minute))
	}
}

// holdings describes what the fleet shows of a user.
func holdings(s *fixture.Stage, user string) string {
	s.T.Helper()
	t, err := s.Node.Client().Timeline(s.T.Context(), user, time.Time{}, 200)
	if err != nil || len(t.Missing) > 0 {
		s.T.Fatalf("the timeline of %s lacks %v: %v", user, t.Missing, err)
	}
	var jobs, sessions, calls int64
	for _, e := range t.Entries {
		if e.Job != nil {
			jobs++
		} else {
			sessions++
		}
	}
	for _, row := range t.Usage {
		calls += row.Calls
	}
	return fmt.Sprintf("%d jobs, %d sessions, %d calls", jobs, sessions, calls)
}

const nothing = "0 jobs, 0 sessions, 0 calls"

func wantHoldings(s *fixture.Stage, user, want string) {
	s.T.Helper()
	if got := holdings(s, user); got != want {
		s.T.Errorf("%s shows %s of %s, want %s", s.Node.Name, got, user, want)
	}
}

func deleteAda(s *fixture.Stage, host string) client.UserCounts {
	s.T.Helper()
	done, err := s.Node.Client().DeleteUser(s.T.Context(), "ada", host)
	if err != nil || done.MayStillRun || done.OperationID != "" || len(done.SkippedNodes) > 0 {
		s.T.Fatalf("got %+v, %v", done, err)
	}
	return done.Removed
}

// wantOnlyAdaGoes deletes Ada after so many calls of populate, and restarts the nodes.
func wantOnlyAdaGoes(s *fixture.Stage, times int, nodes ...*nodetest.Node) {
	s.T.Helper()
	everything := fmt.Sprintf("%d jobs, %d sessions, %[2]d calls", 5*times, times)
	wantHoldings(s, "ada", everything)
	got := deleteAda(s, "")
	want := client.UserCounts{Jobs: 5 * times, CancelledJobs: 2 * times, Webhooks: 3 * times, Sessions: times}
	if want.UsageRows = max(got.UsageRows, times); got != want {
		s.T.Errorf("removed %+v, want %+v", got, want)
	}
	deliveries := len(s.Receiver.Requests())
	if again := deleteAda(s, ""); again != (client.UserCounts{}) {
		s.T.Errorf("a repeat removed %+v", again)
	}
	for _, n := range nodes {
		if !strings.HasSuffix(s.T.Name(), "sqlite") { // it is on the real disk, where a killed node keeps its lock
			n.Kill(nodetest.PowerCut)
			n.Start()
		}
	}
	time.Sleep(11 * time.Minute)
	for _, s.Node = range nodes {
		wantHoldings(s, "ada", nothing)
		wantHoldings(s, "bob", everything)
		wantHoldings(s, "(deleted)", fmt.Sprintf("0 jobs, 0 sessions, %d calls", times))
	}
	if ada, bob := fixture.CountRequests("/late/ada", s.Target), fixture.CountRequests("/late/bob", s.Target); ada != 0 || bob != times {
		s.T.Errorf("%d of Ada's delayed jobs have run, and %d of Bob's", ada, bob)
	}
	for _, r := range s.Receiver.Requests()[deliveries:] {
		if s.Get(fixture.FirstJobID.FindString(string(r.Body))).UserID != "bob" {
			s.T.Fatalf("the receiver got %s", r.Body)
		}
	}
}

func TestLoneNodeDeletesOneUser(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		populate(s)
		time.Sleep(3 * time.Second) // Bob's usage is saved
		wantOnlyAdaGoes(s, 1, s.Node)
		call(s, "ada")
		wantHoldings(s, "ada", "1 jobs, 0 sessions, 1 calls")
	}, fixture.LocalBatches)
}

func TestClusterDeletesOneUser(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		for _, r.Node = range r.Nodes {
			populate(r.Stage)
		}
		time.Sleep(3 * time.Second)
		wantOnlyAdaGoes(r.Stage, 3, r.Nodes...)
	}, fixture.LocalBatches)
}

func TestRegionsDeleteOneUser(t *testing.T) {
	fixture.InRegions(t, []string{"ord-1", "ams-1", "ams-2"}, fixture.LocalBatches, func(t *testing.T, g *fixture.Regional) {
		s := &fixture.Stage{Fleet: g.Fleet, T: t, Target: g.Fleet.Target("target.test"), Receiver: g.Hooks}
		for _, s.Node = range []*nodetest.Node{g.Nodes["ams-2"], g.Nodes["ord-1"]} {
			populate(s)
		}
		time.Sleep(5 * time.Second)
		wantOnlyAdaGoes(s, 2, g.Nodes["ord-1"], g.Nodes["ams-1"], g.Nodes["ams-2"])
	})
}

func TestRunningAndOrderedJobsEndWithoutWebhooks(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Hang())
		for range 20 {
			s.Submit(fixture.User("ada"), func(sub *client.Submission) { sub.OrderKey = "key" })
		}
		time.Sleep(time.Second)
		if got := deleteAda(s, ""); got != (client.UserCounts{Jobs: 20, CancelledJobs: 20, Webhooks: 20}) {
			t.Errorf("removed %+v", got)
		}
		time.Sleep(time.Minute)
		if s.WantTargetRequests(1); len(s.Receiver.Requests()) > 0 {
			t.Errorf("the receiver got %d webhooks", len(s.Receiver.Requests()))
		}
	}, fixture.Takes(100, 10))
}

func TestSharedAndOtherUsersJobsRunButBringNoChatBack(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		later, chat := fixture.DelayedBy(time.Minute), toChat("ada", "inbox")
		shared := s.Submit(fixture.User("ada"), later, chat, func(sub *client.Submission) { sub.Scope = "shared" })
		servers := s.Submit(fixture.User("server"), later, chat)
		if got := deleteAda(s, ""); got != (client.UserCounts{Webhooks: 2}) {
			t.Errorf("removed %+v", got)
		}
		s.Settled(shared)
		s.Settled(servers)
		s.WantTargetRequests(2)
		wantHoldings(s, "ada", "1 jobs, 0 sessions, 0 calls")
	}, func(c *node.Config) { c.SharedIdempotencyEnabled = true })
}

func TestFilesAndBatchesGo(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		r.Target.Answer(fixture.EchoAfter(time.Second))
		of := func(user string) fixture.BatchCaller {
			return r.BatchCaller("/via/api/v1", "Authorization", "Bearer key", "X-Aqueduct-User-Id", user)
		}
		ada, bob := of("ada"), of("bob")
		ada.Await(ada.Start(2))
		ada.Do("DELETE /files/"+ada.File(fixture.NumberedLines(1)), "").Want(t, 200, "")
		bobs := bob.Await(bob.Start(2)).ID
		ada.Start(2000)
		time.Sleep(3 * time.Second)
		if got := deleteAda(r.Stage, ""); got.Batches != 2 || got.Files != 2 || got.CancelledJobs == 0 {
			t.Errorf("removed %+v", got)
		}
		sent := r.Calls()
		time.Sleep(time.Minute)
		r.WantTargetRequests(sent)
		for _, r.Node = range r.Nodes {
			r.Node.Stop()
			r.Node.Start()
		}
		time.Sleep(time.Minute)
		files, _ := ada.List("/files")
		batches, _ := ada.List("/batches")
		if wantHoldings(r.Stage, "ada", nothing); len(files)+len(batches) > 0 {
			t.Errorf("Ada has %v and %v", files, batches)
		}
		bob.WantEchoes(bobs, 2)
	}, fixture.LocalBatches)
}

func TestSeveralHostsNeedHost(t *testing.T) {
	site := func(c *node.Config) {
		c.Routes = map[string]node.Route{"chat": {URL: "http://target.test", Listen: ":3000", Replay: true, SessionPath: "/chat"}}
	}
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for _, host := range []string{"a.example", "b.example"} {
			at := func(sub *client.Submission) { sub.UserID, sub.WebhookURL = "ada", "session:one?route=chat&host="+host }
			s.Settled(s.Submit(at))
			s.Submit(at, fixture.DelayedBy(time.Hour))
		}
		_, err := s.Node.Client().DeleteUser(t.Context(), "ada", "")
		if !fault.Is(err, fault.Conflict) || !strings.Contains(err.Error(), "a.example, b.example") {
			t.Errorf("got %v", err)
		}
		wantHoldings(s, "ada", "4 jobs, 2 sessions, 0 calls")
		deleteAda(s, "A.example:443")
		wantHoldings(s, "ada", "2 jobs, 1 sessions, 0 calls")
		deleteAda(s, "b.example")
		wantHoldings(s, "ada", nothing)
	}, site)
}

func TestNodeThatWasStoppedDropsTheNameFromItsUsage(t *testing.T) {
	fixture.RunCluster(t, "gossip", 2, func(t *testing.T, r *fixture.Cluster) {
		call(r.Stage, "ada")
		time.Sleep(5 * time.Second)
		r.Nodes[1].Stop()
		time.Sleep(time.Minute)
		if _, err := r.Node.Client().DeleteUser(t.Context(), "ada", ""); err != nil {
			t.Fatal(err)
		}
		r.Nodes[1].Start()
		time.Sleep(time.Minute)
		for _, r.Node = range r.Nodes {
			wantHoldings(r.Stage, "ada", nothing)
			wantHoldings(r.Stage, "(deleted)", "0 jobs, 0 sessions, 1 calls")
		}
	}, fixture.LocalBatches)
}

func TestBadRequestsDeleteNothing(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Submit(fixture.User("ada"), fixture.DelayedBy(time.Hour))
		for path, text := range map[string]string{
			"/users/ada?host=": "must not be empty", "/users/ada?scope=node": "a parameter must be one of",
			"/users/ada?host=a%20b": "host must be a host name", "/users/%00headers": "NUL",
		} {
			s.StartViaRequest("DELETE", path, "").Want(t, http.StatusBadRequest, text)
		}
		s.StartViaRequest("DELETE", "/users/ada", `{"host":"a"}`).Want(t, http.StatusBadRequest, "the body must be empty")
		for _, id := range []string{"..", "a/b c", "timeline"} {
			s.Submit(fixture.User(id), fixture.DelayedBy(time.Hour))
			if done, err := s.Node.Client().DeleteUser(t.Context(), id, ""); err != nil || done.Removed.Jobs != 1 {
				t.Errorf("%q: got %+v, %v", id, done, err)
			}
		}
		if got := deleteAda(s, ""); got.Jobs != 1 {
			t.Errorf("removed %+v", got)
		}
	})
}

func TestNodeThatDoesNotDeleteIsNamedAfterOneTimeoutAtMost(t *testing.T) {
	for reason, reply := range map[string]nodetest.Reply{"v0.13.0": nodetest.Status(404), "did not respond": nodetest.Hang()} {
		nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
			f.Target("other.test").Answer(func(r nodetest.Request) nodetest.Reply {
				if r.Path == "/internal/users/delete" {
					return reply
				}
				return nodetest.Status(404)
			})
			n := f.Node("one", func(c *node.Config) {
				c.Cluster.Enabled, c.Cluster.Provider, c.Cluster.SelfAddr = true, "static", "http://one.test"
				c.Cluster.Members = []string{"one=http://one.test", "other=http://other.test"}
			})
			time.Sleep(10 * time.Second)
			began := time.Now()
			done, err := n.Client().DeleteUser(t.Context(), "ada", "")
			if err != nil || !done.MayStillRun || len(done.SkippedNodes) != 1 || time.Since(began) > 20*time.Second {
				t.Fatalf("got %+v and %v after %v", done, err, time.Since(began))
			}
			if got := done.SkippedNodes[0]; got.NodeID != "other" || got.Stopped || !strings.Contains(got.Error, reason) {
				t.Errorf("got %+v", got)
			}
		})
	}
}

func TestDeletionSpansManyPages(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		jobs := fixture.UnlessShort(100_000, 2500)
		for range jobs / 500 {
			var batch []client.Submission
			for range 500 {
				batch = append(batch, s.Submission(fixture.User("ada"), fixture.DelayedBy(time.Hour)))
			}
			if _, err := s.Node.Client().SubmitBatch(t.Context(), batch); err != nil {
				t.Fatal(err)
			}
		}
		if got := deleteAda(s, ""); got != (client.UserCounts{Jobs: jobs, CancelledJobs: jobs, Webhooks: jobs}) {
			t.Errorf("removed %+v", got)
		}
		wantHoldings(s, "ada", nothing)
	}, func(c *node.Config) { c.Pacing.MaxPendingPerUpstream = 1 << 20 })
}

func TestDeletionWorksOnAFullDisk(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		s := &fixture.Stage{Fleet: f, T: t, Target: f.Target("target.test"), Receiver: f.Receiver("receiver.test")}
		s.Node = f.NewNode("one", fixture.LocalBatches)
		s.Node.Disk.Resize(64 << 20)
		s.Node.MayFail = true
		s.Node.Start()
		populate(s)
		s.BatchCaller("/via/api/v1", "X-Aqueduct-User-Id", "ada").Start(1000)
		s.Node.Disk.Resize(s.Node.Disk.Used())
		time.Sleep(10 * time.Second) // the batch's next write finds the disk full
		if got := deleteAda(s, ""); got.Batches != 1 || got.Files != 1 || got.Sessions != 1 {
			t.Errorf("removed %+v", got)
		}
		wantHoldings(s, "ada", nothing)
	})
}

func TestDeletionFailsPromptlyOnADiskThatTakesNoWrites(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		populate(s)
		s.Node.Disk.Stick(true)
		began := time.Now()
		done, err := s.Node.Client().DeleteUser(t.Context(), "ada", "")
		if took := time.Since(began); err != nil || !done.MayStillRun || took > time.Minute {
			t.Errorf("after %v, got %+v, %v", took, done, err)
		}
		s.Node.Disk.Stick(false)
		time.Sleep(11 * time.Minute)
		wantHoldings(s, "ada", nothing)
	}, fixture.LocalBatches)
}

func TestSlowDeletionSparesAJobThatSheSubmitsMeanwhile(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		populate(s)
		s.Node.Disk.Stick(true)
		var deleting sync.WaitGroup
		deleting.Go(func() { _, _ = s.Node.Client().DeleteUser(t.Context(), "ada", "") })
		time.Sleep(7100 * time.Millisecond) // in the pause after the first pass
		s.Node.Disk.Stick(false)
		time.Sleep(800 * time.Millisecond)
		s.Submit(fixture.User("ada"), fixture.NoWebhook, fixture.DelayedBy(time.Minute))
		deleting.Wait()
		time.Sleep(11 * time.Minute)
		wantHoldings(s, "ada", "1 jobs, 0 sessions, 0 calls")
	}, fixture.LocalBatches)
}
