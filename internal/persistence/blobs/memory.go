package blobs

import (
	"bytes"
	"sync"
)

// memoryFile is the handle of a file for an engine in memory.
type memoryFile struct {
	mu      sync.RWMutex
	content []byte
}

// ReadAt implements handle.
func (m *memoryFile) ReadAt(b []byte, offset int64) (int, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return bytes.NewReader(m.content).ReadAt(b, offset)
}

// WriteAt implements handle, only for writes at the end.
func (m *memoryFile) WriteAt(b []byte, offset int64) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.content = append(m.content[:offset], b...)
	return len(b), nil
}

// Truncate implements handle. No write fails, so there is nothing to remove.
func (*memoryFile) Truncate(int64) error { return nil }

// Sync implements handle.
func (*memoryFile) Sync() error { return nil }

// Close implements handle.
func (*memoryFile) Close() error { return nil }
