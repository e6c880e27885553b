package peer

import (
	"net"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// discardingConn counts the writes and their bytes.
type discardingConn struct {
	net.Conn
	writes  int
	arrived sync.WaitGroup // of the bytes
}

func (c *discardingConn) Write(b []byte) (int, error) {
	c.writes++
	c.arrived.Add(-len(b))
	return len(b), nil
}

// BenchmarkResponsesOfABatch reports how many writes the responses need when a batch of the log
// wakes 32 handlers at once.
func BenchmarkResponsesOfABatch(b *testing.B) {
	const handlers = 32
	unused, _ := net.Pipe() // for the deadlines
	conn := &discardingConn{Conn: unused}
	w := newWriter(conn)
	var running sync.WaitGroup
	running.Go(func() { _ = w.run() })
	response := item{size: 1, crowded: true, encode: func(b []byte) []byte { return append(b, 0) }}
	for b.Loop() {
		conn.arrived.Add(handlers)
		for range handlers {
			go w.put(response)
		}
		conn.arrived.Wait()
	}
	w.close()
	running.Wait()
	perBatch := float64(conn.writes) / float64(b.N)
	b.ReportMetric(perBatch, "writes/batch")
	require.Less(b, perBatch, handlers/4.0)
}
