package snapshot

import (
	"archive/tar"
	"compress/gzip"
	"io"
	"slices"
)

// ConsulAdvice is for the error about a file of `consul snapshot save`.
const ConsulAdvice = "the file is a snapshot of Consul, which only Consul can read; copy the data with " +
	"`konsul import --from-consul URL`, if necessary from a temporary Consul after `consul snapshot restore`"

// consulHeadSize is enough compressed input for the first header of a tar archive.
const consulHeadSize = 2 << 10

// IsConsul reports whether a file is a snapshot of Consul, which is a tar archive of three files,
// compressed with gzip. It reads a bounded part, and is for explaining why a file is refused.
func IsConsul(file io.Reader) bool {
	archive, err := gzip.NewReader(io.LimitReader(file, consulHeadSize))
	if err != nil {
		return false
	}
	first, err := tar.NewReader(archive).Next()
	return err == nil && slices.Contains([]string{"meta.json", "state.bin", "SHA256SUMS"}, first.Name)
}
