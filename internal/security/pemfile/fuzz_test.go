package pemfile

import (
	"bytes"
	"encoding/pem"
	"testing"

	"github.com/stretchr/testify/require"
)

// A file passes only if the standard library skips none of its blocks.
func FuzzBlocks(f *testing.F) {
	block := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: []byte("\x30\x02\x05\x00")})
	f.Add(bytes.Repeat(block, 2))
	f.Add(append([]byte("# -----BEGIN a comment\n"), block[:40]...))
	f.Fuzz(func(t *testing.T, text []byte) {
		if check(text) != nil {
			return
		}
		blocks := 0
		for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
			blocks++
		}
		require.GreaterOrEqual(t, blocks, bytes.Count(text, []byte("\n-----BEGIN CERTIFICATE-----\n")))
	})
}
