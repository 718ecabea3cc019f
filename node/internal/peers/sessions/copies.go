package sessions

import (
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

// located is a copy and the way to it.
type located struct {
	transcriptmove.Copy
	route
}

// opens reports whether the copy can serve a socket now.
func (c located) opens() bool { return c.Epoch != 0 && !c.Moving && !c.Left }

// copies holds the latest copy of each of a session's epochs.
type copies map[uint64]located

func (found copies) add(all answers, key transcript.Key, routeTo func(place string) route) {
	for place, a := range all {
		found.addAt(routeTo(place), a.Copies, key)
	}
}

// addWithAdopted is add for a session that must wait for a takeover in progress.
func (found copies) addWithAdopted(all answers, key transcript.Key, routeTo func(place string) route) {
	found.add(all, key, routeTo)
	for place, a := range all {
		found.addAt(routeTo(place), a.Adopting, key)
	}
}

func (found copies) addAt(at route, list []transcriptmove.Copy, key transcript.Key) {
	for _, c := range list {
		if old, known := found[c.Epoch]; c.Key == key && (!known || c.Moves > old.Moves) {
			found[c.Epoch] = located{c, at}
		}
	}
}

// best returns the copy for a client that has no epoch, or whose own is lost.
func (found copies) best() (best located) {
	for _, c := range found {
		if best.Epoch == 0 || c.Compare(best.Version) > 0 {
			best = c
		}
	}
	return best
}

// choose returns the copy for a client's epoch, which may be 0. The client keeps its epoch, unless it would then miss the messages
// that the session has since recorded in a higher one. The result is zero if there is no such copy.
func (found copies) choose(epoch uint64) located {
	if best := found.best(); epoch == 0 || best.Epoch > epoch && best.HasMessages {
		return best
	}
	return found[epoch]
}

// opening returns every copy of a session that can serve a socket now.
func (all answers) opening(key transcript.Key, routeTo func(place string) route) (found []located) {
	for place, a := range all {
		for _, c := range a.Copies {
			if at := (located{c, routeTo(place)}); c.Key == key && at.opens() {
				found = append(found, at)
			}
		}
	}
	return found
}

// mayReopen reports whether a copy of a session is closed for a move that may yet be refused.
func (all answers) mayReopen(key transcript.Key) bool {
	for _, a := range all {
		for _, c := range a.Copies {
			if c.Key == key && c.Moving && !c.Left {
				return true
			}
		}
	}
	return false
}
