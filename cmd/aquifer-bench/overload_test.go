package main

import (
	"encoding/xml"
	"slices"
	"testing"

	"github.com/aquifer-fleet/aquifer/cmd/internal/overload"
)

func TestOverloadChartPlotsMedians(t *testing.T) {
	contender := overloadContenders[0]
	var rounds []overloadRound
	for _, useful := range []float64{1, 0.5, 0.4} {
		rounds = append(rounds, overloadRound{{contender.name, 1}: {Useful: useful}, {contender.name, 2}: {PageWait: overload.Patience}})
	}
	rep := overloadReport{Loads: []float64{1, 2}}
	rep.summarize(rounds)

	type line struct {
		Color  string `xml:"stroke,attr"`
		Points string `xml:"points,attr"`
	}
	var svg struct {
		Lines []line `xml:"polyline"`
	}
	if err := xml.Unmarshal(rep.chart(), &svg); err != nil {
		t.Fatal(err)
	}
	for name, points := range map[string]string{"from half to none": "230.0,108.0 400.0,178.0", "from no wait to giving up": "665.0,178.0 835.0,38.0"} {
		if !slices.Contains(svg.Lines, line{contender.pen.color, points}) {
			t.Errorf("no line %s in %v", name, svg.Lines)
		}
	}
}
