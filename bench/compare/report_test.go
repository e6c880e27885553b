package compare

import (
	"context"
	"encoding/xml"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheTableHasMediansAndRatios(t *testing.T) {
	var all []measurement
	for i, ops := range []float64{300, 100, 200} {
		all = append(all,
			measurement{
				System:     "konsul",
				Workload:   "put",
				Clients:    64,
				Repetition: i,
				OpsPerSec:  []float64{600, 150, 400}[i],
				ServerCPU:  30,
				P50:        1500,
				Failed:     1,
				P99:        2000,
				Memory:     memory{Resident: 60e6},
			},
			measurement{System: "etcd", Workload: "put", Clients: 64, Repetition: i, OpsPerSec: ops, ServerCPU: 120,
				P99: 4000, Memory: memory{Resident: 50e6}})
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
	ratioTable(&b, cfg, all, "konsul", "konsul-before")
	require.Empty(t, b.String(), "the base was not measured")
	ratioTable(&b, cfg, all, "konsul", "etcd")
	require.Contains(t, b.String(),
		"| put | 64 | **2.00** (1.50 to 2.00) | **0.25** (0.25 to 0.25) | **0.50** (0.50 to 0.50) | **1.20** "+
			"(1.20 to 1.20) |")
	medianTable(&b, cfg, []system{&konsul{kind: "konsul"}}, all)
	require.Contains(t, b.String(), "| put | 64 | konsul | 400 | 30.0 | 0.0 | 1.50 | 2.00 | 0.00 | 60 | 0 | 0 | 3 |")
}

func TestTheTablesOfPlainHTTPAreFirst(t *testing.T) {
	cfg, err := parse(nil)
	require.NoError(t, err)
	var all []measurement
	for _, name := range cfg.systems {
		all = append(all, measurement{System: name, Workload: "put", Clients: 64, OpsPerSec: 1})
	}
	var b strings.Builder
	ratioTables(&b, cfg, all)
	require.Equal(t, []string{
		"`konsul-http` / `etcd-http`", "`konsul-http` / `etcd`", "`konsul-http-secure` / `etcd-secure`",
		"`konsul` / `etcd`", "`konsul-http-secure` / `konsul-http`", "`etcd-secure` / `etcd`",
	}, regexp.MustCompile("`.*` / `.*`").FindAllString(b.String(), -1))
}

func TestSystemsGetTheWorkloadsThatTheyCanSend(t *testing.T) {
	cfg, err := parse(nil)
	require.NoError(t, err)
	for workload, want := range map[string]string{
		"get":         "konsul-http etcd-http etcd konsul konsul-http-secure etcd-secure",
		"list-churn":  "konsul-http etcd-http etcd konsul",
		"put-watched": "konsul-http etcd konsul",
		"txn":         "etcd konsul",
	} {
		got := slices.DeleteFunc(slices.Clone(cfg.systems), func(s string) bool { return !cfg.runs(s, workload) })
		require.Equal(t, strings.Fields(want), got, workload)
	}
	cfg, err = parse([]string{"-systems", "etcd-secure"})
	require.NoError(t, err)
	require.True(t, cfg.runs("etcd-secure", "list"), "a system that the user names gets all workloads")
}

func TestKeysHaveTheRequestedLength(t *testing.T) {
	cfg, err := parse([]string{"-key-length", "300"})
	require.NoError(t, err)
	var filled string
	set := func(_ context.Context, keys []string, _ [][]byte) error { filled = keys[0]; return nil }
	require.NoError(t, fill(t.Context(), set, 1, dataset{keys: 1, padding: cfg.padding()}))
	require.Len(t, filled, 300)
	target, err := (&etcd{gateway: true, padding: cfg.padding()}).connect(nil, clientOptions{})
	require.NoError(t, err)
	require.Equal(t, filled, target.(gatewayTarget).KeyName(0))
}

func TestClientsBeginAtTheLeaderAndTurn(t *testing.T) {
	addresses := []string{"b", "c", "a"}
	for _, s := range []system{&konsul{addresses: addresses, leader: "c"}, &etcd{addresses: addresses, leader: "c"}} {
		for n, want := range []string{"c a b", "a b c", "b c a", "c a b"} {
			require.Equal(t, strings.Fields(want), new(config).addressesOf(s, n))
			require.Equal(t, []string{"c"}, (&config{leaderOnly: true}).addressesOf(s, n))
		}
	}
}

func TestTheReportNamesTheClientOfEachSystem(t *testing.T) {
	for kind, official := range map[string]bool{
		"konsul":        true,
		"konsul-before": true,
		"konsul-http":   false,
		"konsul-v1":     false,
	} {
		k := &konsul{kind: kind}
		target, err := k.connect([]string{"http://127.0.0.1:1"}, clientOptions{})
		require.NoError(t, err)
		require.Equal(t, official, target.(konsulTarget).Client != nil, kind)
		var b strings.Builder
		describe(&b, &config{}, []system{k})
		require.Equal(t, official, strings.Contains(b.String(), "official Go client"), kind)
	}
}

func TestBadFlagsAreErrors(t *testing.T) {
	for _, args := range [][]string{
		{"-clients", "0"},
		{"-clients", "x"},
		{"-repetitions", "0"},
		{"-keys", "0"},
		{"-workloads", "x"},
		{"-key-length", "15"},
		{"-key-length", "4097"},
		{"-connection", "x"},
		{"-connection", "http2", "-systems", "etcd-http"},
		{"-nope"},
	} {
		if _, err := parse(args); err == nil {
			t.Errorf("%v: no error", args)
		}
	}
}

func TestThePlotIsToScale(t *testing.T) {
	cfg := &config{workloads: []string{"put"}, clients: []int{2, 1}}
	all := []measurement{
		{System: "konsul", Workload: "put", Clients: 1, OpsPerSec: 1000},
		{System: "konsul", Workload: "put", Clients: 2, OpsPerSec: 2000},
		{System: "etcd", Workload: "put", Clients: 2, OpsPerSec: 1999},
	}
	svg := plot(cfg, []system{&konsul{kind: "konsul"}, &etcd{}}, all)
	require.NoError(t, xml.Unmarshal(svg, new(struct{})))
	require.Contains(t, string(svg), `"M207 154L350 44"`)
	require.Regexp(t, `y="49".*>1,999<.*\n.*y="35".*>2,000<`, string(svg), "the labels do not overlap")
}

func TestTheTableOfNonVotersHasTheFiguresOfEachRole(t *testing.T) {
	plain := &konsul{addresses: []string{"a", "b", "c"}, leader: "a"}
	larger := &konsul{addresses: []string{"a", "b", "c", "d"}, leader: "c"}
	rows := nonVoterRows(&config{clients: []int{64}}, plain, larger)
	for _, r := range rows {
		r.results = []measurement{
			{OpsPerSec: 9, Members: []member{{CPU: 1}, {CPU: 2, Memory: memory{Resident: 7e6}}, {CPU: 3}, {CPU: 4}}},
		}
	}
	var b strings.Builder
	nonVoterTable(&b, rows)
	require.Contains(t, b.String(), "| put | 64 | 0 | leader | 9 | 1.0 | 0 |  |  |")
	require.Contains(t, b.String(), "| get-stale | 64 | 1 | non-voter | 9 | 3.0 | 0 | 2.0 | 7 |")
}
