package api_test

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/test/api/frontendtest"
)

// The time and the message of a deletion are one record. A result with only the time would say that
// the deletion had no message.
func TestARewriteNamesAWholeDeletionIfTheHistoryEndsMeanwhile(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f, s, _ := frontendtest.StartFollower(t)
		s.Put("/kv/app/k", "old").Want(200)
		s.Do("DELETE", "/kv/app/k?message=unused", "").Want(200)
		s.Put("/kv/other", "x").Want(200) // only the history has the deletion's message now
		f.BeforeEntry.Store(new(func() { f.DropHistory() }))

		resp := s.Post("/apply?prefix=app/", `{"items":{"app/k":"new"}}`).Want(200)

		var result struct{ Keys []wire.KeyChange }
		require.NoError(t, json.Unmarshal(resp.Body, &result))
		require.Len(t, result.Keys, 1)
		require.NotEmpty(t, result.Keys[0].Time)
		require.Equal(t, "unused", result.Keys[0].Message)
	})
}
