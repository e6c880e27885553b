package compare

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
)

// bulkRow is a kind of figure with its goal.
type bulkRow struct {
	title    string
	decimals int
	// relation and bound are the goal for the ratio, or for Konsul's figure if absolute is set.
	relation relation
	bound    float64
	absolute bool
}

// relation is empty if a row has no goal.
type relation string

const (
	below   relation = "below"
	atMost  relation = "at most"
	atLeast relation = "at least"
)

var (
	rowP99       = bulkRow{"200 puts a second: p99, ms", 1, below, 1, false}
	rowDistant   = bulkRow{"350 puts a second, 150 ms between nodes: median, ms", 1, atMost, 1, false}
	rowSustained = bulkRow{"sustained puts a second", 0, atLeast, 1, false}
	rowLoading   = bulkRow{"loading, s", 2, atMost, 1, false}
	rowWritten   = bulkRow{title: "bytes written for each byte of data", decimals: 1}
	rowDisk      = bulkRow{"disk at rest, times the data", 2, below, 1, false}
	rowJoin      = bulkRow{"a new member is ready, s", 2, atMost, 1.5, false}
	rowOffline   = bulkRow{"offline restore, s", 2, atMost, 1.3, false}
	rowPause     = bulkRow{"online restore: pause of writes, s (etcd: its stop)", 2, below, 1, false}
	rowOnline    = bulkRow{"online restore: in all, s (etcd: its stop)", 2, atMost, 4, false}

	rowJoinMemory    = bulkRow{"memory of the join, MiB", 0, atMost, 1024, true}
	rowOfflineMemory = bulkRow{"memory of the offline restore, MiB", 0, atMost, 1024, true}
	rowOnlineMemory  = bulkRow{"memory of the online restore, MiB", 0, atMost, 1024, true}

	bulkRows = []bulkRow{rowP99, rowDistant, rowSustained, rowLoading, rowWritten, rowDisk, rowJoin, rowOffline,
		rowPause, rowOnline, rowJoinMemory, rowOfflineMemory, rowOnlineMemory}
)

// verdict returns the cells for the ratio, the goal, and whether that holds. A cell is empty if
// one of its figures is missing.
func (row bulkRow) verdict(figures map[string]float64) (ratio, goal, holds string) {
	figure, known := figures["konsul"]
	etcd := figures["etcd"]
	if known && etcd > 0 {
		ratio = fmt.Sprintf("**%.2f**", figure/etcd)
	}
	if row.relation == "" {
		return ratio, "", ""
	}
	goal = fmt.Sprint(row.relation, " ", row.bound)
	if row.absolute {
		goal += " MiB"
	} else {
		known = ratio != ""
		figure /= etcd
	}
	switch {
	case !known:
	case row.relation == below && figure < row.bound,
		row.relation == atMost && figure <= row.bound,
		row.relation == atLeast && figure >= row.bound:
		holds = "yes"
	default:
		holds = "**no**"
	}
	return ratio, goal, holds
}

// bulkLine has each system's figure for one row and one kind of values.
type bulkLine struct {
	row     bulkRow
	values  string
	figures map[string]float64
}

// bulkTable has the results of `bench bulk`.
type bulkTable []bulkLine

// add records a figure, and reports it as progress.
func (t *bulkTable) add(row bulkRow, values, system string, figure float64) {
	fmt.Fprintf(os.Stderr, "%-13s %6s  %s: %.*f\n", system, values, row.title, row.decimals, figure)
	i := slices.IndexFunc(*t, func(l bulkLine) bool { return l.row == row && l.values == values })
	if i < 0 {
		i = len(*t)
		*t = append(*t, bulkLine{row, values, map[string]float64{}})
	}
	(*t)[i].figures[system] = figure
}

func (t *bulkTable) write(w io.Writer, systems []string) {
	fmt.Fprintf(w, "| | values | %s | konsul / etcd | goal | holds |\n", strings.Join(systems, " | "))
	fmt.Fprintf(w, "|---|--:|%s--:|---|---|\n", strings.Repeat("--:|", len(systems)))
	byRow := func(a, b bulkLine) int { return slices.Index(bulkRows, a.row) - slices.Index(bulkRows, b.row) }
	for _, line := range slices.SortedStableFunc(slices.Values(*t), byRow) {
		cells := []string{line.row.title, line.values}
		for _, name := range systems {
			cell := "failed"
			if figure, ok := line.figures[name]; ok {
				cell = fmt.Sprintf("%.*f", line.row.decimals, figure)
			}
			cells = append(cells, cell)
		}
		ratio, goal, holds := line.row.verdict(line.figures)
		fmt.Fprintf(w, "| %s |\n", strings.Join(append(cells, ratio, goal, holds), " | "))
	}
}
