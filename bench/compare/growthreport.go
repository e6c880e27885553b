package compare

import (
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

// plotGrowth draws each cost against the size of the store, as SVG.
func plotGrowth(systems []string, megabytes []int, rows []growthRow) []byte {
	chart := barChart{title: "Costs against the size of the store", panelsInARow: 3, series: systems}
	for _, size := range megabytes {
		chart.groups = append(chart.groups, gigabytes(size))
	}
	for _, column := range growthColumns {
		panel := barPanel{title: column.title}
		for _, row := range rows {
			panel.bars = append(panel.bars, bar{
				group:  slices.Index(megabytes, row.megabytes),
				series: slices.Index(systems, row.system),
				value:  column.of(row),
				label:  fmt.Sprintf(column.format, column.of(row)),
			})
		}
		chart.panels = append(chart.panels, panel)
	}
	return chart.draw()
}
