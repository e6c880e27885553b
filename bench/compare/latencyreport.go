package compare

import (
	"fmt"
	"io"
	"runtime"
	"strings"
	"time"
)

// latencyFigure selects one number of a measurement.
type latencyFigure func(latencyResult) float64

func (row latencyRow) median(r latencyResult) float64 { return millis(r.rows[row].median) }
func (row latencyRow) p99(r latencyResult) float64    { return millis(r.rows[row].p99) }

// figure returns the median over the repetitions of a case, or 0 if it has none.
func (r *latencyRun) figure(c latencyCase, of latencyFigure) float64 {
	var values []float64
	for _, result := range r.results[c] {
		values = append(values, of(result))
	}
	if len(values) == 0 {
		return 0
	}
	return middle(values)
}

// measuredDelays returns the medians over the repetitions, or zeros if there are none.
func (r *latencyRun) measuredDelays(roundTrip time.Duration) delays {
	var roundTrips, syncs []time.Duration
	for _, d := range r.delays[roundTrip] {
		roundTrips = append(roundTrips, d.roundTrip)
		syncs = append(syncs, d.sync)
	}
	if len(syncs) == 0 {
		return delays{}
	}
	return delays{middle(roundTrips), middle(syncs)}
}

// report prints the tables. A cell without a measurement is empty.
func (r *latencyRun) report(w io.Writer) {
	for _, name := range r.systems {
		fmt.Fprintf(w, "- `%s`: %s\n", name, r.versions[name])
	}
	fmt.Fprintf(w, "\n%d members, %d processors, %d clients, %d gets a second, values of %d bytes; "+
		"the medians of %d x %s.\n",
		r.members, runtime.NumCPU(), openClients, getRate, r.valueSize, r.repetitions, r.duration)
	for _, roundTrip := range r.roundTrips {
		d := r.measuredDelays(roundTrip)
		fmt.Fprintf(w, "A round trip of %s took %.2f ms, and a sync that is delayed by %s took %.2f ms.\n",
			roundTrip, millis(d.roundTrip), r.syncDelay, millis(d.sync))
	}
	r.printTimes(w)
	r.printCosts(w)
}

// printTimes prints the times in milliseconds, and their ratios to those of the last system.
func (r *latencyRun) printTimes(w io.Writer) {
	others, base := r.systems[:len(r.systems)-1], r.systems[len(r.systems)-1]
	fmt.Fprint(w, "\n| round trip | puts/s | request |")
	for _, name := range r.systems {
		fmt.Fprintf(w, " %s, ms | p99 |", name)
	}
	for _, name := range others {
		fmt.Fprintf(w, " %s / %s | p99 |", name, base)
	}
	fmt.Fprintf(w, " limit, ms |\n|--:|--:|---|%s\n", strings.Repeat("--:|", 2*len(r.systems)+2*len(others)+1))
	for _, roundTrip := range r.roundTrips {
		for _, rate := range r.rates {
			for _, row := range latencyRows {
				fmt.Fprintf(w, "| %g ms | %d | %s |", millis(roundTrip), rate, row)
				for _, name := range r.systems {
					c := latencyCase{name, roundTrip, rate}
					printCell(w, "%.1f", r.figure(c, row.median))
					printCell(w, "%.1f", r.figure(c, row.p99))
				}
				for _, name := range others {
					c := latencyCase{name, roundTrip, rate}
					printCell(w, "**%.2f**", r.ratio(c, base, row.median))
					printCell(w, "%.2f", r.ratio(c, base, row.p99))
				}
				printCell(w, "%.1f", millis(row.limit(r.measuredDelays(roundTrip), r.members)))
				fmt.Fprintln(w)
			}
		}
	}
}

// ratio divides a figure by that of the system base. It returns 0 if one of them is missing.
func (r *latencyRun) ratio(c latencyCase, base string, of latencyFigure) float64 {
	divisor := r.figure(latencyCase{base, c.roundTrip, c.rate}, of)
	if divisor == 0 {
		return 0
	}
	return r.figure(c, of) / divisor
}

// printCell leaves the cell empty if the value is 0.
func printCell(w io.Writer, format string, value float64) {
	if value != 0 {
		fmt.Fprintf(w, " "+format, value)
	}
	fmt.Fprint(w, " |")
}

func (r *latencyRun) printCosts(w io.Writer) {
	fmt.Fprintln(w, "\n| round trip | puts/s | system | servers' CPU, % of a core | a member's syncs per put | "+
		"late start, ms | p99 |\n|--:|--:|---|--:|--:|--:|--:|")
	for _, roundTrip := range r.roundTrips {
		for _, rate := range r.rates {
			for _, name := range r.systems {
				c := latencyCase{name, roundTrip, rate}
				fmt.Fprintf(w, "| %g ms | %d | %s |", millis(roundTrip), rate, name)
				printCell(w, "%.0f", r.figure(c, func(m latencyResult) float64 { return 100 * m.cpu }))
				printCell(w, "%.2f", r.figure(c, func(m latencyResult) float64 { return m.syncsPerPut }))
				printCell(w, "%.2f", r.figure(c, func(m latencyResult) float64 { return millis(m.late.median) }))
				printCell(w, "%.2f", r.figure(c, func(m latencyResult) float64 { return millis(m.late.p99) }))
				fmt.Fprintln(w)
			}
		}
	}
}

// plot draws a row of medians and a row of p99s for each round trip, as SVG.
func (r *latencyRun) plot() []byte {
	chart := barChart{title: "Latency in milliseconds against the puts a second", panelsInARow: len(latencyRows)}
	chart.series = append(chart.series, r.systems...)
	chart.series = append(chart.series, "limit")
	for _, rate := range r.rates {
		chart.groups = append(chart.groups, fmt.Sprint(rate, " puts/s"))
	}
	for _, roundTrip := range r.roundTrips {
		for _, row := range latencyRows {
			chart.panels = append(chart.panels, r.panel(roundTrip, row, "p50", row.median))
		}
		for _, row := range latencyRows {
			chart.panels = append(chart.panels, r.panel(roundTrip, row, "p99", row.p99))
		}
	}
	return chart.draw()
}

func (r *latencyRun) panel(roundTrip time.Duration, row latencyRow, name string, of latencyFigure) barPanel {
	panel := barPanel{title: fmt.Sprintf("%g ms: %s, %s", millis(roundTrip), row, name)}
	limit := millis(row.limit(r.measuredDelays(roundTrip), r.members))
	for group, rate := range r.rates {
		for series, system := range r.systems {
			panel.bars = append(panel.bars, timeBar(group, series, r.figure(latencyCase{system, roundTrip, rate}, of)))
		}
		panel.bars = append(panel.bars, timeBar(group, len(r.systems), limit))
	}
	return panel
}

// timeBar omits the decimal from 10 ms on, because a bar has room for three characters.
func timeBar(group, series int, ms float64) bar {
	format := "%.1f"
	if ms >= 9.95 {
		format = "%.0f"
	}
	return bar{group: group, series: series, value: ms, label: fmt.Sprintf(format, ms)}
}
