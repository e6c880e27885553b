package migrate_test

import (
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/consul/migrate"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// awkwardName returns a name from the parts that Consul shortens or refuses.
func awkwardName(random *rand.Rand, maxParts int) (name string) {
	parts := []string{"a", "a", "b", "/", "/", "/", ".", ".", "..", " ", "%20", "é", "\n"}
	for range 1 + random.IntN(maxParts) {
		name += parts[random.IntN(len(parts))]
	}
	return name
}

// values returns all keys of Konsul.
func (m *move) values() map[string]string {
	m.t.Helper()
	all := map[string]string{}
	for e, err := range m.to.List(m.t.Context(), client.ListOptions{}) {
		require.NoError(m.t, err)
		all[e.Key] = string(e.Value)
	}
	return all
}

// accountsForEachKey runs a pass. Afterwards each key with the prefix is as in Consul, or is named
// and unchanged. Other keys are unchanged. It returns the named keys.
func (m *move) accountsForEachKey() (named []string) {
	m.t.Helper()
	before := m.values()
	r, err := m.try(m.t.Context())
	require.NoError(m.t, err)
	named = namesIn(r.Refused)
	require.Len(m.t, slices.Compact(slices.Sorted(slices.Values(named))), len(named), "a key is named twice")
	isCopied := func(key string) bool { return strings.HasPrefix(key, m.o.Prefix) && !slices.Contains(named, key) }
	want := maps.Clone(before)
	maps.DeleteFunc(want, func(key, _ string) bool { return isCopied(key) })
	var copied uint64
	for key, e := range m.from.keys {
		if isCopied(key) {
			want[key] = string(e.Value)
			copied++
		}
	}
	require.Equal(m.t, want, m.values(), "prefix %q", m.o.Prefix)
	require.Equal(m.t, copied, r.Keys+r.Unchanged, "prefix %q", m.o.Prefix)
	for _, key := range named {
		require.True(m.t, strings.HasPrefix(key, m.o.Prefix), "%q is outside %q", key, m.o.Prefix)
	}
	return named
}

func TestEachKeyIsCopiedOnceOrNamed(t *testing.T) {
	for seed, v := range versions {
		t.Run(string(v), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				random := rand.New(rand.NewPCG(uint64(seed), 117))
				m := newMove(t)
				m.from.version, m.o.Delete = v, true
				stem := []string{"app//", "cfg/"}[seed%2]
				for len(m.from.keys) < 1100 { // more than one piece
					m.from.put(stem+awkwardName(random, 7), "first", 0)
					m.from.put(fmt.Sprint(stem, "k", len(m.from.keys)), "first", 0)
				}
				for round := range 6 {
					for range 40 {
						m.from.put(awkwardName(random, 4), fmt.Sprint(round), 0)
					}
					for _, key := range m.accountsForEachKey() {
						require.False(t, v.allowsInTxn(key), "%q can be read", key)
					}
					keys := slices.Sorted(maps.Keys(m.from.keys))
					for range 40 {
						m.from.delete(keys[random.IntN(len(keys))])
						m.from.put(keys[random.IntN(len(keys))], "changed", 0)
					}
					m.o.Prefix = []string{"", stem}[round%2] + awkwardName(random, 2)
				}
				m.o.Prefix, m.from.refusesPut = "", true
				m.accountsForEachKey()
				require.LessOrEqual(t, m.from.largest, 1024)
			})
		})
	}
}

func TestAPrefixThatConsulShortensOrRefuses(t *testing.T) {
	keys := []string{" a", "/a", "a", "a b", "a/.env", "a/../b", "a//b", "a/b", "b"}
	for _, v := range versions {
		m := newMove(t)
		m.from.version = v
		for _, prefix := range []string{" ", "/", "//", ".", "a ", "a/.", "a/..", "a/../", "a//", "a/./", "a/"} {
			for _, key := range keys {
				m.from.put(key, prefix, 0)
			}
			m.o.Prefix = prefix
			for _, key := range m.accountsForEachKey() {
				require.False(t, v.allowsInTxn(key), "%s can read %q", v, key)
			}
		}
		m.o.Prefix, m.from.hidden = "a//", "a/b"
		_, err := m.try(t.Context())
		require.ErrorContains(t, err, `the token may not read all keys that begin with "a/"`)
	}
}

func TestKeysBelowTwoSlashesTakeFewRequests(t *testing.T) {
	m := newMove(t)
	m.from.version = v2
	for i := range 1100 {
		m.from.put(fmt.Sprintf("app//k%04d", i), "v", 0)
	}
	m.pass("1100 copied")
	require.Less(t, len(m.from.requests()), 10)
}

// A response that lacks a listed key, or has another one, is no reason to skip or delete it.
func TestAKeyThatAResponseOmitsIsReadByName(t *testing.T) {
	m := newMove(t)
	for _, key := range []string{"p/a", "p/b", "p/c"} {
		m.from.put(key, "1", 0)
	}
	m.o.Prefix, m.o.Delete = "p/", true
	m.from.before = func(w http.ResponseWriter, r *http.Request) bool {
		if !r.URL.Query().Has("recurse") {
			return false
		}
		w.Header().Set("X-Consul-Index", "103")
		io.WriteString(w, `[{"Key":"p/b","Value":"MQ==","ModifyIndex":102},{"Key":"q","ModifyIndex":1}]`)
		return true
	}
	m.pass("3 copied")
	m.pass("3 unchanged")
	m.has("p/a=1#0", "p/b=1#0", "p/c=1#0")
}

// A transaction has no index that would show that Consul has lost its data.
func TestATransactionAloneConfirmsNoDeletion(t *testing.T) {
	m := newMove(t)
	m.o.Delete = true
	m.from.put("a//b", "1", 0)
	m.pass("1 copied")
	m.from.keys, m.from.index = map[string]migrate.Entry{}, 5
	m.from.put("c", "1", 0)
	m.pass("1 copied, 1 refused")
	m.has("a//b=1#0", "c=1#0")
}

// The return to Consul reads Konsul's /v1.
func TestAwkwardKeysAreCopiedFromKonsul(t *testing.T) {
	withCatalog(t, func(t *testing.T, m *move, _ *apitest.Server) {
		to := newMove(t)
		var state strings.Builder
		pass := func() {
			last := strings.NewReader(state.String())
			state.Reset()
			o := migrate.Options{Prefix: "a//", Delete: true, Last: last, State: &state}
			r, err := migrate.Copy(t.Context(), m.o.Catalog, to.to, o)
			require.NoError(t, err)
			require.Empty(t, r.Refused.Keys)
		}
		for _, key := range []string{"a//.", "a//b", "a/b"} {
			m.put(key, "1")
		}
		pass()
		to.has("a//.=1#0", "a//b=1#0")
		_, err := m.to.Delete(t.Context(), "a//b")
		require.NoError(t, err)
		pass()
		to.has("a//.=1#0")
	})
}
