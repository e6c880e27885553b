package main

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/testkit"
)

// takeTransferSlots begins imports until the node refuses one. They last until release is called.
func takeTransferSlots(t *testing.T, s *apitest.Server) (release func()) {
	t.Helper()
	c := &http.Client{Transport: &http.Transport{ExpectContinueTimeout: time.Hour, DisableKeepAlives: true}}
	var bodies []io.Closer
	var imports sync.WaitGroup
	release = func() {
		for _, body := range bodies {
			body.Close()
		}
		imports.Wait()
	}
	t.Cleanup(release)
	for {
		r, w := io.Pipe()
		bodies = append(bodies, w)
		req := s.Request(http.MethodPost, "/import", r, "Expect", "100-continue")
		imports.Go(func() {
			if resp, err := c.Do(req); err == nil {
				resp.Body.Close()
			}
		})
		// The body is read only after the node has given the import a slot.
		if _, err := io.WriteString(w, `{"kv":{`); err != nil {
			return release
		}
	}
}

func TestCommandsWaitForASlotUntilTheirTimeout(t *testing.T) {
	testkit.Long(t)
	s, _ := apitest.StartLocal(t)
	t.Setenv("KONSUL_HTTP_ADDR", s.URL)
	undone := s.Put("/kv/undo/a", "1").Want(200).Index()
	s.Put("/kv/rollback/a", "1").Want(200)
	release := takeTransferSlots(t, s)

	commands := map[string]string{ // with their standard input
		"import -":                           `{"kv":{"imported":"1"}}`,
		"export":                             "",
		fmt.Sprint("kv undo --yes ", undone): "",
		fmt.Sprint("kv rollback --yes --prefix rollback/ --to ", undone): "",
	}
	for i := range 24 {
		commands[fmt.Sprintf("kv apply --yes --prefix app%d/ -", i)] = `{"a":"1"}`
	}
	var waiting sync.WaitGroup
	for line, stdin := range commands {
		waiting.Go(func() {
			o := execute(t, stdin, strings.Fields(line+" --timeout 1h")...)
			assert.Zero(t, o.code, "%s: %s", line, o.stderr)
		})
	}
	// The slots stay taken for longer than the 10 s for which a command retries other failures.
	// The error is not checked, because on a slow machine the timeout can end the last attempt.
	begin := time.Now()
	o := execute(t, "", "kv", "undo", "--yes", fmt.Sprint(undone), "--timeout", "13s")
	assert.Equal(t, 1, o.code, o.stderr)
	assert.Greater(t, time.Since(begin), 10*time.Second, o.stderr)

	release()
	waiting.Wait()
	require.Equal(t, "1", exits(t, "kv get imported", 0, ""))
	require.Equal(t, "1", exits(t, "kv get app23/a", 0, ""))
}
