package apicall

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// The first renewal waits in the leader's queue, which is too full for a second one.
func TestARefusalDoesNotEndAHedgeThatMayStillSucceed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, err := New(Config{Addresses: []string{"127.0.0.1:1", "127.0.0.1:2"}})
		require.NoError(t, err)
		_, err = Hedge(c, time.Second, func(via *Caller) (string, error) {
			if via != c {
				return "", ErrNotApplied
			}
			time.Sleep(2500 * time.Millisecond)
			return "renewed", nil
		})
		require.NoError(t, err)
	})
}
