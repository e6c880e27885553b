package registry

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

func TestTokensTakeTurnsToEncode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := sharedResponses{workers: fair.NewPool(1)}
		tokens := append(slices.Repeat([]string{"flood"}, 20), "other")
		served := make(chan string)
		for _, token := range tokens {
			open := func() (*View, error) {
				served <- token
				return nil, errors.New("only the worker matters")
			}
			go func() { _, _ = s.encode(t.Context(), &Query{tenant: fair.Tenant{Group: token}}, false, open) }()
			synctest.Wait()
		}
		var order []string
		for range tokens {
			order = append(order, <-served)
		}
		require.Contains(t, order[:3], "other")
	})
}
