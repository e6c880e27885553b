package transport

import (
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/outbound"
)

// deadlines records the deadlines that are set on a connection.
type deadlines struct {
	net.Conn
	read, write time.Time
}

func (d *deadlines) SetDeadline(t time.Time) error      { d.read, d.write = t, t; return nil }
func (d *deadlines) SetReadDeadline(t time.Time) error  { d.read = t; return nil }
func (d *deadlines) SetWriteDeadline(t time.Time) error { d.write = t; return nil }
func (d *deadlines) Read(b []byte) (int, error)         { return len(b), nil }
func (d *deadlines) Write(b []byte) (int, error)        { return len(b), nil }

// A message gets as much more time as its bytes need; the next one starts at zero.
func TestDeadlinesKnowTheSizeOfMessages(t *testing.T) {
	const need = 10 * time.Second
	message := make([]byte, slowest*int(need/time.Second))
	conn := &deadlines{}
	d := &dialled{Conn: outbound.Limit(conn, maxResponse)}
	for range 2 {
		at := time.Now().Add(ioTimeout)
		if err := d.SetDeadline(at); err != nil {
			t.Fatal(err)
		}
		if _, err := d.Write(message); err != nil {
			t.Fatal(err)
		}
		if conn.read != at.Add(need) || conn.write.Before(at.Add(need)) {
			t.Errorf("response due %s later, the message %s", conn.read.Sub(at), conn.write.Sub(at))
		}
	}
}

// A pipeline writes a message before it sets the deadline of the response, and it reads any number
// of responses on one connection.
func TestEachResponseInAPipelineHasItsOwnLimits(t *testing.T) {
	const need = 10 * time.Second
	message := make([]byte, slowest*int(need/time.Second))
	response := make([]byte, maxResponse)
	conn := &deadlines{}
	d := &dialled{Conn: outbound.Limit(conn, maxResponse)}
	for range 2 {
		_, err := d.Write(message)
		require.NoError(t, err)
		at := time.Now().Add(ioTimeout)
		require.NoError(t, d.SetReadDeadline(at))
		require.Equal(t, need, conn.read.Sub(at), "the message may still be on its way")

		n, err := d.Read(response)
		require.NoError(t, err)
		require.Equal(t, maxResponse, n)
		_, err = d.Read(response)
		require.Error(t, err, "a response has exceeded its bound")
	}
}
