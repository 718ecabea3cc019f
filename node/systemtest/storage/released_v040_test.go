package storage_test

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// The README.md of each release's folder describes its stores.
var storesOfV040 = releasedStores{"testdata/released/v0.4.0/", time.Date(2026, time.December, 28, 7, 11, 0, 0, time.UTC)}

// releasedStores are the archives of a Pebble store and an SQLite store with the same contents.
type releasedStores struct {
	prefix  string // of their paths
	written time.Time
}

// open runs a test for each store, with a node that has not started yet.
func (r releasedStores) open(t *testing.T, test func(*testing.T, *fixture.Stage)) {
	for _, backend := range []string{"pebble", "sqlite"} {
		t.Run(backend, func(t *testing.T) {
			nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
				time.Sleep(time.Until(r.written))
				s := &fixture.Stage{Fleet: f, T: t, Node: f.NewNode("one")}
				r.restore(t, s.Node, backend)
				test(t, s)
			})
		})
	}
}

// restore gives a node that has not started yet the store of a backend.
func (r releasedStores) restore(t *testing.T, n *nodetest.Node, backend string) {
	db := filepath.Join(unzip(t, r.prefix+backend+".zip"), "aquifer.db")
	if backend == "sqlite" {
		n.Configure(func(c *node.Config) { c.StoreBackend, c.DBPath = backend, db })
	} else if ok, err := vfs.Clone(vfs.Default, n.Disk.FS(), db, "/data/aquifer.db"); !ok || err != nil {
		t.Fatalf("copy the data: found %v, error %v", ok, err)
	}
}

func TestBatchesOfV040OpenAndContinue(t *testing.T) { storesOfV040.open(t, checkReleasedBatches) }

func checkReleasedBatches(t *testing.T, s *fixture.Stage) {
	s.Target = s.Add(nodetest.NewServer(s.Net.MachineAt("target.test", "127.0.0.1"), "9000"))
	s.Target.Reply(nodetest.Text(`{"choices":[{"message":{"content":"NOW"}}]}`))
	s.Node.Configure(func(c *node.Config) {
		c.Routes = map[string]node.Route{"api": {URL: "http://127.0.0.1:9000", LocalBatches: true}}
	})
	s.Node.Start()

	c := s.BatchCaller("/via/api/v1", "Authorization", "Bearer sk-secret")
	ids, _ := c.List("/batches")
	if len(ids) != 2 {
		t.Fatalf("the batches are %q, want two", ids)
	}
	content := func(file string) *fixture.ViaCall { return c.Do("GET /files/"+file+"/content", "") }
	finished := c.Await(ids[1])
	if finished.RequestCounts != (batchwire.Counts{Total: 3, Completed: 2, Failed: 1}) || finished.Metadata["a"] != "b" {
		t.Fatalf("the finished batch is %+v", finished)
	}
	content(finished.InputFileID).Want(t, 200, `"custom_id":"bad"`)
	content(*finished.OutputFileID).Want(t, 200, `"ONE"`).Want(t, 200, `"TWO"`)
	content(*finished.ErrorFileID).Want(t, 200, `"status_code":400`)

	continued := c.Await(ids[0])
	if continued.RequestCounts != (batchwire.Counts{Total: 2, Completed: 2}) {
		t.Fatalf("the unfinished batch ended as %+v", continued)
	}
	content(*continued.OutputFileID).Want(t, 200, `"THREE"`).Want(t, 200, `"NOW"`)
	sent := c.Target.Requests()
	if len(sent) != 1 || !strings.Contains(string(sent[0].Body), "later") || sent[0].Header.Get("Authorization") != "Bearer sk-secret" {
		t.Errorf("the target received %+v", sent)
	}
	if again := c.Await(c.Create(finished.InputFileID).ID); again.RequestCounts.Completed != 3 {
		t.Errorf("a new batch of the stored file ended as %+v", again)
	}
}
