package kvdir

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// What is read from a damaged line, and any name, survives being written and read again.
func FuzzBaseLine(f *testing.F) {
	f.Add(string(baseLines(planned, Base{"a b": HashOf(nil)})))
	f.Add("=12 \"\xff")
	f.Fuzz(func(t *testing.T, text string) {
		sign, name, hash, err := parseBaseLine(text + "\n")
		if err != nil {
			sign, name, hash = agreed, text, HashOf([]byte(text))
		}
		signAgain, nameAgain, hashAgain, err := parseBaseLine(string(baseLines(sign, Base{name: hash})))
		require.NoError(t, err)
		require.Equal(t, sign, signAgain)
		require.Equal(t, Base{name: hash}, Base{nameAgain: hashAgain})
	})
}

// As FuzzBaseLine, for ttlFile.
func FuzzTTLs(f *testing.F) {
	f.Add("5 \"a b\"\n4294967295 \"\\xff\"\n")
	f.Add("-1 \"\r\n\xff%")
	f.Fuzz(func(t *testing.T, text string) {
		ttls, err := parseTTLs(text)
		if err != nil {
			ttls = map[string]time.Duration{text: time.Minute}
		}
		u := update{Dir: &Dir{ttls: map[string]int64{}}}
		for name, ttl := range ttls {
			u.ttls[name] = int64(ttl / time.Second)
		}
		again, err := parseTTLs(u.ttlLines())
		require.NoError(t, err)
		require.Equal(t, ttls, again)
	})
}
