package ui

import (
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/testkit"
)

func TestActivityShowsOrdinaryTextAsTyped(t *testing.T) {
	s, _, _ := serve(t, apitest.Config{})
	for _, text := range testkit.OrdinaryTexts {
		s.Put("/kv/k?message="+url.QueryEscape(text), text, wire.AuthorHeader, text).Want(200)
		page := source(s, "/ui/activity?all=true")
		require.Contains(t, page, `<bdi class="author">`+text+" (unverified)</bdi>")
		require.Contains(t, page, "<bdi>"+text+"</bdi>")
	}
}
