package sessions

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// returning has the member b from the moment at which back is set.
type returning struct {
	Alone
	back *atomic.Bool
}

func (r returning) PeerIDs() []string {
	if r.back.Load() {
		return []string{"b"}
	}
	return nil
}

func TestMemberThatReturnsDuringASearchIsAsked(t *testing.T) {
	members := returning{back: new(atomic.Bool)}
	s := New(Config{NodeID: "a", Members: members, Regions: Alone{}})
	s.members.ask = func(context.Context, string, []transcript.Key) (answer, error) {
		members.back.Store(true)
		return answer{Records: true}, nil
	}
	if found := s.searchMembers(transcript.KeyOf("s")); !found["b"].Records {
		t.Errorf("the search has only %+v", found)
	}
}
