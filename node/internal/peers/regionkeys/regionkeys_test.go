package regionkeys

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"iter"
	"log/slog"
	"math"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/pebblestore"
)

// backlog is a store of waiting jobs, one of each second up to its creation.
type backlog struct {
	store.Store
	jobs  int
	until time.Time
}

func (b backlog) job(n int) *job.Job {
	id := job.FirstIDAt(b.until.Add(time.Duration(n-b.jobs) * time.Second))
	binary.BigEndian.PutUint32(id[12:], uint32(n))
	return &job.Job{ID: id, Request: job.Request{UserID: "ada", KeyName: strconv.Itoa(n)}}
}

func (b backlog) Get(_ context.Context, id job.ID) (job.Snapshot, error) {
	return job.Snapshot{Job: b.job(int(binary.BigEndian.Uint32(id[12:])))}, nil
}

func (backlog) Offers(context.Context) iter.Seq2[store.Offered, error] {
	return func(func(store.Offered, error) bool) {}
}

func (b backlog) Left(context.Context) iter.Seq2[job.ID, error] {
	return func(yield func(job.ID, error) bool) {
		for n := 0; n < b.jobs && yield(b.job(n).ID, nil); n++ {
		}
	}
}

// pair is a node of ams that sends to one of iad.
type pair struct {
	exchange.None
	t        *testing.T
	ams, iad *Service
	jobs     *backlog
	failure  error // of each request
	sent     int   // bytes
}

func newPair(t *testing.T) *pair {
	options := pebblestore.Options{Dir: "db", FS: vfs.NewMem(), Logger: slog.New(slog.DiscardHandler)}
	pairs, err := pebblestore.Open(t.Context(), options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { pairs.Close() })
	p := &pair{t: t, jobs: &backlog{until: time.Now()}}
	open := func(region, other string) *Service {
		s, err := New(t.Context(), Config{
			Region: region, NodeID: region + "-1", Jobs: p.jobs, Pairs: pairs, Regions: p,
			Full: func() bool { return false }, Takes: func(string) bool { return true },
			Listed: func() []string { return []string{other} }, SharedBefore: func() int64 { return math.MaxInt64 },
		})
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	p.ams, p.iad = open("ams", "iad"), open("iad", "ams")
	p.round()
	return p
}

func (p *pair) Post(ctx context.Context, _, path string, body []byte) ([]byte, error) {
	if p.sent += len(body); p.failure != nil {
		return nil, p.failure
	}
	w := httptest.NewRecorder()
	p.iad.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodPost, path, bytes.NewReader(body)))
	return w.Body.Bytes(), nil
}

func (p *pair) round() {
	for _, f := range p.ams.round(p.t.Context()) {
		if f.due() {
			f.update(p.t.Context())
		}
	}
}

func (p *pair) accept(jobs int) {
	p.jobs.jobs = jobs
	for n := range jobs {
		p.ams.Stored(p.jobs.job(n))
	}
	p.round()
}

func (p *pair) knows(n int) bool {
	j := p.jobs.job(n)
	records, _ := p.iad.Lookup(p.t.Context(), j.Request.Key())
	return len(records) == 1 && records[0].ID == j.ID && records[0].Region == "ams"
}

// count sweeps the receiver's table, and returns the number of its records.
func (p *pair) count(limit int64) int {
	if err := p.iad.table.sweep(p.t.Context(), limit); err != nil {
		p.t.Fatal(err)
	}
	return int(p.iad.table.counted.Load())
}

func TestRecordCostsAbout60Bytes(t *testing.T) {
	p := newPair(t)
	p.accept(5000)
	if got := p.count(math.MaxInt32); got != 5000 || p.sent > 62*5000 {
		t.Errorf("%d records have arrived in %d bytes", got, p.sent)
	}
}

func TestBacklogThatOutgrowsTheMemoryForASilentRegionArrivesLater(t *testing.T) {
	p := newPair(t)
	p.failure = errors.New("silent")
	p.accept(100_000)
	if unsent := p.ams.unsent(); unsent > maxPending {
		t.Errorf("%d records wait in memory", unsent)
	}
	p.failure = nil
	p.round()
	if got := p.count(math.MaxInt32); got != 100_000 || !p.knows(0) || len(p.iad.lagging) > 0 {
		t.Errorf("%d records have arrived, and %v lag", got, p.iad.lagging)
	}
}

func TestRegionOfTheLastReleaseGetsItsRecordsAfterItsUpgrade(t *testing.T) {
	p := newPair(t)
	p.failure = errors.ErrUnsupported
	p.accept(10)
	p.sent = 0
	p.accept(20)
	if p.sent > 0 || p.ams.unsent() > 0 {
		t.Errorf("the node has sent %d more bytes, and keeps %d records", p.sent, p.ams.unsent())
	}
	p.failure = nil
	p.ams.Recheck("iad")
	p.round()
	if got := p.count(math.MaxInt32); got != 20 {
		t.Errorf("%d records have arrived", got)
	}
}

func TestOldestRecordsMakeRoom(t *testing.T) {
	p := newPair(t)
	p.accept(3000)
	if got := p.count(2000); got != 1500 || p.knows(1499) || !p.knows(1500) || !p.knows(2999) {
		t.Errorf("%d records remain, or not the latest", got)
	}
}
