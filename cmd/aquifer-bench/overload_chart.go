package main

import (
	"bytes"
	"fmt"
	"html"
	"io"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/cmd/internal/overload"
)

// The chart has its own background, so that it stays legible on a dark page.
const chartHead = `<svg xmlns="http://www.w3.org/2000/svg" width="860" height="260" viewBox="0 0 860 260" font-family="sans-serif" font-size="13" fill="#222">
<rect width="860" height="260" rx="6" fill="#fff"/>
`

// The area of a panel's lines, in pixels.
const panelTop, panelWidth, panelHeight = 38.0, 340.0, 140.0

// A pen is the style of a line. Dashes keep two lines visible where they coincide.
type pen struct {
	color  string
	width  int
	dashes string
}

const solid, dashed = "none", "8 6"

var gridPen = pen{"#e3e3e3", 1, solid}

// A chartPanel plots one figure against the load.
type chartPanel struct {
	title  string
	left   float64
	max    float64
	ticks  []string // evenly spaced from 0 to max
	values func(overloadSeries) []spread
}

var chartPanels = []chartPanel{
	{
		title: "Useful work (higher is better)", left: 60, max: 1, ticks: []string{"0", "25 %", "50 %", "75 %", "100 %"},
		values: func(s overloadSeries) []spread { return s.Useful },
	},
	{
		title: "A light user's wait, p90 (lower is better)", left: 495, max: overload.Patience.Seconds(),
		ticks:  []string{"0", "1 s", "2 s", "3 s", "4 s", "gives up"},
		values: func(s overloadSeries) []spread { return s.PageWait },
	},
}

// chart draws the medians as an SVG image.
func (r *overloadReport) chart() []byte {
	b := bytes.NewBufferString(chartHead)
	for _, p := range chartPanels {
		p.draw(b, r)
	}
	x := 60.0
	for _, s := range slices.Backward(r.Contenders) {
		drawLine(b, s.pen, svgPoint(x, 241), svgPoint(x+22, 241))
		drawText(b, x+28, 245, "start", s.Name)
		x += 70 + 7*float64(len(s.Name))
	}
	b.WriteString("</svg>\n")
	return b.Bytes()
}

func (p chartPanel) draw(w io.Writer, r *overloadReport) {
	const bottom, loadStep = panelTop + panelHeight, 0.5
	maxLoad := slices.Max(r.Loads)
	xOf := func(load float64) float64 { return p.left + panelWidth*load/maxLoad }

	drawText(w, p.left+panelWidth/2, 22, "middle", p.title)
	drawText(w, p.left+panelWidth/2, bottom+37, "middle", "A heavy user's load, in multiples of the capacity")
	for i, label := range p.ticks {
		y := bottom - panelHeight*float64(i)/float64(len(p.ticks)-1)
		drawLine(w, gridPen, svgPoint(p.left, y), svgPoint(p.left+panelWidth, y))
		drawText(w, p.left-8, y+4, "end", label)
	}
	for load := loadStep; load <= maxLoad; load += loadStep {
		drawText(w, xOf(load), bottom+19, "middle", fmt.Sprint(load))
	}
	for _, s := range r.Contenders {
		var points []string
		for i, v := range p.values(s) {
			points = append(points, svgPoint(xOf(r.Loads[i]), bottom-panelHeight*v.Median/p.max))
		}
		drawLine(w, s.pen, points...)
	}
}

func svgPoint(x, y float64) string { return fmt.Sprintf("%.1f,%.1f", x, y) }

func drawLine(w io.Writer, p pen, points ...string) {
	fmt.Fprintf(w, `<polyline fill="none" stroke=%q stroke-width="%d" stroke-dasharray=%q stroke-linejoin="round" points=%q/>`+"\n",
		p.color, p.width, p.dashes, strings.Join(points, " "))
}

func drawText(w io.Writer, x, y float64, anchor, text string) {
	fmt.Fprintf(w, `<text x="%.0f" y="%.0f" text-anchor=%q>%s</text>`+"\n", x, y, anchor, html.EscapeString(text))
}
