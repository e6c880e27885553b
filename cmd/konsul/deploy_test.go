package main

import (
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// An alert for a metric that does not exist never fires. The test is serial, because the
// newest node in a process gets the metrics of the Raft library.
func TestDashboardsAndAlertsUseMetricsThatExist(t *testing.T) {
	n := start(t, quickElection, "--data-dir="+t.TempDir(), "--persistence-backup-dir="+t.TempDir(),
		"--backup-schedule=24h", "--audit-file="+t.TempDir()+"/audit.log")
	defer n.stop()
	n.put("a", "b")
	resp, err := n.http.Get(n.url + "/metrics")
	require.NoError(t, err)
	defer resp.Body.Close()
	require.Equal(t, http.StatusOK, resp.StatusCode)
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	// TestEveryMetricIsDocumented also finds the metrics that this single node lacks.
	exists := map[string]bool{}
	for name := range documentedMetrics(t) {
		exists[name] = true
	}
	for _, m := range regexp.MustCompile(`(?m)^# TYPE (\S+)`).FindAllStringSubmatch(string(text), -1) {
		exists[m[1]] = true
	}
	require.True(t, exists["hashicorp_raft_commitTime"], "the metrics of the Raft library are missing")
	texts := documents(t)
	const changelog = "../../CHANGELOG.md" // it also names the metrics that a release removes
	texts[changelog] = regexp.MustCompile(`The gauges [^|.]* are gone\.`).ReplaceAllString(texts[changelog], "")
	for _, file := range []string{"../../deploy/grafana.json", "../../deploy/prometheus.rules.yml"} {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		texts[file] = string(text)
	}
	for file, text := range texts {
		names := regexp.MustCompile(`\b(konsul|process|go)_[a-z_]+[a-z]\b`).FindAllString(text, -1)
		require.True(t, len(names) > 0 || strings.HasSuffix(file, ".md"), file)
		for _, name := range names {
			family := name
			for _, suffix := range []string{"_bucket", "_count", "_sum"} {
				family = strings.TrimSuffix(family, suffix)
			}
			require.True(t, exists[family], "%s names %s, which no node has", file, name)
		}
	}
}

// metricShape is the type of a metric, and the sorted names of its labels, separated by ", ".
type metricShape struct{ kind, labels string }

// documentedMetrics returns the rows of the reference by the name of the metric.
func documentedMetrics(t *testing.T) map[string]metricShape {
	t.Helper()
	page, err := os.ReadFile("../../docs/metrics.md")
	require.NoError(t, err)
	row := regexp.MustCompile(`(?m)^\| (konsul_\w+) \| (\w+) \|([^|]*)\|`)
	metrics := map[string]metricShape{}
	for _, m := range row.FindAllStringSubmatch(strings.ReplaceAll(string(page), "`", ""), -1) {
		require.NotContains(t, metrics, m[1], "the metric has two rows")
		metrics[m[1]] = metricShape{kind: m[2], labels: strings.TrimSpace(m[3])}
	}
	require.NotEmpty(t, metrics)
	return metrics
}

// The unit restarts a node after a crash, but not after the exit status for a wrong configuration.
func TestTheUnitRestartsAfterACrash(t *testing.T) {
	text, err := os.ReadFile("../../deploy/konsul.service")
	require.NoError(t, err)
	require.Subset(t, strings.Split(string(text), "\n"), []string{"Restart=on-failure", "RestartPreventExitStatus=2"})
}

// The script deploy/test-package.sh runs the units under systemd, but only at night.
func TestTheUnitsWaitForTheStartAndCheckBeforeAReload(t *testing.T) {
	for _, c := range []struct {
		unit, check string
		settings    []string
	}{
		{"konsul.service", " --print-config", []string{"Type=notify", "TimeoutStartSec=infinity"}},
		{"konsul-host-agent.service", " --check", []string{"Type=notify"}},
	} {
		text, err := os.ReadFile("../../deploy/" + c.unit)
		require.NoError(t, err)
		require.Subset(t, strings.Split(string(text), "\n"), c.settings, c.unit)
		command := regexp.MustCompile(`(?m)^ExecStart=(.*)$`).FindStringSubmatch(string(text))[1]
		firstReload := regexp.MustCompile(`(?m)^ExecReload=.*$`).FindString(string(text))
		require.Contains(t, firstReload, command+c.check)
	}
}

// The tests of the alerts show when they fire, but only for the interval that those tests use.
func TestPrometheusEvaluatesAsOftenAsTheTestsOfTheAlerts(t *testing.T) {
	for _, file := range []string{"prometheus.yml", "prometheus.test.yml"} {
		text, err := os.ReadFile("../../deploy/" + file)
		require.NoError(t, err)
		require.Regexp(t, `(?m)^ *evaluation_interval: 10s$`, string(text), file)
	}
}

// A browser on the host cannot resolve the names of containers.
func TestConsoleLinksOfComposeUsePublishedPorts(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../docker-compose.yml")
	require.NoError(t, err)
	links := regexp.MustCompile(`KONSUL_HTTP_CONSOLE_LINKS: (\S+)`).FindStringSubmatch(string(text))
	require.NotNil(t, links)
	nodes := regexp.MustCompile(`(?s)NODE_ID: (\w+).*?ports: \["([\d.:]+):8500"`).FindAllStringSubmatch(string(text),
		-1)
	require.Len(t, nodes, 4)
	for _, node := range nodes {
		require.Contains(t, strings.Split(links[1], ","), node[1]+"=http://"+node[2])
	}
	n := start(t, quickElection, "--persistence-enabled=false", "--node-id=konsul2", "--http-console-links="+links[1])
	require.Contains(t, n.body("/ui/"), `href="http://127.0.0.1:8502/ui/"`)
}

// Go lists the addresses of the machine through netlink.
func TestTheUnitsAllowNetlink(t *testing.T) {
	for _, unit := range []string{"konsul.service", "konsul-host-agent.service"} {
		text, err := os.ReadFile("../../deploy/" + unit)
		require.NoError(t, err)
		for _, line := range regexp.MustCompile(`(?m)^RestrictAddressFamilies=.*`).FindAllString(string(text), -1) {
			require.Contains(t, line, "AF_NETLINK", unit)
		}
	}
}
