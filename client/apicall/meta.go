package apicall

import (
	"math"
	"net/http"
	"strconv"
	"time"

	"github.com/neogan74/konsul/client/wire"
)

// Meta has the information in the headers of a response. client.Meta has the same fields, and
// documents them.
type Meta struct {
	Index        uint64
	Cluster      string
	Node, Leader string
	Staleness    time.Duration
	Permissions  string
	AtLeast      bool
}

// MetaOf reads the headers of a response.
func MetaOf(h http.Header) Meta {
	number := func(name string) uint64 {
		n, _ := strconv.ParseUint(h.Get(name), 10, 64)
		return n
	}
	// A node without any contact with a leader returns the largest number.
	stalenessMS := min(number("X-Konsul-Staleness-Ms"), math.MaxInt64/1_000_000)
	return Meta{
		Index:       number("X-Konsul-Index"),
		Cluster:     h.Get(wire.ClusterHeader),
		Node:        h.Get("X-Konsul-Node"),
		Leader:      h.Get("X-Konsul-Leader"),
		Staleness:   time.Duration(stalenessMS) * time.Millisecond,
		Permissions: h.Get("X-Konsul-Permissions"),
	}
}
