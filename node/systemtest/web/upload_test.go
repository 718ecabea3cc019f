package web_test

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// uploadBytes is above the size from which a body streams.
const uploadBytes = 1<<20 + 1

func upload(s *fixture.Stage, body io.Reader) *fixture.ViaCall {
	return s.StartCallTo(http.MethodPost, "http://"+s.RoutePort()+"/upload", body)
}

func largeBody() io.Reader { return bytes.NewReader(make([]byte, uploadBytes)) }

func TestUploadFailsOverToAnotherRegion(t *testing.T) {
	for _, names := range [][]string{{"ord", "iad"}, {"ord-1", "ord-2", "iad-1", "iad-2"}} {
		playRegionalSite(t, names, 2, func(t *testing.T, s *sitesFleet) {
			s.enterBesideOwner()
			if by := upload(s.Stage, largeBody()).Want(t, 200, "").ServedBy(); by != "" {
				t.Errorf("%s has served an upload while the local backends were up", by)
			}
			for _, b := range s.backends["ord"] {
				b.Stop()
			}
			unknownLength := io.MultiReader(largeBody())
			for _, body := range []io.Reader{largeBody(), largeBody(), unknownLength} { // the first finds the backends down
				if c := upload(s.Stage, body).Want(t, 200, ""); c.ServedBy() != "iad" || c.Took > 3*time.Second {
					t.Errorf("%v: %q has served an upload in %v", names, c.ServedBy(), c.Took)
				}
			}
			received := 0
			for _, b := range s.backends["iad"] {
				for _, r := range b.Requests() {
					received += len(r.Body)
				}
			}
			if received != 3*uploadBytes {
				t.Errorf("%v: the other region got %d bytes, want %d", names, received, 3*uploadBytes)
			}
		})
	}
}

func TestUploadToAnotherRegionMayBeSlowButNotHuge(t *testing.T) {
	playRegionalSite(t, []string{"ord", "iad"}, 1, func(t *testing.T, s *sitesFleet) {
		s.backends["ord"][0].Stop()
		upload(s.Stage, io.MultiReader(largeBody(), pauseFor(35*time.Second), largeBody(), pauseFor(35*time.Second))).Want(t, 200, "")
		huge := make([]byte, 33<<20)
		upload(s.Stage, bytes.NewReader(huge)).Want(t, 502, "connect_refused")
		upload(s.Stage, io.MultiReader(bytes.NewReader(huge))).Want(t, 502, "too large for another region")
	})
}

func TestUploadThatABackendHasSeenStaysInItsRegion(t *testing.T) {
	playRegionalSite(t, []string{"ord", "iad"}, 1, func(t *testing.T, s *sitesFleet) {
		s.backends["ord"][0].Reply(nodetest.Reset())
		upload(s.Stage, largeBody()).Want(t, 502, "maybe_executed")
		if n := fixture.CountRequests("/upload", s.backends["iad"]...); n != 0 {
			t.Errorf("the other region got the upload %d times", n)
		}
	})
}

// playUploads runs a test on three nodes whose route has one url. Its backend takes 5 s.
func playUploads(t *testing.T, limits string, scene func(t *testing.T, r *fixture.Cluster, owner *nodetest.Node)) {
	t.Helper()
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		time.Sleep(5 * time.Second) // until the nodes have counted each other
		owner := r.EnterBesideOwner()
		r.Target.Reply(nodetest.Status(200).Late(5 * time.Second))
		scene(t, r, owner)
	}, siteInFile(t, "url: http://target.test, "+limits))
}

func TestUploadsOfAllNodesShareTheSlotsOfOneURL(t *testing.T) {
	for _, slots := range []int{1, 3, 4} {
		playUploads(t, fmt.Sprint("max_concurrent: ", slots), func(t *testing.T, r *fixture.Cluster, _ *nodetest.Node) {
			var calls []*fixture.ViaCall
			for _, r.Node = range r.Nodes {
				calls = append(calls, upload(r.Stage, largeBody()), upload(r.Stage, largeBody()), upload(r.Stage, largeBody()), r.CallPort("GET", "/"))
			}
			rounds := time.Duration(len(calls)/slots + min(slots-1, 1)) // a node that is in use keeps spare slots
			for _, c := range calls {
				if c.Want(t, 200, ""); c.Took > rounds*5*time.Second+time.Second {
					t.Errorf("with %d slots, a request took %v", slots, c.Took)
				}
			}
			if most := r.Target.MostOpen(); most != slots {
				t.Errorf("the backend had %d requests at once, want %d", most, slots)
			}
		})
	}
}

func TestUploadAtAnIdleNodeStartsAtOnce(t *testing.T) {
	playUploads(t, "max_concurrent: 12", func(t *testing.T, r *fixture.Cluster, _ *nodetest.Node) {
		for _, r.Node = range r.Nodes {
			time.Sleep(10 * time.Second)
			c := upload(r.Stage, largeBody())
			if c.Want(t, 200, ""); c.Took > 5*time.Second+100*time.Millisecond {
				t.Errorf("an upload of 5 s took %v", c.Took)
			}
		}
	})
}

func TestUploadWaitsForItsOwnersSlotUntilMaxWait(t *testing.T) {
	playUploads(t, "max_concurrent: 1, max_wait: 2s", func(t *testing.T, r *fixture.Cluster, _ *nodetest.Node) {
		page := r.CallPort("GET", "/")
		time.Sleep(time.Second)
		upload(r.Stage, largeBody()).Want(t, 429, "max_wait")
		page.Want(t, 200, "")
	})
}

func TestUploadsOutliveTheOwnerOfTheirSlots(t *testing.T) {
	for _, end := range []func(*nodetest.Node){
		func(n *nodetest.Node) { n.Stop() },
		func(n *nodetest.Node) { n.Kill(nodetest.ProcessDeath) },
		func(n *nodetest.Node) { n.Kill(nodetest.PowerCut) },
	} {
		playUploads(t, "max_concurrent: 1", func(t *testing.T, r *fixture.Cluster, owner *nodetest.Node) {
			running, waiting := upload(r.Stage, largeBody()), upload(r.Stage, largeBody())
			time.Sleep(time.Second)
			end(owner)
			running.Want(t, 200, "")
			waiting.Want(t, 200, "")
			if n := fixture.CountRequests("/upload", r.Target); n != 2 {
				t.Errorf("the backend got %d uploads, want 2", n)
			}
		})
	}
}

func TestOwnerFreesTheSlotOfASilentNode(t *testing.T) {
	playUploads(t, "max_concurrent: 1", func(t *testing.T, r *fixture.Cluster, owner *nodetest.Node) {
		lost := upload(r.Stage, largeBody())
		defer lost.HangUp()
		time.Sleep(time.Second)
		r.Node.Kill(nodetest.PowerCut)
		r.Node = owner
		r.CallPort("GET", "/").WantServedWithin(t, 20*time.Second)
	})
}
