package changelog

import (
	"errors"
	"os"
)

// earlySample bounds the files that IsEarly reads.
const earlySample = 16

// IsEarly reports whether a development version from before the first release wrote the log in
// o.Dir. Open would remove its files as damaged. IsEarly only reads.
func IsEarly(o Options) bool {
	l := &Log{opts: o}
	files, _ := os.ReadDir(o.Dir) // Open reports the error
	for _, file := range files[:min(len(files), earlySample)] {
		s, ext := l.parseName(file.Name())
		if ext == "" {
			continue
		}
		// A block's format has no checksum, so one such block may be damage.
		_, next, first := s.readBlock(0)
		_, _, second := s.readBlock(next)
		if errors.Is(first, errEarlyBlock) && errors.Is(second, errEarlyBlock) {
			return true
		}
		// The last of these versions differ only in the fields of the summary.
		if ext == extSealed && errors.Is(s.readSummary(), errFields) {
			return true
		}
	}
	return false
}
