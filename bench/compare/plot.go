package compare

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"
)

// The layout of the plot, in pixels. A panel has the axes of one workload.
const (
	panelWidth, plotHeight = 420, 360
	axisLeft, axisRight    = 64, 350
	axisTop, axisBottom    = 44, 264
	lineHeight             = 14
)

// ink and the colors of the lines are middle tones, which are readable on white and on black. So
// the plot needs no background and does not depend on the reader's theme.
const ink = "#767c85"

// lineStyles differ in their dashes too, for readers who cannot tell the colors apart.
var lineStyles = []struct{ color, dashes string }{
	{"#2f7de1", "none"}, {"#14917e", "7 4"}, {"#cf6218", "2 3"}, {"#a060d8", "9 3 2 3"},
}

var (
	panelTitles = map[string]string{"put": "Puts a second", "get": "Linearizable gets a second"}
	lineTitles  = map[string]string{
		"konsul":      "Konsul, Go client",
		"konsul-http": "Konsul, HTTP",
		etcdGateway:   "etcd, HTTP",
		"etcd":        "etcd, Go client",
	}
)

// plot draws the median throughput of puts and gets against the callers, as SVG.
func plot(cfg *config, systems []system, all []measurement) []byte {
	var b bytes.Buffer
	beginPlot(&b, 2*panelWidth, plotHeight, "Throughput against the number of concurrent callers")
	for i, workload := range []string{"put", "get"} {
		if slices.Contains(cfg.workloads, workload) {
			fmt.Fprintf(&b, `<g transform="translate(%d)">`+"\n", i*panelWidth)
			p := newPanel(cfg, systems, all, workload)
			p.drawAxes(&b, panelTitles[workload])
			p.drawLines(&b)
			p.drawLastValues(&b)
			fmt.Fprintln(&b, "</g>")
		}
	}
	drawLegend(&b, systems)
	fmt.Fprintln(&b, "</svg>")
	return b.Bytes()
}

// beginPlot writes the start of an SVG file with this size in pixels.
func beginPlot(w io.Writer, width, height int, title string) {
	fmt.Fprintf(w, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" `+
		`font-family="sans-serif" font-size="13" fill="%s">`+"\n",
		width, height, ink)
	fmt.Fprintf(w, "<title>%s</title>\n", title)
}

// panel has the figures of one workload.
type panel struct {
	callers []int
	// lines has the throughput by system and number of callers.
	lines [][]float64
	// step is the distance of the grid lines, and top the highest one.
	step, top float64
}

func newPanel(cfg *config, systems []system, all []measurement, workload string) panel {
	p := panel{callers: slices.Sorted(slices.Values(cfg.clients))}
	highest := 10.0
	for _, s := range systems {
		var line []float64
		for _, n := range p.callers {
			m, _ := medians(all, s.name(), workload, n)
			line = append(line, m.OpsPerSec)
			highest = max(highest, m.OpsPerSec)
		}
		p.lines = append(p.lines, line)
	}
	unit := math.Pow(10, math.Floor(math.Log10(highest)))
	for _, factor := range []float64{2, 1, 0.5, 0.2} {
		if highest <= 6*factor*unit {
			p.step = factor * unit
		}
	}
	p.top = math.Ceil(highest/p.step) * p.step
	return p
}

func (p panel) x(callers int) int {
	return axisLeft + (axisRight-axisLeft)*callers/slices.Max(p.callers)
}

func (p panel) y(ops float64) int { return axisBottom - int((axisBottom-axisTop)*ops/p.top) }

func (p panel) drawAxes(w io.Writer, title string) {
	fmt.Fprintf(w, `<text x="%d" y="22" font-size="15" font-weight="bold">%s</text>`+"\n", axisLeft, title)
	for ops := 0.0; ops <= p.top; ops += p.step {
		fmt.Fprintf(w, `<path d="M%d %dH%d" stroke="%s" opacity="0.3"/>`, axisLeft, p.y(ops), axisRight, ink)
		fmt.Fprintf(w, `<text x="%d" y="%d" text-anchor="end">%s</text>`+"\n",
			axisLeft-8, p.y(ops)+4, humanize.Comma(int64(ops)))
	}
	for _, n := range p.callers {
		fmt.Fprintf(w, `<text x="%d" y="%d" text-anchor="middle">%d</text>`+"\n", p.x(n), axisBottom+20, n)
	}
	fmt.Fprintf(w, `<text x="%d" y="%d" text-anchor="middle">concurrent callers</text>`+"\n",
		(axisLeft+axisRight)/2, axisBottom+40)
}

func (p panel) drawLines(w io.Writer) {
	for system, line := range p.lines {
		var points []string
		for i, ops := range line {
			x := p.x(p.callers[i])
			points = append(points, fmt.Sprint(x, p.y(ops)))
			fmt.Fprintf(w, `<circle cx="%d" cy="%d" r="3.5" fill="%s"/>`, x, p.y(ops), colorOf(system))
		}
		drawLine(w, system, "M"+strings.Join(points, "L"))
	}
}

// drawLastValues labels the end of each line. It moves a label up if it would cover a lower one.
func (p panel) drawLastValues(w io.Writer) {
	type label struct{ system, ops int }
	var labels []label
	for system, line := range p.lines {
		labels = append(labels, label{system, int(math.Round(line[len(line)-1]))})
	}
	slices.SortFunc(labels, func(a, b label) int { return a.ops - b.ops })
	y := plotHeight
	for _, l := range labels {
		y = min(y-lineHeight, p.y(float64(l.ops))+4)
		fmt.Fprintf(w, `<text x="%d" y="%d" font-weight="bold" fill="%s">%s</text>`+"\n",
			axisRight+8, y, colorOf(l.system), humanize.Comma(int64(l.ops)))
	}
}

func drawLegend(w io.Writer, systems []system) {
	const y, sample, letterWidth = plotHeight - 20, 30, 7
	x := axisLeft
	for i, s := range systems {
		title := cmp.Or(lineTitles[s.name()], s.name())
		drawLine(w, i, fmt.Sprintf("M%d %dh%d", x, y, sample))
		fmt.Fprintf(w, `<text x="%d" y="%d">%s</text>`+"\n", x+sample+8, y+4, title)
		x += 2*sample + letterWidth*len(title)
	}
}

func drawLine(w io.Writer, system int, path string) {
	style := lineStyles[system%len(lineStyles)]
	fmt.Fprintf(w, `<path d="%s" fill="none" stroke="%s" stroke-width="2.5" stroke-dasharray="%s"/>`+"\n",
		path, style.color, style.dashes)
}

func colorOf(system int) string { return lineStyles[system%len(lineStyles)].color }
