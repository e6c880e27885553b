// Package orders shows how to test an application against real nodes in the test's process.
package orders

import (
	"context"
	"testing"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/server/servertest"
)

// orderNumber is the code under test. It gives each request the next number. With the idempotency
// key, a request that is repeated within 10 minutes gets the same number again.
func orderNumber(ctx context.Context, c *client.Client, request string) (int64, error) {
	return c.Add(ctx, "orders/last", 1, client.IdempotencyKey(request))
}

func TestARepeatedRequestKeepsItsNumber(t *testing.T) {
	t.Parallel()
	c := servertest.New(t).Client()
	wantNumber(t, c, "first", 1)
	wantNumber(t, c, "second", 2)
	wantNumber(t, c, "first", 1)
}

func TestNumbersContinueWhenTheLeaderStops(t *testing.T) {
	t.Parallel()
	cluster := servertest.NewCluster(t)
	wantNumber(t, cluster.Client(), "first", 1)

	leader := cluster.Leader()
	leader.Stop()
	wantNumber(t, cluster.Client(), "second", 2)

	leader.Start()
	wantNumber(t, leader.Client(), "third", 3)
}

func wantNumber(t *testing.T, c *client.Client, request string, want int64) {
	t.Helper()
	got, err := orderNumber(t.Context(), c, request)
	if err != nil || got != want {
		t.Fatalf("orderNumber(%q) = %d, %v; want %d", request, got, err, want)
	}
}
