package kvdir

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// readWritten returns the Metadata of a directory whose metaDir has these contents.
func readWritten(t *testing.T, base, ttls string) (Metadata, error) {
	t.Helper()
	dir := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(dir, metaDir), 0o700))
	for name, content := range map[string]string{baseFile: base, ttlFile: ttls} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, metaDir, name), []byte(content), 0o600))
	}
	return ReadMetadata(dir)
}

// Whatever is read from a damaged directory, and any name, survives being written and read again.
func FuzzMetadata(f *testing.F) {
	hashes := Base{"a b": HashOf(nil), "../c": HashOf(nil)}
	f.Add(string(baseLines(agreed, hashes))+"=12", "5 \"a b\"\n", "\"\n\xff%")
	f.Add(string(baseLines(planned, hashes)), "", "a")
	f.Add("\n", "-1 a", "")
	f.Fuzz(func(t *testing.T, base, ttls, name string) {
		m, err := readWritten(t, base, ttls)
		if err != nil {
			m = Metadata{Base: Base{}, TTLs: map[string]time.Duration{}}
		}
		m.Base[name], m.TTLs[name] = HashOf([]byte(name)), time.Minute
		u := update{Dir: &Dir{ttls: map[string]int64{}}}
		for name, ttl := range m.TTLs {
			u.ttls[name] = int64(ttl / time.Second)
		}
		again, err := readWritten(t, string(baseLines(agreed, m.Base)), u.ttlLines())
		require.NoError(t, err)
		require.Equal(t, m, again)
	})
}
