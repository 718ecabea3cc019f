package groups

import (
	"encoding/json/v2"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestMergedHasOneJobForEachIdempotencyKey(t *testing.T) {
	there := Peer{Region: "ams"}
	for name, c := range map[string]struct{ reported, want []Member }{
		"an ended copy is the later": {
			[]Member{{ID: job.ID{1}}, {ID: job.ID{1}, Status: job.Completed, At: there}},
			[]Member{{ID: job.ID{1}, Status: job.Completed, At: there}},
		},
		"a rerun takes the place of its original": {
			[]Member{{ID: job.ID{3}, Key: 1}, {ID: job.ID{2}, Key: 2}, {ID: job.ID{1}, Key: 1, Status: job.Failed, Redriven: true}},
			[]Member{{ID: job.ID{3}, Key: 1}, {ID: job.ID{2}, Key: 2}},
		},
		"a rerun on a slow clock does too": {
			[]Member{{ID: job.ID{2}, Status: job.Failed, Redriven: true}, {ID: job.ID{1}, Status: job.Completed}},
			[]Member{{ID: job.ID{1}, Status: job.Completed}},
		},
		"an unfinished duplicate is waited for": {
			[]Member{{ID: job.ID{1}}, {ID: job.ID{2}, Status: job.Completed}},
			[]Member{{ID: job.ID{1}}},
		},
	} {
		if got := (&View{Members: c.reported}).merged(); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestSpoolJoinsReportsThatArriveInAnyOrderAndPieces(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	members, want := make([]Member, 50), make([]string, 50)
	var lines strings.Builder
	for _, i := range rng.Perm(len(members)) {
		members[i].ID, want[i] = job.ID{byte(i)}, strings.Repeat("x", rng.IntN(100))
		fmt.Fprintf(&lines, "%s,%q\n", members[i].ID, want[i])
	}
	s := &spool{reports: make(map[string]section)}
	for rest := lines.String(); rest != ""; {
		n, err := s.Write([]byte(rest[:min(len(rest), rng.IntN(200))]))
		if err != nil {
			t.Fatal(err)
		}
		rest = rest[n:]
	}
	body, err := s.join(resultsHead{Group: `"q1"`}, members)
	if err != nil {
		t.Fatal(err)
	}
	var got struct {
		Jobs []string `json:"jobs"`
	}
	err = json.UnmarshalRead(iotest.HalfReader(io.NewSectionReader(body, 0, body.size)), &got)
	if err != nil || !slices.Equal(got.Jobs, want) {
		t.Errorf("got %q, %v", got.Jobs, err)
	}
	if _, err := s.join(resultsHead{}, []Member{{ID: job.ID{99}}}); err == nil {
		t.Error("got results that lack a member")
	}
}

func TestCancelWavesBeginWithTheLastStage(t *testing.T) {
	jobs := []Link{
		{Group: "q1"}, {Group: "q2", After: "q1", Parked: true}, {After: "q2", Parked: true}, {Parked: true},
		{User: "bob", After: "q2"}, {Group: "a", After: "b"}, {Group: "b", After: "a"},
	}
	if got := fmt.Sprint(CancelWaves(jobs[:5])); got != "[[2] [1] [3] [0 4]]" {
		t.Errorf("got %s", got)
	}
	if got := CancelWaves(jobs[5:]); len(slices.Concat(got...)) != 2 {
		t.Errorf("got %v for a cycle", got)
	}
}

func TestOnlyLargeGroupsLoseTheirLeasesInAFullStore(t *testing.T) {
	s := &Service{leases: make(map[job.GroupHash]lease), failures: ratelog.NewAlarm(slog.New(slog.DiscardHandler), "")}
	s.StoreLimit = func() int64 { return 200 }
	var got []bool
	for _, l := range [][2]int64{{1, 95}, {2, 10}, {1, 95}, {2, 10}, {1, 60}} {
		got = append(got, s.admitLease(t.Context(), job.GroupHash{byte(l[0])}, lease{bytes: l[1]}))
	}
	if want := []bool{true, true, false, true, true}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestCancellationsAreLimitedForEachUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Service{cancellations: make(map[uint64][]time.Time)}
		for range maxCancellations {
			if err := s.admitCancellation(1); err != nil {
				t.Fatal(err)
			}
		}
		if own, other := s.admitCancellation(1), s.admitCancellation(2); !fault.Is(own, fault.Overloaded) || other != nil {
			t.Errorf("got %v beyond the limit, and %v for another user", own, other)
		}
		time.Sleep(markFor + time.Second)
		if s.forgetCancellations(); len(s.cancellations) > 0 || s.admitCancellation(1) != nil {
			t.Errorf("the limit holds after an hour, or %d users are kept", len(s.cancellations))
		}
	})
}
