package api_test

import (
	"testing"

	"github.com/neogan74/konsul/test/api/frontendtest"
)

func TestWaitsKeepNoOldTokens(t *testing.T) {
	frontendtest.WaitsKeepNoOldTokens(t, []string{
		"GET /kv/held?index=INDEX&wait=1m", "GET /kv?prefix=held&index=INDEX&wait=1m", "GET /watch?prefix=held",
		"GET /services/s?index=INDEX&wait=1m", "PUT /kv/held?acquire=SESSION&wait=10s",
	})
}
