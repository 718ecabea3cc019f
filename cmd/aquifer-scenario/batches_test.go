package main

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestBatchOutputNeedsEachResultOnceAndInOrder(t *testing.T) {
	result := func(line, respondsTo int) string {
		return fmt.Sprintf(`{"custom_id":%q,"response":{"body":{"content":%q}}}`+"\n", customID(line), prompt(respondsTo))
	}
	first, second := result(0, 0), result(1, 1)
	if err := checkOutput([]byte(first+second), 2); err != nil {
		t.Error(err)
	}
	for name, output := range map[string]string{
		"lost": first, "doubled": first + second + second, "out of order": second + first, "swapped": result(0, 1) + result(1, 0),
	} {
		if checkOutput([]byte(output), 2) == nil {
			t.Errorf("%s: the output was accepted", name)
		}
	}
}

func TestOnlyACallInFlightAtAFaultMayBeRepeated(t *testing.T) {
	seconds := func(from, to int64) period { return period{time.Unix(from, 0), time.Unix(to, 0)} }
	p := batchProvider{excused: []period{seconds(5, 6)}, calls: map[string][]period{
		"once": {seconds(1, 2)}, "in-flight": {seconds(4, 7), seconds(8, 9)}, "finished": {seconds(1, 2), seconds(4, 7)},
	}}
	if n, unexcused := p.repeats(); n != 2 || !slices.Equal(unexcused, []string{"finished"}) {
		t.Errorf("got %d repeats, and %v without an excuse", n, unexcused)
	}
}
