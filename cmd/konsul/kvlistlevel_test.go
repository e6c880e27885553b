package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/service"
)

func TestAListOfOneLevel(t *testing.T) {
	s, _ := apitest.StartLocal(t)
	t.Setenv("KONSUL_HTTP_ADDR", s.URL)
	s.Post("/batch/set", `{"items":{"app/a":"1","app/db/host":"h","app/db/x/y":"2","app/z":"","top":"3"}}`).Want(200)
	before := s.Put("/kv/app/old/k", "4").Want(200).Index()
	s.Do("DELETE", "/kv/app/old/k", "").Want(200)
	for flags, want := range map[string]string{
		"":                               "app/\ntop\n",
		"app":                            "app/\n",
		"app/":                           "app/a\napp/db/\napp/z\n",
		"app/ --values":                  "app/a  1\napp/db/\napp/z  \n",
		"app/d --json":                   "[\n  \"app/db/\"\n]\n",
		"app/d --json --values":          "[\n  {\"key\":\"app/db/\",\"prefix\":true}\n]\n",
		fmt.Sprint("app/ --at ", before): "app/a\napp/db/\napp/old/\napp/z\n",
	} {
		require.Equal(t, want, exits(t, "kv list --separator / "+flags, 0, ""), flags)
	}
	exits(t, "kv list app/", 0, "app/db/x/y")
	exits(t, "kv list --separator / --contains a", 2, "exclude each other")
	exits(t, "kv list --separator=", 2, "is empty")
}

func TestAListOfOneLevelHasEachFolderOfSeveralPagesOnce(t *testing.T) {
	s, _ := apitest.StartLocal(t)
	t.Setenv("KONSUL_HTTP_ADDR", s.URL)
	var items []string
	var want strings.Builder
	for i := range 1100 {
		items = append(items, fmt.Sprintf(`"%04d/a":"v","%04[1]d/b":"v"`, i))
		fmt.Fprintf(&want, "%04d/\n", i)
	}
	s.Post("/import", `{"kv":{`+strings.Join(items, ",")+`}}`).Want(200)
	require.Equal(t, want.String(), exits(t, "kv list --separator /", 0, ""))
	require.Equal(t, want.String(), exits(t, "kv list --separator / --values", 0, ""))
}

func TestAListOfOneLevelHidesTheFoldersOfOthers(t *testing.T) {
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
	t.Setenv("KONSUL_HTTP_ADDR", s.URL)
	writer, _ := l.Token(t, `{"keys":{"":"write"}}`, 0)
	const items = `{"items":{"app/own/k":"1","app/other/k":"2","bank/k":"3"}}`
	s.Post("/batch/set", items, "X-Konsul-Token", writer).Want(200)
	reader, _ := l.Token(t, `{"keys":{"app/own/":"read"}}`, 0)
	file := filepath.Join(t.TempDir(), "token")
	require.NoError(t, os.WriteFile(file, []byte(reader), 0o600))
	t.Setenv("KONSUL_TOKEN_FILE", file)
	for _, list := range []string{"kv list --separator / ", "kv list --separator / --values "} {
		require.Equal(t, "app/\n", exits(t, list, 0, ""))
		require.Equal(t, "app/own/\n", exits(t, list+"app/", 0, ""))
	}
}
