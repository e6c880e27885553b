package client_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
)

func TestAClientOfOneNodeKeepsHTTPS(t *testing.T) {
	member := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("the member got %q in plain text", r.Header.Get("Authorization"))
	}))
	defer member.Close()
	c, err := client.New(client.Config{Addresses: []string{"https://konsul.example"}, Token: "secret", FailFast: true})
	require.NoError(t, err)
	one, err := c.Cluster().Node(member.Listener.Addr().String())
	require.NoError(t, err)
	_, err = one.Cluster().Status(testkit.Context(t))
	require.ErrorContains(t, err, "it speaks http")
}
