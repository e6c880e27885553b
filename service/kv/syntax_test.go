package kv

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/syntax"
	"github.com/neogan74/konsul/service/admission"
	"github.com/neogan74/konsul/service/request"
)

func callerNamed(name string) *request.Caller {
	r := httptest.NewRequest(http.MethodPost, "/", nil)
	ticket := admission.New(admission.Config{}).NewTicket(httptest.NewRecorder(), r, false)
	ticket.SetName(name)
	c := new(request.Caller)
	request.NewGate(request.Config{}, nil, nil).InitCaller(c, nil, nil, ticket)
	return c
}

func TestOneTokenDoesNotBlockTheYAMLOfOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := New(nil, nil)
		check := func(name string) error {
			edit := syntax.Edit{Key: "data", Old: []byte("a: b"), New: []byte("a: c")}
			_, err := k.CheckSyntax(t.Context(), callerNamed(name), edit)
			return err
		}
		slowCheck := &fair.Claim{Quota: k.yaml}
		require.True(t, slowCheck.TryAdd(callerNamed("hostile").Tenant(), keys.MaxValueLen))
		queued := make(chan error, 100)
		for range cap(queued) {
			go func() { queued <- check("hostile") }()
		}
		synctest.Wait()
		require.Empty(t, queued, "the token has exceeded its share")

		begin := time.Now()
		require.NoError(t, check("editor"))
		require.Zero(t, time.Since(begin))
		slowCheck.Release()
		for range cap(queued) {
			require.NoError(t, <-queued)
		}
		require.Zero(t, k.yaml.Used())
	})
}
