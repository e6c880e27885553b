package main

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
)

// portable is what an export keeps of a store.
type portable struct {
	keys      []client.Entry
	instances []client.Instance
}

func portableState(t *testing.T, c *client.Client) (p portable) {
	t.Helper()
	for e, err := range c.List(t.Context(), client.ListOptions{}) {
		require.NoError(t, err)
		p.keys = append(p.keys, client.Entry{
			Key: e.Key, Value: e.Value, Flags: e.Flags, ExpiresIn: e.ExpiresIn.Round(time.Hour),
		})
	}
	instances, err := c.Instances(t.Context())
	require.NoError(t, err)
	for _, i := range instances {
		p.instances = append(p.instances, client.Instance{
			Name: i.Name, ID: i.ID, Address: i.Address, Port: i.Port, Meta: i.Meta,
		})
	}
	return p
}

// The pieces are those that JSON, base64, a decoder of text or the choice of a format could change.
func TestImportIsTheInverseOfExport(t *testing.T) {
	t.Parallel()
	text := []string{"a", "/", " ", `"`, `\`, "é", "e\u0301", "🙂", "\ufeff", "\ufffd", "<&>", "==", "kvs", "null"}
	bytes := append([]string{"\n", "\r\n", "\x00", "\xff\xfe", "\xed\xa0\x80", "\u2028"}, text...)
	start := func() (*client.Client, string) {
		s, _ := apitest.StartLocal(t)
		c, err := client.New(client.Config{Addresses: []string{s.URL}})
		require.NoError(t, err)
		t.Cleanup(c.CloseIdleConnections)
		return c, " --http-addr " + s.URL
	}
	for seed := range uint64(testkit.Size(5, 50)) {
		r := rand.New(rand.NewPCG(seed, 0))
		join := func(pieces []string, least int) string {
			var s strings.Builder
			for range least + r.IntN(5) {
				s.WriteString(pieces[r.IntN(len(pieces))])
			}
			return s.String()
		}
		from, atFrom := start()
		for range 60 {
			options := []client.WriteOption{client.Flags(r.Uint64() >> r.IntN(128))}
			if r.IntN(4) == 0 {
				options = append(options, client.TTL(time.Duration(1+r.IntN(99))*time.Hour))
			}
			_, err := from.Put(t.Context(), join(bytes, 1), []byte(join(bytes, 0)), options...)
			require.NoError(t, err)
		}
		for id := range 4 {
			_, err := from.Register(t.Context(), client.Service{
				Name: []string{"web", "db"}[id%2], ID: fmt.Sprint(id), Address: "host.example", Port: 1 + r.IntN(65535),
				Meta: map[string]string{"note": join(text[:8], 1)},
			})
			require.NoError(t, err)
		}
		want := portableState(t, from)
		require.Len(t, want.instances, 4)
		to, atTo := start()
		exits(t, "import "+tempFile(t, exits(t, "export"+atFrom, 0, ""))+atTo, 0, "")
		require.Equal(t, want, portableState(t, to), "seed %d", seed)
	}
}
