package sessions

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

func TestOfferOpensAgainOnlyIfItCannotHaveArrived(t *testing.T) {
	middle, last := transcriptmove.Part{}, transcriptmove.Part{Head: []byte{0}}
	for name, c := range map[string]struct {
		part             transcriptmove.Part
		stored           []bool
		unsent, repeated bool
		want             string
	}{
		"stored":                {part: last, stored: []bool{true}, want: "delete"},
		"partly stored":         {part: middle, stored: []bool{true}, want: "wait"},
		"refused":               {part: middle, stored: []bool{false}, repeated: true, want: "open"},
		"no response":           {part: last, want: "wait"},
		"no response to a part": {part: middle, want: "open"},
		"not sent":              {part: last, unsent: true, want: "open"},
		"a repeat was not sent": {part: last, unsent: true, repeated: true, want: "wait"},
	} {
		got := "wait"
		for _, stored := range outcomesOf([]transcriptmove.Part{c.part}, c.stored, c.unsent, map[transcript.Key]bool{{}: c.repeated}) {
			got = map[bool]string{true: "delete", false: "open"}[stored]
		}
		if got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestSessionAvoidsAMemberWithoutTranscripts(t *testing.T) {
	s := New(Config{NodeID: "new", Members: Alone{}, Regions: Alone{}})
	members := answers{"new": {Records: true}, "off": s.members.record("off", answer{}, errors.ErrUnsupported)}
	for i := range 20 {
		if to, err := s.routeUnfound(handshake{session: strconv.Itoa(i)}, members, nil); to.member != "new" {
			t.Errorf("session %d: got %+v and %v", i, to, err)
		}
	}
}

func TestStormSharesRoundsAndWaitsOnceForAFrozenMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requests atomic.Int64
		s := newSearcher(memberTimeout, func() []string { return []string{"frozen"} }, func(ctx context.Context, _ string, _ []transcript.Key) (answer, error) {
			requests.Add(1)
			<-ctx.Done()
			return answer{}, ctx.Err()
		})
		began := time.Now()
		var storm sync.WaitGroup
		for range 2 * maxKeys {
			storm.Go(func() { s.search(transcript.Key{}) })
		}
		if storm.Wait(); requests.Load() != 3 || time.Since(began) != memberTimeout+2*silentWait {
			t.Errorf("the searches took %d requests and %v", requests.Load(), time.Since(began))
		}
		time.Sleep(memberTimeout)
	})
}

func TestClientKeepsItsEpochUnlessTheSessionWentOnInAHigherOne(t *testing.T) {
	old := transcriptmove.Version{Epoch: 1, Updated: 10, HasMessages: true}
	for name, c := range map[string]struct {
		newer transcriptmove.Version
		want  [3]uint64 // by the client's epoch
	}{
		"empty":     {transcriptmove.Version{Epoch: 2, Updated: 20}, [3]uint64{1, 1, 2}},
		"abandoned": {transcriptmove.Version{Epoch: 2, Updated: 5, HasMessages: true}, [3]uint64{1, 1, 2}},
		"in use":    {transcriptmove.Version{Epoch: 2, Updated: 20, HasMessages: true}, [3]uint64{2, 2, 2}},
	} {
		found := copies{1: {Copy: transcriptmove.Copy{Version: old}}, 2: {Copy: transcriptmove.Copy{Version: c.newer}}}
		for epoch, want := range c.want {
			if got := found.choose(uint64(epoch)).Epoch; got != want {
				t.Errorf("%s: a client with the epoch %d gets %d, want %d", name, epoch, got, want)
			}
		}
	}
}
