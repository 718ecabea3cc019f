package fleet_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func wantSubmitStatus(s *fixture.Stage, n *nodetest.Node, sub client.Submission, status int) {
	s.T.Helper()
	got, err := n.Client().Submit(s.T.Context(), sub)
	if e, ok := errors.AsType[*client.Error](err); !ok || e.Status != status {
		s.T.Fatalf("got %+v, %v; want status %d", got, err, status)
	}
}

func TestNodeThatCannotAskItsPeerAcceptsNoKeyAgain(t *testing.T) {
	for name, failure := range map[string]error{
		"no descriptor": syscall.EMFILE, "no port": syscall.EADDRNOTAVAIL,
		"certificate": &tls.CertificateVerificationError{Err: x509.UnknownAuthorityError{}},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
				n, peer := r.Nodes[0], r.Nodes[1]
				moved, id := moveJobsToPeer(r, tenant)
				forwarded := r.Submission(fixture.User(r.TenantOf(peer)))
				r.Settled(r.SubmitAt(peer, forwarded))
				n.Machine.FailDials(failure)
				peer.Kill(nodetest.ProcessDeath) // closes the pooled connections
				time.Sleep(time.Millisecond)
				r.Cut(peer, true) // the node cannot accept connections either
				peer.Start()
				for range 4 { // longer than a node waits for a silent peer
					wantSubmitStatus(r.Stage, n, moved, 503)
					wantSubmitStatus(r.Stage, n, forwarded, 503)
					time.Sleep(25 * time.Second)
				}
				n.Machine.FailDials(nil)
				r.Cut(peer, false)
				time.Sleep(time.Second)
				wantDuplicate(t, n, moved, id, "completed")
				r.WantTargetRequests(2)
			}, fixture.WithoutCopies)
		})
	}
}

func TestForwardedCallSurvivesALackOfDescriptors(t *testing.T) {
	fixture.RunPooled(t, func(t *testing.T, r *fixture.Cluster, _ *nodetest.Node) {
		r.Target.Reply(nodetest.Text("done").Late(25 * time.Second))
		calls := []*fixture.ViaCall{r.StartVia()}
		time.Sleep(time.Millisecond)
		r.Node.Machine.FailDials(syscall.EMFILE)
		defer r.Node.Machine.FailDials(nil)
		for range 20 { // these take all pooled connections
			calls = append(calls, r.StartVia())
			time.Sleep(time.Millisecond)
		}
		calls[0].Want(t, 200, "done")
		calls[19].Want(t, 503, "cannot open a connection")
		for _, c := range calls {
			c.Wait()
		}
	})
}

func resumablePool(c *node.Config) {
	c.Routes = map[string]node.Route{"api": {URLs: "http://target.test/v1", MaxConcurrent: fixture.PoolSlots, ResumeFor: time.Minute}}
}

func TestRetryFindsItsCallWhileTheOwnerFillsAndEmpties(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		time.Sleep(10 * time.Second)
		sent := 0
		for _, pause := range []time.Duration{300 * time.Millisecond, 15 * time.Second} { // during the call, and after it
			for _, entry := range r.Nodes {
				owner := r.EnterBesideOwner()
				r.Node = entry
				r.Target.Reply(nodetest.Text("paid").Late(8 * time.Second))
				for _, size := range []int64{owner.Disk.Used() + 1<<20, nodetest.DiskSize} {
					r.Abandon()
					owner.Disk.Resize(size)
					time.Sleep(pause)
					r.RetryVia().Want(t, 200, "paid")
				}
				sent += 3
				r.WantTargetRequests(sent)
			}
		}
	}, resumablePool)
}

func TestOrderedJobsKeepTheBacklogLimitInACluster(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
		r.Send("POST", "/targets/target.test/pause", nil, nil)
		defer r.Send("POST", "/targets/target.test/resume", nil, nil)
		ordered := func(i int) client.Submission {
			return r.Submission(fixture.User(tenant), func(s *client.Submission) { s.OrderKey = fmt.Sprint("key-", i) })
		}
		r.SubmitAt(r.Node, ordered(0))
		var accepted atomic.Int64
		for _, jobsPerKey := range []int{1, 3} {
			var clients sync.WaitGroup
			for i := range 60 {
				sub := ordered(100*jobsPerKey + i/jobsPerKey)
				clients.Go(func() {
					if _, err := r.Node.Client().Submit(t.Context(), sub); err == nil {
						accepted.Add(1)
					}
				})
			}
			clients.Wait()
		}
		if got := accepted.Load(); got != 19 {
			t.Fatalf("accepted %d more jobs, want 19", got)
		}
		r.SubmitAt(r.Node, ordered(0)) // it waits outside the backlog
		for i := range 4 {
			r.Submit(fixture.User(fmt.Sprint("other-", i)))
		}
	}, func(c *node.Config) { c.Pacing.MaxPendingPerUpstream = 20 })
}

func TestRouteLeavesAnOwnerWhoseDiskHasStalled(t *testing.T) {
	fixture.RunPooled(t, func(t *testing.T, r *fixture.Cluster, owner *nodetest.Node) {
		sub := r.Submission(fixture.User(r.TenantOf(owner)))
		owner.Disk.Stick(true)
		defer owner.Disk.Stick(false)
		caught := r.StartVia()
		time.Sleep(7 * time.Second)
		r.StartCallTo("GET", owner.URL()+"/ready?for=sites", nil).Want(t, 200, "")
		r.StartCallTo("GET", owner.URL()+"/ready", nil).Want(t, 503, "the disk has stalled")
		if _, err := r.Node.Client().Submit(t.Context(), sub); err != nil {
			t.Errorf("a job of the owner's tenant got %v", err)
		}
		fixture.ServedBy(t, r.StartSpread(12))
		owner.Disk.Stick(false)
		caught.Want(t, 200, "")
		r.Until(2*time.Second, "the node is ready", func() bool { return owner.Client().Ready(t.Context()) == nil })
	})
}

func TestSlowBackgroundSyncIsNoStallForAMinute(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		time.Sleep(2 * time.Minute) // the first purge would wait for the sync on a mutex, which stops virtual time
		s.Node.Disk.Stick(true)
		defer s.Node.Disk.Stick(false)
		s.Submit(func(sub *client.Submission) { sub.DelayMS = 80_000 })
		s.Node.KeepsWork = true
		time.Sleep(time.Minute)
		s.StartViaRequest("GET", "/ready", "").Want(t, 200, "")
		time.Sleep(10 * time.Second)
		s.StartViaRequest("GET", "/ready", "").Want(t, 503, "the disk has stalled")
		s.StartViaRequest("POST", "/jobs", fixture.CallOf(s.Submission())).Want(t, 503, "disk_stalled")
	}, fixture.Flushed)
}
