package expiry

import (
	"crypto/x509"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
)

func TestTheLogWarnsDailyFromTwoWeeksBefore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const day = 24 * time.Hour
		sources := []Source{
			{Name: "unset"},
			{Name: "a.pem", First: &x509.Certificate{NotAfter: time.Now().Add(14*day + time.Hour)}},
		}
		m := Monitor(func() []Source { return sources })
		var out testkit.Log
		go m.Log(t.Context(), hclog.New(&hclog.LoggerOptions{Output: &out}))
		time.Sleep(59 * time.Minute)
		require.Empty(t, out.String())
		time.Sleep(time.Hour)
		require.Len(t, out.Lines("a.pem expires at 2000-01-15T01:00:00Z"), 1)
		time.Sleep(day)
		require.Len(t, out.Lines(), 2)
	})
}
