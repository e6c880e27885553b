package ui

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
)

func TestAWriteDoesNotChangeWhenALockWasAcquired(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{})
	setMinute(l, 1)
	id := s.Do("POST", "/sessions", "").String("id")
	s.Put("/kv/job?acquire="+id, "").Want(200)
	for range 2 {
		require.Contains(t, sectionRows(s.Get("/ui/sessions"), "main")[0], "job 2020-03-01 09:01:00 UTC")
		setMinute(l, 2)
		s.Put("/kv/job", "edited").Want(200)
	}
}
