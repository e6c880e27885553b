package admission

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit/bubble"
)

type usedBytes struct{ buffers, decoded, retained int64 }

func usedOf(p *Pools) usedBytes {
	return usedBytes{p.buffers.used(), p.decoded.used(), p.retained.used()}
}

func TestWhatEachUseTakes(t *testing.T) {
	const n = 20_000
	for name, tt := range map[string]struct {
		uses []Use // each takes n bytes
		want usedBytes
	}{
		"parts of a body add up":        {[]Use{Body, Body}, usedBytes{buffers: 2 * n}},
		"decoding has its own budget":   {[]Use{Body, Decoded}, usedBytes{buffers: n, decoded: n}},
		"a filter adds to the header":   {[]Use{Header, Retained}, usedBytes{retained: 2 * n}},
		"a response counts once":        {[]Use{Planned, Planned, Repeatable, Response}, usedBytes{buffers: n}},
		"a response adds to the body":   {[]Use{Body, Response}, usedBytes{buffers: 2 * n}},
		"a source alone takes nothing":  {[]Use{Source}, usedBytes{}},
		"a source adds to the response": {[]Use{Source, Source, Repeatable}, usedBytes{buffers: 2 * n}},
		"an error has no source":        {[]Use{Source, ErrorText}, usedBytes{buffers: n}},
	} {
		t.Run(name, func(t *testing.T) {
			p := smallPools()
			ticket := open(t.Context(), p, "1")
			for _, use := range tt.uses {
				require.NoError(t, ticket.Take(use, n))
			}
			require.Equal(t, tt.want, usedOf(p))
			ticket.Close()
			require.Zero(t, usedOf(p))
		})
	}
}

// exhaust returns a ticket of host 1 that has all memory of p.
func exhaust(t *testing.T, p *Pools) *Ticket {
	t.Helper()
	ticket := open(t.Context(), p, "1")
	for _, use := range []Use{Body, Decoded, Retained} {
		require.NoError(t, ticket.Take(use, maxMemory))
	}
	return ticket
}

func TestTakeWithoutFreeMemory(t *testing.T) {
	for name, tt := range map[string]struct {
		use            Use
		n              int
		overdrawn, job bool
		want           error
		waits          time.Duration
	}{
		"small header":        {use: Header, n: smallRetained},
		"large header":        {use: Header, n: smallRetained + 1, want: errNoMemory},
		"large filter":        {use: Retained, n: smallRetained + 1, want: errNoMemory},
		"body":                {use: Body, n: 1, want: errNoMemory, waits: memoryTimeout},
		"small document":      {use: Decoded, n: SmallSize},
		"large document":      {use: Decoded, n: SmallSize + 1, want: errNoMemory, waits: memoryTimeout},
		"planned":             {use: Planned, n: 1, want: errNoMemory, waits: memoryTimeout},
		"small repeatable":    {use: Repeatable, n: smallResponse},
		"large repeatable":    {use: Repeatable, n: smallResponse + 1, want: errNoMemory},
		"response":            {use: Response, n: maxMemory},
		"error":               {use: ErrorText, n: maxMemory},
		"response, overdrawn": {use: Response, n: smallResponse + 1, overdrawn: true, want: errNoMemory},
		"error, overdrawn":    {use: ErrorText, n: smallResponse + 1, overdrawn: true, want: errNoMemory},
		"job, overdrawn":      {use: Repeatable, n: maxMemory, overdrawn: true, job: true},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			p := smallPools()
			other := exhaust(t, p)
			if tt.overdrawn {
				require.NoError(t, other.Take(Response, maxMemory))
			}
			ticket := open(t.Context(), p, "1")
			if tt.job {
				_, err := ticket.BeginJob(BackupJob)
				require.NoError(t, err)
			}
			begin := time.Now()
			require.ErrorIs(t, ticket.Take(tt.use, tt.n), tt.want)
			require.Equal(t, tt.waits, time.Since(begin))
		})
	}
}

func TestALargeResponseWaitsBehindOtherRequests(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := smallPools()
		other := exhaust(t, p)
		read, write := open(t.Context(), p, "1"), open(t.Context(), p, "2")
		require.NoError(t, read.Take(Retained, smallRetained))
		require.Error(t, read.Take(Repeatable, maxMemory))
		require.True(t, read.RepeatableRefused())

		readDone, writeDone := make(chan error), make(chan error)
		go func() { readDone <- read.AwaitRepeatable() }()
		synctest.Wait()
		go func() { writeDone <- write.Take(Body, 1) }()
		synctest.Wait()
		other.Close()
		require.NoError(t, <-writeDone)
		write.Close()
		require.NoError(t, <-readDone)

		// The second run of the handler states the same amounts, which must not count twice.
		require.NoError(t, read.Take(Retained, smallRetained))
		require.NoError(t, read.Take(Response, maxMemory))
		require.Equal(t, usedBytes{buffers: maxMemory}, usedOf(p))
	})
}
