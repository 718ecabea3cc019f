package transcripttest

import (
	"strconv"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

func liveJobs(s *session) {
	live := func() []string { return s.read(protocol.Cursor{}, 1).Live }
	woken := make(chan struct{}, 1)
	defer s.store.Watch(s.id, "other", func() { chans.Notify(woken) })()
	for _, id := range []string{"a", "b", "a", "c"} {
		s.apply(transcript.Batch{Live: id})
	}
	s.equal("a watcher was woken", chans.Await(s.ctx, woken), true)
	s.equal("the live jobs", live(), []string{"a", "b", "c"})

	s.apply(transcript.Batch{Entries: []transcript.Entry{event(protocol.PrefixJob+"b", "")}, Unique: true, Ended: "b"})
	s.apply(transcript.Batch{Live: "b"})
	s.apply(transcript.Batch{Ended: "a"})
	s.equal("the live jobs after a result and a removal", live(), []string{"c"})

	var newest []string
	for i := range transcript.MaxLive {
		newest = append(newest, strconv.Itoa(i))
		s.apply(transcript.Batch{Live: newest[i]})
	}
	s.equal("the live jobs beyond the limit", live(), newest)
	s.equal("the error of a deletion", s.store.Delete(s.ctx, transcript.KeyOf(s.id)), nil)
	s.open()
	s.equal("the live jobs after a deletion", len(live()), 0)
}
