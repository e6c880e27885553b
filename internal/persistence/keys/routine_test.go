package keys

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/record"
)

func TestIsRoutine(t *testing.T) {
	stored := func(kv *record.KV) []byte {
		b, err := EncodeRecord(kv)
		require.NoError(t, err)
		return b
	}
	plain := stored(&record.KV{Value: []byte("v")})
	counter := stored(&record.KV{Counter: true})
	expiring := stored(&record.KV{Deadline: 1})
	held := stored(&record.KV{LockIndex: 1, Session: "s", Author: "app"})
	overwritten := stored(&record.KV{LockIndex: 1, Session: "s", Author: "ann"})
	heldAs := func(name string) []byte {
		return stored(&record.KV{LockIndex: 1, Session: "s", Author: record.StatedAuthor(name)})
	}
	released := stored(&record.KV{LockIndex: 1})
	for name, c := range map[string]struct {
		before, after []byte
		want          bool
	}{
		"create":                {nil, plain, false},
		"overwrite":             {plain, plain, false},
		"delete":                {plain, nil, false},
		"add":                   {plain, counter, true},
		"overwrite a counter":   {counter, plain, false},
		"delete a counter":      {counter, nil, true},
		"create with a TTL":     {nil, expiring, true},
		"renew":                 {expiring, expiring, true},
		"expire":                {expiring, nil, true},
		"give a TTL":            {plain, expiring, false},
		"remove a TTL":          {expiring, plain, false},
		"acquire":               {nil, held, true},
		"acquire again":         {held, held, true},
		"state another name":    {heldAs("app"), heldAs("ann"), true},
		"release":               {held, released, true},
		"overwrite a held lock": {held, overwritten, false},
		"overwrite a free lock": {released, released, false},
		"delete a held lock":    {held, nil, true},
		"delete a free lock":    {released, nil, true},
	} {
		require.Equal(t, c.want, IsRoutine(c.before, c.after), name)
	}
	require.False(t, IsRoutine([]byte("invalid"), counter))
}
