// Package transfer exports and imports keys, services and nodes as single records. Unlike a backup,
// an export has only the data that its caller may read, and an import adds to the present data.
// api/native/document encodes the records as JSON.
//
// This package is not meant for other modules: its API may change in any release.
package transfer

import (
	"github.com/neogan74/konsul/service/kv"
	"github.com/neogan74/konsul/service/registry"
	"github.com/neogan74/konsul/service/request"
)

// Transfer has the exports and imports of one node. It is safe for concurrent use.
type Transfer struct {
	backend  *request.Backend
	keys     *kv.KV
	registry *registry.Registry
}

// New returns the exports and imports of a node.
func New(b *request.Backend, keys *kv.KV, r *registry.Registry) *Transfer {
	return &Transfer{backend: b, keys: keys, registry: r}
}
