package compare

import (
	"bytes"
	"fmt"
	"io"
	"slices"
)

// growthColumn is one cost in the table, and one panel of the plot.
type growthColumn struct {
	title, format string
	of            func(growthRow) float64
}

var growthColumns = []growthColumn{
	{"anonymous memory, MB", "%.0f", func(r growthRow) float64 { return float64(r.anonymous) / 1e6 }},
	{"MB written for 100,000 puts", "%.0f", func(r growthRow) float64 { return float64(r.written) / 1e6 }},
	{"idle CPU, % of a core", "%.1f", func(r growthRow) float64 { return 100 * r.idleCPU }},
	{"restart after a kill, s", "%.2f", func(r growthRow) float64 { return r.restart.Seconds() }},
	{"cold get, ms", "%.2f", func(r growthRow) float64 { return 1000 * r.coldGet.Seconds() }},
	{"KB read for a cold get", "%.0f", func(r growthRow) float64 { return float64(r.coldBytes) / 1e3 }},
}

func gigabytes(megabytes int) string { return fmt.Sprintf("%g GB", float64(megabytes)/1000) }

func printGrowth(w io.Writer, rows []growthRow) {
	fmt.Fprint(w, "\n| system | store |")
	for _, column := range growthColumns {
		fmt.Fprintf(w, " %s |", column.title)
	}
	fmt.Fprint(w, "\n|---|--:|")
	for range growthColumns {
		fmt.Fprint(w, "--:|")
	}
	for _, row := range rows {
		fmt.Fprintf(w, "\n| %s | %s |", row.system, gigabytes(row.megabytes))
		for _, column := range growthColumns {
			fmt.Fprintf(w, " "+column.format+" |", column.of(row))
		}
	}
	fmt.Fprintln(w)
}

// The layout of the plot of growth, in pixels. Each panel has a group of bars for each size.
const (
	barPanelWidth, barPanelHeight, barPanelsInARow = 280, 190, 3
	barMargin, barsTop, barsBottom                 = 16, 52, 156
	legendHeight                                   = 30
)

// plotGrowth draws each cost against the size of the store, as SVG.
func plotGrowth(systems []string, megabytes []int, rows []growthRow) []byte {
	var b bytes.Buffer
	panelsHeight := len(growthColumns) / barPanelsInARow * barPanelHeight
	beginPlot(&b, barPanelsInARow*barPanelWidth, panelsHeight+legendHeight, "Costs against the size of the store")
	for i, column := range growthColumns {
		x, y := i%barPanelsInARow*barPanelWidth, i/barPanelsInARow*barPanelHeight
		fmt.Fprintf(&b, `<g transform="translate(%d %d)">`+"\n", x, y)
		drawBars(&b, column, systems, megabytes, rows)
		fmt.Fprintln(&b, "</g>")
	}
	for i, name := range systems {
		x := barMargin + i*barPanelWidth/2
		fmt.Fprintf(&b, `<rect x="%d" y="%d" width="12" height="12" fill="%s"/>`, x, panelsHeight+4, colorOf(i))
		fmt.Fprintf(&b, `<text x="%d" y="%d">%s</text>`+"\n", x+18, panelsHeight+15, name)
	}
	fmt.Fprintln(&b, "</svg>")
	return b.Bytes()
}

// drawBars draws one panel. Each bar has its value, so the panel needs no scale.
func drawBars(w io.Writer, column growthColumn, systems []string, megabytes []int, rows []growthRow) {
	fmt.Fprintf(w, `<text x="%d" y="22" font-size="15" font-weight="bold">%s</text>`+"\n", barMargin, column.title)
	fmt.Fprintf(w, `<path d="M%d %dH%d" stroke="%s"/>`+"\n", barMargin, barsBottom, barPanelWidth-barMargin, ink)
	groupWidth := (barPanelWidth - 2*barMargin) / len(megabytes)
	barWidth := (groupWidth - barMargin) / len(systems)
	for i, size := range megabytes {
		fmt.Fprintf(w, `<text x="%d" y="%d" text-anchor="middle">%s</text>`+"\n",
			barMargin+i*groupWidth+groupWidth/2, barsBottom+18, gigabytes(size))
	}
	highest := 1e-9 // all values may be 0
	for _, row := range rows {
		highest = max(highest, column.of(row))
	}
	for _, row := range rows {
		system := slices.Index(systems, row.system)
		x := barMargin*3/2 + slices.Index(megabytes, row.megabytes)*groupWidth + system*barWidth
		height := int((barsBottom - barsTop) * column.of(row) / highest)
		fmt.Fprintf(w, `<rect x="%d" y="%d" width="%d" height="%d" fill="%s"/>`,
			x, barsBottom-height, barWidth-2, height, colorOf(system))
		fmt.Fprintf(w, `<text x="%d" y="%d" font-size="12" text-anchor="middle" fill="%s">`+column.format+"</text>\n",
			x+barWidth/2-1, barsBottom-height-4, colorOf(system), column.of(row))
	}
}
