package main

import (
	"encoding/json"
	"fmt"
	"html"
	"math"
	"os"
	"path/filepath"
	"strings"
	"text/tabwriter"
)

// growthReport is the result of "compare growth".
type growthReport struct {
	Date, Machine string
	Curves        []curve
}

// maxIncrease returns the largest ratio of a point's CPU time to that of an earlier point.
func (c curve) maxIncrease() float64 {
	lowest := math.Inf(1)
	increase := 1.0
	for _, p := range c.Points {
		lowest = min(lowest, p.CPU)
		increase = max(increase, p.CPU/lowest)
	}
	return increase
}

func (g growthReport) table() string {
	var b strings.Builder
	t := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for _, c := range g.Curves {
		for _, p := range c.Points {
			fmt.Fprintf(t, "%s\t%s\t%d\tCPU µs %s\tp50 µs %s\n",
				c.Dimension, c.Broker, p.N, formatNumber(p.CPU), formatNumber(p.Latency))
		}
	}
	t.Flush()
	return b.String()
}

// writePage updates the growth section of a page and writes the chart and JSON files next to it.
func (g growthReport) writePage(name string) error {
	base := trimExt(name) + "-growth"
	data, err := json.MarshalIndent(g, "", " ")
	if err != nil {
		return err
	}
	if err := os.WriteFile(base+".json", append(data, '\n'), 0o644); err != nil {
		return err
	}
	if err := os.WriteFile(base+".svg", []byte(g.chart()), 0o644); err != nil {
		return err
	}
	return replaceSection(name, "growth", g.markdown(base+".svg"))
}

func (g growthReport) markdown(chart string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "Measured on %s.\n", g.Machine)
	fmt.Fprintf(&b, "A point is the median of %d rounds of %d requests, one at a time.\n\n",
		probeRounds, probes)
	fmt.Fprintf(&b, "![Cost of a request as a broker grows](%s)\n\n", filepath.Base(chart))
	b.WriteString("| Dimension | Request | Broker | CPU µs at each size | Largest increase |\n")
	b.WriteString("|---|---|---|---|---|\n")
	for _, c := range g.Curves {
		var points []string
		for _, p := range c.Points {
			points = append(points, fmt.Sprintf("%s: %s", shortCount(p.N), formatNumber(p.CPU)))
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s |\n", c.Dimension, c.About, c.Broker,
			strings.Join(points, ", "), formatNumber(c.maxIncrease()))
	}
	b.WriteString("\n")
	return b.String()
}

// shortCount abbreviates thousands: 10000 becomes "10k".
func shortCount(n int) string {
	if n >= 1000 {
		return fmt.Sprint(n/1000, "k")
	}
	return fmt.Sprint(n)
}

const (
	panelWidth   = 280
	panelHeight  = 190
	panelsAcross = 3
	plotLeft     = 44
	plotTop      = 30
	plotWidth    = 220
	plotHeight   = 120
)

// chart returns an SVG with one panel per dimension, plotting CPU time against size.
func (g growthReport) chart() string {
	var names []string
	panels := map[string][]curve{}
	for _, c := range g.Curves {
		if panels[c.Dimension] == nil {
			names = append(names, c.Dimension)
		}
		panels[c.Dimension] = append(panels[c.Dimension], c)
	}
	rows := (len(names) + panelsAcross - 1) / panelsAcross
	var b strings.Builder
	beginSVG(&b, panelsAcross*panelWidth, rows*panelHeight, 11)
	for i, name := range names {
		fmt.Fprintf(&b, `<g transform="translate(%d %d)">`+"\n", i%panelsAcross*panelWidth,
			i/panelsAcross*panelHeight)
		drawPanel(&b, name, panels[name])
		b.WriteString("</g>\n")
	}
	b.WriteString("</svg>\n")
	return b.String()
}

func drawPanel(b *strings.Builder, name string, curves []curve) {
	top := 0.0
	last := 1
	for _, c := range curves {
		for _, p := range c.Points {
			top = max(top, p.CPU)
			last = max(last, p.N)
		}
	}
	top *= 1.15
	decades := max(math.Log10(float64(last)), 1)
	x := func(n int) float64 { return plotLeft + plotWidth*math.Log10(float64(max(n, 1)))/decades }
	y := func(cpu float64) float64 { return plotTop + plotHeight*(1-cpu/top) }
	fmt.Fprintf(b, `<text x="%d" y="16" font-weight="bold">%s</text>`,
		plotLeft, html.EscapeString(name))
	fmt.Fprintf(b, `<path d="M%d %d v%d h%d" fill="none" stroke="#999"/>`,
		plotLeft, plotTop, plotHeight, plotWidth)
	fmt.Fprintf(b, `<text x="%d" y="%d" text-anchor="end">%s µs</text>`,
		plotLeft-3, plotTop+8, formatNumber(top))
	fmt.Fprintf(b, `<text x="%d" y="%d" text-anchor="end">0</text>`+"\n", plotLeft-3,
		plotTop+plotHeight)
	for i, c := range curves {
		color := "#4a7"
		if c.Broker != "oncelog" {
			color = "#89b"
		}
		var points []string
		for _, p := range c.Points {
			points = append(points, fmt.Sprintf("%.1f,%.1f", x(p.N), y(p.CPU)))
			if i == 0 {
				fmt.Fprintf(b, `<text x="%.1f" y="%d" text-anchor="middle">%s</text>`,
					x(p.N), plotTop+plotHeight+14, shortCount(p.N))
			}
		}
		fmt.Fprintf(b, `<polyline points="%s" fill="none" stroke="%s" stroke-width="2"/>`+"\n",
			strings.Join(points, " "), color)
	}
}
