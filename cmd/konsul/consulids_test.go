package main

import (
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
)

func TestANodeRunsTheCheckOfAnInstanceBeforeItIsReplaced(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	n := start(t, quickElection, "--data-dir="+t.TempDir())
	address := testkit.Addr(t)
	old, err := net.Listen("tcp", address)
	require.NoError(t, err)
	defer old.Close()
	put := func(path, body string, header http.Header) int {
		req, err := http.NewRequest(http.MethodPut, n.url+path, strings.NewReader(body))
		require.NoError(t, err)
		req.Header = header
		resp, err := n.http.Do(req)
		require.NoError(t, err)
		defer resp.Body.Close()
		return resp.StatusCode
	}
	// Only a local caller of the native API can give the shared node a check on loopback.
	require.Equal(t, http.StatusOK, put("/services/web",
		`{"id":"web","address":"a","port":80,"checks":[{"tcp":"`+address+`"}]}`,
		http.Header{"Content-Type": {"application/json"}}))
	second := func() int {
		return put("/v1/agent/service/register", `{"Name":"web","Address":"b"}`, http.Header{"Via": {"1.1 proxy"}})
	}
	require.Equal(t, http.StatusBadRequest, second())
	require.NoError(t, old.Close())
	require.Equal(t, http.StatusOK, second())
	require.Contains(t, n.consul("GET", "catalog/service/web", ""), `"ServiceAddress":"b"`)
}
