package redirect

import (
	"reflect"
	"testing"
	"time"
)

func TestTableAveragesLatencyAndPrefersTheNearestLiveNode(t *testing.T) {
	var tb table
	now := time.Unix(1000, 0)
	list := []Region{{Name: "ams", URLs: []string{"a1", "a2", "a3"}}, {Name: "iad", URLs: []string{"i1"}}, {Name: "nrt"}, {Name: "ord", URLs: []string{"o1"}}}
	tb.replace(list, "ord")
	observe := func(region, url string, ms time.Duration) {
		tb.update(region, url, func(e *endpoint) { e.observe(ms*time.Millisecond, now) })
	}
	observe("ams", "a2", 95)
	observe("ams", "a3", 90)
	observe("iad", "i1", 20)
	observe("iad", "i1", 30)
	tb.replace(list, "ord")
	got, _ := tb.status(now.Add(3 * time.Second))
	want := []RegionStatus{
		{Name: "iad", State: Live, Nodes: 1, LiveNodes: 1, URL: "i1", LatencyMS: 23, AgeMS: 3000},
		{Name: "ams", State: Live, Nodes: 3, LiveNodes: 2, URL: "a3", LatencyMS: 90, AgeMS: 3000},
		{Name: "nrt", State: Asleep},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v\nwant %+v", got, want)
	}
}

func TestGateIsPerTargetAndExpires(t *testing.T) {
	var g gates
	now := time.Unix(1000, 0)
	g.close("a", now, time.Minute)
	if !g.closed("a", now.Add(59*time.Second)) || g.closed("a", now.Add(time.Minute)) || g.closed("b", now) {
		t.Errorf("gates %v", g.until)
	}
}
