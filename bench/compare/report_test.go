package compare

import (
	"strings"
	"testing"
)

func TestTheTableHasMediansAndRatios(t *testing.T) {
	var all []measurement
	for i, ops := range []float64{300, 100, 200} {
		all = append(all,
			measurement{System: "konsul", Workload: "put", Clients: 64, Repetition: i, OpsPerSec: []float64{600, 150, 400}[i], ServerCPU: 30, P50: 1500, Failed: 1},
			measurement{System: "etcd", Workload: "put", Clients: 64, Repetition: i, OpsPerSec: ops, ServerCPU: 120})
	}
	m, ok := medians(all, "konsul", "put", 64)
	if !ok || m.OpsPerSec != 400 || m.P50 != 1500 || m.Failed != 3 {
		t.Fatalf("medians: %+v", m)
	}
	if _, ok := medians(all, "konsul", "get", 64); ok {
		t.Fatal("medians of nothing")
	}
	cfg, err := parse([]string{"-clients", "64", "-workloads", "put"})
	if err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	table(&b, cfg, []system{&konsul{kind: "konsul"}, &etcd{}}, all)
	if !strings.Contains(b.String(), "| put | 64 | konsul | 400 | etcd **2.00** (1.50 to 2.00) | 30.0 | etcd **0.25** (0.25 to 0.25) |") {
		t.Error(b.String())
	}
	for i := range 3 {
		all = append(all, measurement{System: "konsul-secure", Workload: "put", Clients: 64, Repetition: i, OpsPerSec: []float64{300, 75, 200}[i]})
	}
	if got := compared(all, throughputOf, "konsul-secure", "put", 64); got != "konsul **0.50** (0.50 to 0.50)" {
		t.Errorf("the ratio of a secured system: %s", got)
	}
}

// In a pair of measurements the first client of both systems uses the same kind of member.
func TestClientsBeginAtTheLeaderAndTurn(t *testing.T) {
	for n, want := range []string{"c a b", "a b c", "b c a", "c a b"} {
		if got := strings.Join(turned([]string{"b", "c", "a"}, "c", n), " "); got != want {
			t.Errorf("turn %d: %s, want %s", n, got, want)
		}
	}
}

func TestBadFlagsAreErrors(t *testing.T) {
	for _, args := range [][]string{{"-clients", "0"}, {"-clients", "x"}, {"-repetitions", "0"}, {"-keys", "0"}, {"-nope"}} {
		if _, err := parse(args); err == nil {
			t.Errorf("%v: no error", args)
		}
	}
}

// A row that Konsul loses points to the other side.
func TestThePlotShowsLosses(t *testing.T) {
	cfg := &config{workloads: []string{"put"}, clients: []int{1}}
	all := []measurement{{System: "konsul", Workload: "put", Clients: 1, OpsPerSec: 200}, {System: "etcd", Workload: "put", Clients: 1, OpsPerSec: 100}}
	svg := string(plot(bars(cfg, all, map[string]memory{"konsul": {resident: 2}, "etcd": {resident: 1}})))
	for _, want := range []string{`>2.00</text><rect x="420" y="50" width="90"`, `>0.50</text><rect x="330" y="72" width="90"`} {
		if !strings.Contains(svg, want) {
			t.Errorf("the plot lacks %s:\n%s", want, svg)
		}
	}
}
