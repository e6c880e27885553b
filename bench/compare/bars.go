package compare

import (
	"bytes"
	"fmt"
	"io"
)

// The layout of a bar chart, in pixels.
const (
	barPanelWidth, barPanelHeight  = 280, 190
	barMargin, barsTop, barsBottom = 16, 52, 156
	legendHeight                   = 30
)

// barChart has rows of panels. Each panel has the same groups, with a bar for each series.
type barChart struct {
	title          string
	groups, series []string
	panels         []barPanel
	// panelsInARow must divide the number of panels.
	panelsInARow int
}

type barPanel struct {
	title string
	bars  []bar
}

type bar struct {
	// group and series are positions in the lists of the chart.
	group, series int
	value         float64
	label         string
}

// draw returns the chart as SVG.
func (c barChart) draw() []byte {
	var b bytes.Buffer
	panelsHeight := len(c.panels) / c.panelsInARow * barPanelHeight
	beginPlot(&b, c.panelsInARow*barPanelWidth, panelsHeight+legendHeight, c.title)
	for i, panel := range c.panels {
		x, y := i%c.panelsInARow*barPanelWidth, i/c.panelsInARow*barPanelHeight
		fmt.Fprintf(&b, `<g transform="translate(%d %d)">`+"\n", x, y)
		c.drawPanel(&b, panel)
		fmt.Fprintln(&b, "</g>")
	}
	for i, name := range c.series {
		x := barMargin + i*barPanelWidth/2
		fmt.Fprintf(&b, `<rect x="%d" y="%d" width="12" height="12" fill="%s"/>`, x, panelsHeight+4, colorOf(i))
		fmt.Fprintf(&b, `<text x="%d" y="%d">%s</text>`+"\n", x+18, panelsHeight+15, name)
	}
	fmt.Fprintln(&b, "</svg>")
	return b.Bytes()
}

// drawPanel labels each bar, so the panel needs no scale.
func (c barChart) drawPanel(w io.Writer, panel barPanel) {
	fmt.Fprintf(w, `<text x="%d" y="22" font-size="15" font-weight="bold">%s</text>`+"\n", barMargin, panel.title)
	fmt.Fprintf(w, `<path d="M%d %dH%d" stroke="%s"/>`+"\n", barMargin, barsBottom, barPanelWidth-barMargin, ink)
	groupWidth := (barPanelWidth - 2*barMargin) / len(c.groups)
	barWidth := (groupWidth - barMargin) / len(c.series)
	for i, group := range c.groups {
		fmt.Fprintf(w, `<text x="%d" y="%d" text-anchor="middle">%s</text>`+"\n",
			barMargin+i*groupWidth+groupWidth/2, barsBottom+18, group)
	}
	highest := 1e-9 // all values may be 0
	for _, b := range panel.bars {
		highest = max(highest, b.value)
	}
	for _, b := range panel.bars {
		x := barMargin*3/2 + b.group*groupWidth + b.series*barWidth
		height := int((barsBottom - barsTop) * b.value / highest)
		fmt.Fprintf(w, `<rect x="%d" y="%d" width="%d" height="%d" fill="%s"/>`,
			x, barsBottom-height, barWidth-2, height, colorOf(b.series))
		fmt.Fprintf(w, `<text x="%d" y="%d" font-size="12" text-anchor="middle" fill="%s">%s</text>`+"\n",
			x+barWidth/2-1, barsBottom-height-4, colorOf(b.series), b.label)
	}
}
