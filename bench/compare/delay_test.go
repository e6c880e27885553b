package compare

import (
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// arrivals records when each write has arrived.
type arrivals map[string]time.Time

func (a arrivals) Write(b []byte) (int, error) {
	a[string(b)] = time.Now()
	return len(b), nil
}

func TestDelaysDoNotAddUp(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		src, sender := io.Pipe()
		go func() {
			io.WriteString(sender, "a")
			time.Sleep(time.Millisecond)
			io.WriteString(sender, "b")
			sender.Close()
		}()
		begin := time.Now()
		got := arrivals{}
		copyDelayed(got, src, 20*time.Millisecond, func(due time.Time) { time.Sleep(time.Until(due)) })
		require.Equal(t, 20*time.Millisecond, got["a"].Sub(begin))
		require.Equal(t, 21*time.Millisecond, got["b"].Sub(begin))
	})
}
