package main

import "testing"

func TestRallyNeedsBothSides(t *testing.T) {
	var r rally
	other := make(chan bool)
	go func() { other <- r.play(true, 3) }()
	if !r.play(false, 3) || !<-other {
		t.Error("two sides did not get to the end")
	}
	go r.over.Store(true)
	if r.play(false, 2) {
		t.Error("one side got the turn back from nobody")
	}
}
