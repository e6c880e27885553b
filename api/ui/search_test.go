package ui

import (
	"fmt"
	"html"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/testkit"
)

func TestASearchOfKeysStopsEarlyAndContinues(t *testing.T) {
	testkit.Long(t)
	s, _, _ := serve(t, apitest.Config{})
	for batch := range 21 { // 8 MiB of names
		items := make([]string, 100)
		for i := range items {
			items[i] = fmt.Sprintf(`"a/%04000d":""`, batch*100+i)
		}
		s.Post("/batch/set", `{"items":{`+strings.Join(items, ",")+`}}`).Want(200)
	}
	at := s.Put("/kv/z/Needle/", "v").Want(200).Index()
	s.Delete("/kv?prefix=z/").Want(200)

	page := string(s.Get(fmt.Sprint("/ui/keys?q=needle&at=", at)).Want(200).Body)
	require.NotContains(t, page, "Needle")
	require.NotContains(t, page, "No key")
	next := regexp.MustCompile(`href="([^"]+)">Continue the search`).FindStringSubmatch(page)
	require.NotNil(t, next)
	page = string(s.Get(follow(html.UnescapeString(next[1]))).Want(200).Body)
	require.Contains(t, page, "<bdi>z/Needle/</bdi>")
	require.NotContains(t, page, `class="folder"`)
	require.NotContains(t, page, "Continue the search")

	require.Contains(t, string(s.Get("/ui/keys?q=needle&prefix=z/").Want(200).Body), "No key")
	page = string(s.Get("/ui/keys?q=1999&prefix=a/").Want(200).Body)
	require.NotContains(t, page, "Delete this folder", "it would seem to delete only the results")
}
