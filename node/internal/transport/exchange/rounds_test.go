package exchange

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

type memberList struct {
	Peers
	ids []string
}

func (l *memberList) PeerIDs() []string { return l.ids }

func TestHungMemberDelaysNoOtherAndAnAbsentOneIsForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3500*time.Millisecond)
		defer cancel()
		peers := &memberList{ids: []string{"hung", "well"}}
		r := Rounds[int]{Peers: peers, Enabled: func() bool { return true }, Update: func(ctx context.Context, id string, updates *int) {
			if *updates++; id == "hung" {
				<-ctx.Done()
			}
		}}
		wantUpdates := func(want ...int) {
			t.Helper()
			var got []int
			for updates := range r.States {
				got = append(got, *updates)
			}
			if slices.Sort(got); !slices.Equal(got, want) {
				t.Errorf("got %v updates, want %v", got, want)
			}
		}
		_ = r.Run(ctx)
		wantUpdates(1, 4)
		peers.ids = []string{"well"}
		r.Flush(ctx)
		wantUpdates(5)
	})
}
