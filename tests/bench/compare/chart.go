package main

import (
	"fmt"
	"html"
	"math"
	"strings"
)

const (
	chartLabel = 300 // width of the labels
	chartPlot  = 480 // width of the bars
	chartLine  = 18  // height of a row
	chartFrom  = -2  // the axis runs from 10^chartFrom to 10^chartTo
	chartTo    = 2
)

// chart returns an SVG with one bar per ratio on a logarithmic axis. A tick marks each goal.
func (r *report) chart() string {
	var rows []row
	for _, w := range r.rows {
		if w.ratio > 0 {
			rows = append(rows, w)
		}
	}
	height := (len(rows)+2)*chartLine + 10
	var b strings.Builder
	beginSVG(&b, chartLabel+chartPlot+70, height, 12)
	for d := chartFrom; d <= chartTo; d++ {
		x := chartX(math.Pow10(d))
		fmt.Fprintf(&b, `<line x1="%.1f" y1="%d" x2="%.1f" y2="%d" stroke="#ddd"/>`,
			x, chartLine, x, height)
		fmt.Fprintf(&b, `<text x="%.1f" y="14" text-anchor="middle">%s</text>`+"\n",
			x, formatNumber(math.Pow10(d)))
	}
	for i, w := range rows {
		w.draw(&b, (i+1)*chartLine+4)
	}
	b.WriteString("</svg>\n")
	return b.String()
}

func chartX(ratio float64) float64 {
	at := (math.Log10(ratio) - chartFrom) / (chartTo - chartFrom)
	return chartLabel + chartPlot*min(max(at, 0), 1)
}

func (w row) draw(b *strings.Builder, y int) {
	color := "#4a7"
	if _, met := w.checkGoals(); !met {
		color = "#c63"
	} else if len(w.goals) == 0 {
		color = "#89b"
	}
	one := chartX(1)
	x := chartX(w.ratio)
	fmt.Fprintf(b, `<text x="%d" y="%d" text-anchor="end">%s, %s</text>`,
		chartLabel-8, y+12, html.EscapeString(w.load), html.EscapeString(w.figure))
	fmt.Fprintf(b, `<rect x="%.1f" y="%d" width="%.1f" height="%d" fill="%s"/>`,
		min(one, x), y+2, max(math.Abs(x-one), 1), chartLine-5, color)
	for _, g := range w.goals {
		if g.versus != "limit" && g.versus != absolute {
			at := chartX(max(g.max, g.min))
			fmt.Fprintf(b, `<line x1="%.1f" y1="%d" x2="%.1f" y2="%d" `, at, y, at, y+chartLine-1)
			b.WriteString(`stroke="#000" stroke-width="2"/>`)
		}
	}
	fmt.Fprintf(b, `<text x="%d" y="%d">%s</text>`+"\n", chartLabel+chartPlot+8, y+12,
		formatNumber(w.ratio))
}

// beginSVG writes the opening tag and a white background.
func beginSVG(b *strings.Builder, width, height, fontSize int) {
	fmt.Fprintf(b, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d"`, width, height)
	fmt.Fprintf(b, ` font-family="sans-serif" font-size="%d">`+"\n", fontSize)
	b.WriteString(`<rect width="100%" height="100%" fill="#fff"/>` + "\n")
}
