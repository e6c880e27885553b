package main

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
)

func TestHealthOfANameWithAnAddressThatHangs(t *testing.T) {
	lookUp := func(context.Context, string) ([]string, error) { return []string{"127.0.0.1", "127.0.0.2"}, nil }
	c, err := client.New(client.Config{Addresses: []string{"konsul.test"}, LookupHost: lookUp})
	require.NoError(t, err)
	var asked atomic.Int32
	firstHangs := func(ctx context.Context, _ *client.Client) error {
		n := asked.Add(1)
		if n == 1 {
			<-ctx.Done()
		}
		return ctx.Err()
	}
	require.NoError(t, askAny(testkit.Context(t), c, firstHangs))
}
