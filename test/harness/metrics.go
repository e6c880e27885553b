package harness

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/neogan74/konsul/internal/testkit"
)

// Metric returns the sum of all samples of one metric on /metrics.
func (c *Client) Metric(ctx context.Context, name string) (float64, error) {
	return c.MetricAt(ctx, "/metrics", name)
}

// MetricAt is Metric for another path and query, such as those of a host agent's own metrics.
func (c *Client) MetricAt(ctx context.Context, target, name string) (float64, error) {
	a, err := c.Get(ctx, target)
	if err != nil {
		return 0, err
	}
	var sum float64
	found := false
	for s := bufio.NewScanner(bytes.NewReader(a.Body)); s.Scan(); {
		rest, ok := strings.CutPrefix(s.Text(), name)
		if !ok || rest == "" || (rest[0] != ' ' && rest[0] != '{') {
			continue
		}
		v, err := strconv.ParseFloat(rest[strings.LastIndexByte(rest, ' ')+1:], 64)
		if err != nil {
			return 0, fmt.Errorf("metric %s: %w", s.Text(), err)
		}
		sum, found = sum+v, true
	}
	if !found {
		return 0, fmt.Errorf("no metric %s", name)
	}
	return sum, nil
}

// MustMetric is Metric, but ends the test on an error.
func (n *Node) MustMetric(name string) float64 {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
	defer cancel()
	v, err := n.Metric(ctx, name)
	if err != nil {
		n.t.Fatalf("%s: %v", n.Name, err)
	}
	return v
}
