package main

import (
	"io"
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

func TestNearestCheckAllowsOneRequestInTwenty(t *testing.T) {
	for far, passes := range []bool{true, true, false} {
		records := slices.Repeat([]proxyRecord{{phase: phaseTargetDown, method: "GET", entered: ord, servedBy: iad}}, 20)
		for i := range far {
			records[i].servedBy = ams
		}
		if err := reportNearest(io.Discard, records, "GET"); (err == nil) != passes {
			t.Errorf("%d went to ams: %v", far, err)
		}
	}
}

func TestCutOffCheckAllowsADelayOnlyAtFirst(t *testing.T) {
	for intoPhase, passes := range map[time.Duration]bool{time.Second: true, noticeWithin: false} {
		records := []proxyRecord{{phase: phaseCutOff, entered: ord, intoPhase: intoPhase, took: 2 * time.Second}}
		if err := reportCutOff(io.Discard, records); (err == nil) != passes {
			t.Errorf("%v after the cut: %v", intoPhase, err)
		}
	}
}

func TestEventCheckFindsGapsAndRepeats(t *testing.T) {
	events := func(ids string) (list []protocol.Envelope) {
		for _, id := range ids {
			list = append(list, protocol.Envelope{Type: protocol.TypeEvent, MessageID: string(id)})
		}
		return list
	}
	for _, c := range []struct {
		seen, recorded string
		passes         bool
	}{{"12", "123", true}, {"13", "123", false}, {"112", "123", false}, {"13", "13", false}, {"123", "12", false}} {
		s := feedSession{kind: backendResends, seen: events(c.seen)}
		if err := s.checkEvents(events(c.recorded)); (err == nil) != c.passes {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
