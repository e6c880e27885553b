package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/service"
)

func TestDeregisterRemovesOneInstanceWithoutAll(t *testing.T) {
	t.Setenv("KONSUL_HTTP_ADDR", apitest.StartMember(t, service.Config{}).URL)
	for _, id := range []string{"web", "web-2", "web-3"} {
		exits(t, "service register web --address 10.0.0.7 --port 80 --ttl 1h --id "+id, 0, "")
	}
	exits(t, "service deregister web", 0, "web is deregistered")
	exits(t, "service deregister web", 3, "--all")
	exits(t, "service deregister web --all --id web-2", 2, "exclude each other")
	require.Contains(t, exits(t, "service get web", 0, "web-2"), "web-3")
	exits(t, "service deregister web --all", 0, "all instances")
	exits(t, "service get web", 3, "")
}
