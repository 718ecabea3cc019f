package nodetest_test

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
)

func (s *stage) wantSubmitStatus(n *nodetest.Node, sub client.Submission, status int) {
	s.t.Helper()
	got, err := n.Client().Submit(s.t.Context(), sub)
	if e, ok := errors.AsType[*client.Error](err); !ok || e.Status != status {
		s.t.Fatalf("got %+v, %v; want status %d", got, err, status)
	}
}

func TestNodeThatCannotAskItsPeerAcceptsNoKeyAgain(t *testing.T) {
	for name, failure := range map[string]error{
		"no descriptor": syscall.EMFILE, "no port": syscall.EADDRNOTAVAIL,
		"certificate": &tls.CertificateVerificationError{Err: x509.UnknownAuthorityError{}},
	} {
		t.Run(name, func(t *testing.T) {
			pair(t, func(t *testing.T, r *testCluster, tenant string) {
				n, peer := r.nodes[0], r.nodes[1]
				moved, id := r.moveJobsToPeer(tenant)
				forwarded := r.submission(user(r.tenantOf(peer)))
				r.settled(r.submitAt(peer, forwarded))
				n.Machine.FailDials(failure)
				peer.Kill(nodetest.ProcessDeath) // closes the pooled connections
				time.Sleep(time.Millisecond)
				r.cut(peer, true) // the node cannot accept connections either
				peer.Start()
				for range 4 { // longer than a node waits for a silent peer
					r.wantSubmitStatus(n, moved, 503)
					r.wantSubmitStatus(n, forwarded, 503)
					time.Sleep(25 * time.Second)
				}
				n.Machine.FailDials(nil)
				r.cut(peer, false)
				time.Sleep(time.Second)
				wantDuplicate(t, n, moved, id, "completed")
				r.wantTargetRequests(2)
			})
		})
	}
}

func TestForwardedCallSurvivesALackOfDescriptors(t *testing.T) {
	runPooled(t, func(t *testing.T, r *testCluster, _ *nodetest.Node) {
		r.target.Reply(nodetest.Text("done").Late(25 * time.Second))
		calls := []*viaCall{r.startVia()}
		time.Sleep(time.Millisecond)
		r.node.Machine.FailDials(syscall.EMFILE)
		defer r.node.Machine.FailDials(nil)
		for range 20 { // these take all pooled connections
			calls = append(calls, r.startVia())
			time.Sleep(time.Millisecond)
		}
		calls[0].want(t, 200, "done")
		calls[19].want(t, 503, "cannot open a connection")
		for _, c := range calls {
			c.wait()
		}
	})
}

func resumablePool(c *node.Config) {
	c.Routes = map[string]node.Route{"api": {URLs: "http://target.test/v1", MaxConcurrent: poolSlots, ResumeFor: time.Minute}}
}

func TestRetryFindsItsCallWhileTheOwnerFillsAndEmpties(t *testing.T) {
	runCluster(t, "static", 3, func(t *testing.T, r *testCluster) {
		time.Sleep(10 * time.Second)
		sent := 0
		for _, pause := range []time.Duration{300 * time.Millisecond, 15 * time.Second} { // during the call, and after it
			for _, entry := range r.nodes {
				owner := r.enterBesideOwner()
				r.node = entry
				r.target.Reply(nodetest.Text("paid").Late(8 * time.Second))
				for _, size := range []int64{owner.Disk.Used() + 1<<20, nodetest.DiskSize} {
					r.abandon()
					owner.Disk.Resize(size)
					time.Sleep(pause)
					r.retryVia().want(t, 200, "paid")
				}
				sent += 3
				r.wantTargetRequests(sent)
			}
		}
	}, resumablePool)
}

func TestOrderedJobsKeepTheBacklogLimitInACluster(t *testing.T) {
	pair(t, func(t *testing.T, r *testCluster, tenant string) {
		r.send("POST", "/targets/target.test/pause", nil, nil)
		defer r.send("POST", "/targets/target.test/resume", nil, nil)
		ordered := func(i int) client.Submission {
			return r.submission(user(tenant), func(s *client.Submission) { s.OrderKey = fmt.Sprint("key-", i) })
		}
		r.submitAt(r.node, ordered(0))
		var accepted atomic.Int64
		for _, jobsPerKey := range []int{1, 3} {
			var clients sync.WaitGroup
			for i := range 60 {
				sub := ordered(100*jobsPerKey + i/jobsPerKey)
				clients.Go(func() {
					if _, err := r.node.Client().Submit(t.Context(), sub); err == nil {
						accepted.Add(1)
					}
				})
			}
			clients.Wait()
		}
		if got := accepted.Load(); got != 19 {
			t.Fatalf("accepted %d more jobs, want 19", got)
		}
		r.submitAt(r.node, ordered(0)) // it waits outside the backlog
		for i := range 4 {
			r.submit(user(fmt.Sprint("other-", i)))
		}
	}, func(c *node.Config) { c.Pacing.MaxPendingPerUpstream = 20 })
}

func TestRouteLeavesAnOwnerWhoseDiskHasStalled(t *testing.T) {
	runPooled(t, func(t *testing.T, r *testCluster, owner *nodetest.Node) {
		sub := r.submission(user(r.tenantOf(owner)))
		owner.Disk.Stick(true)
		defer owner.Disk.Stick(false)
		caught := r.startVia()
		time.Sleep(7 * time.Second)
		r.startCallTo("GET", owner.URL()+"/ready?for=sites", nil).want(t, 200, "")
		r.startCallTo("GET", owner.URL()+"/ready", nil).want(t, 503, "the disk has stalled")
		if _, err := r.node.Client().Submit(t.Context(), sub); err != nil {
			t.Errorf("a job of the owner's tenant got %v", err)
		}
		servedBy(t, r.startSpread(12))
		owner.Disk.Stick(false)
		caught.want(t, 200, "")
		r.Until(2*time.Second, "the node is ready", func() bool { return owner.Client().Ready(t.Context()) == nil })
	})
}

func TestSlowBackgroundSyncIsNoStallForAMinute(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		time.Sleep(2 * time.Minute) // the first purge would wait for the sync on a mutex, which stops virtual time
		s.node.Disk.Stick(true)
		defer s.node.Disk.Stick(false)
		s.submit(func(sub *client.Submission) { sub.DelayMS = 80_000 })
		s.node.KeepsWork = true
		time.Sleep(time.Minute)
		s.startViaRequest("GET", "/ready", "").want(t, 200, "")
		time.Sleep(10 * time.Second)
		s.startViaRequest("GET", "/ready", "").want(t, 503, "the disk has stalled")
		s.startViaRequest("POST", "/jobs", callOf(s.submission())).want(t, 503, "disk_stalled")
	})
}
