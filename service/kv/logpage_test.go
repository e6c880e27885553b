package kv

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client/wire"
)

func TestANameSelectsItsUnverifiedForm(t *testing.T) {
	const stated = "alice" + wire.UnverifiedSuffix
	p := newLogPage(LogOptions{Author: "alice"}, time.Time{})
	for author, want := range map[string]bool{"alice": true, stated: true, "alice2": false, "": false} {
		require.Equal(t, want, p.selects(author), author)
	}
}
