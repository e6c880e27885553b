package compare

import (
	"fmt"
	"math"
)

// bar is a ratio of Konsul to etcd. Above 1 Konsul is better.
type bar struct {
	label string
	ratio float64
}

// bars returns the ratios of the throughput in each row, and the inverse one of the memory.
func bars(cfg *config, all []measurement, memories map[string]memory) (list []bar) {
	for _, name := range cfg.workloads {
		for _, clients := range cfg.clients {
			if r := ratios(all, throughputOf, "konsul", "etcd", name, clients); len(r) > 0 {
				list = append(list, bar{fmt.Sprintf("%s, clients: %d", name, clients), r[len(r)/2]})
			}
		}
	}
	if k, e := memories["konsul"].resident, memories["etcd"].resident; k > 0 && e > 0 {
		list = append(list, bar{"idle memory (inverse)", float64(e) / float64(k)})
	}
	return list
}

// plot draws the bars as SVG, on a logarithmic scale from a quarter to four times.
func plot(bars []bar) []byte {
	const middle, perDoubling, row, top = 420, 90, 22, 50
	height := top + row*len(bars) + 10
	b := fmt.Appendf(nil, `<svg xmlns="http://www.w3.org/2000/svg" width="660" height="%d" font-family="sans-serif" font-size="13">
<rect width="100%%" height="100%%" fill="white"/>
<text x="%d" y="18" text-anchor="end">etcd is better</text><text x="%d" y="18">Konsul is better</text>
`, height, middle-10, middle+10)
	for step := -2; step <= 2; step++ {
		b = fmt.Appendf(b, `<text x="%d" y="40" text-anchor="middle" fill="#555">%g</text><path d="M%[1]d 45V%[3]d" stroke="#ccc"/>`+"\n",
			middle+step*perDoubling, math.Exp2(float64(step)), height)
	}
	for i, bar := range bars {
		y := top + i*row
		width := perDoubling * min(max(math.Log2(bar.ratio), -2), 2)
		color := "#2b6cb0"
		if width < 0 {
			color = "#c05621"
		}
		b = fmt.Appendf(b, `<text x="8" y="%d">%s</text><text x="230" y="%[1]d" text-anchor="end">%.2[3]f</text>`, y+13, bar.label, bar.ratio)
		b = fmt.Appendf(b, `<rect x="%.0f" y="%d" width="%.0f" height="16" fill="%s"/>`+"\n", middle+min(width, 0), y, max(math.Abs(width), 1), color)
	}
	return append(b, "</svg>\n"...)
}
