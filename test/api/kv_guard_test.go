package api_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
)

// holds reports whether a target of the key "job" equals a value.
func holds(s *apitest.Server, target string, value any) bool {
	body := fmt.Sprintf(`{"compare":[{"key":"job","target":%q,"op":"=","value":"%v"}]}`, target, value)
	return s.Post("/txn", body).Want(200).Object()["succeeded"] == true
}

func TestTheGuardFailsAfterEveryLossOfTheLock(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	var id string
	var token uint64
	release := func() { s.Put("/kv/job?release="+id, "").Want(200) }
	remove := func() { s.Delete("/kv/job").Want(200) }
	acquire := func() { s.Put("/kv/job?acquire="+id, "").Want(200) }
	queue := func() { s.Put("/kv/job?wait=1m&acquire="+session(t, s, ""), "").Want(200) }
	rollBack := func() { s.Post(fmt.Sprint("/rollback?prefix=job&to=", token), "").Want(200) }
	var exported string
	export := func() { exported = string(s.Get("/export").Want(200).Body) }
	for name, steps := range map[string][]func(){
		"release":                {release},
		"destroyed session":      {func() { s.Delete("/sessions/" + id).Want(200) }},
		"expired session":        {func() { l.Advance(time.Minute) }},
		"expired key":            {func() { s.Put("/kv/job?ttl=1s", "").Want(200) }, func() { l.Advance(time.Second) }},
		"next in the queue":      {release, queue},
		"the same session again": {release, acquire},
		"deleted key":            {remove},
		"deleted prefix":         {func() { s.Delete("/kv?prefix=j").Want(200) }},
		"key created again":      {remove, acquire},
		"rollback of a release":  {release, rollBack},
		"rollback of a deletion": {remove, rollBack},
		"import":                 {export, remove, func() { s.Post("/import", exported).Want(200) }},
	} {
		id = session(t, s, `{"ttl":"1m"}`)
		token = s.Put("/kv/job?acquire="+id, "first").Want(200).Uint("lock_index")
		acquire()
		s.Put("/kv/job", "by another client").Want(200)
		require.True(t, holds(s, "lock_index", token), "before: %s", name)
		for _, step := range steps {
			step()
		}
		require.False(t, holds(s, "lock_index", token), name)
		remove()
		l.Advance(time.Hour) // ends the lock delay
	}
}

func TestCompareTheHolder(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	id := session(t, s, "")
	require.True(t, holds(s, "session", ""))
	s.Put("/kv/job?acquire="+id, "").Want(200)
	require.True(t, holds(s, "session", id))
	require.False(t, holds(s, "session", ""))
	s.Put("/kv/job?release="+id, "").Want(200)
	require.False(t, holds(s, "session", id))
	s.Post("/txn", `{"compare":[{"key":"job","target":"session","op":"<","value":"8"}]}`).Want(400, "bad_request")
}
