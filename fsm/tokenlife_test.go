package fsm_test

import (
	"crypto/sha256"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
	. "github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

func TestACorrectedClockLimitsNoValidToken(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := New(t)
		create := func(id string, age time.Duration) {
			hash := sha256.Sum256([]byte(id))
			m.Do(Command{
				Type:    command.Type_TYPE_ACL,
				Message: &command.Acl{Step: command.Acl_CREATE_TOKEN, Id: id, Sha256: hash[:], Ttl: int64(time.Hour)},
				Stamp:   1, Wall: time.Now().Add(-age).UnixMicro(),
			})
		}
		create("format-6", 10*time.Minute)
		m.Do(Raise())
		create("valid", 10*time.Minute)
		create("expired", 2*time.Hour)
		// A test cannot set the wall clock. This is what a start with the clock a day ahead leaves.
		for token := range m.StaleACL().Tokens() {
			token.LocalDeadline.Limit(time.Now().Add(-23 * time.Hour))
		}

		limits := map[string]time.Duration{}
		for _, l := range m.TokenLimits() {
			limits[l.Id] = time.Duration(l.Ttl).Truncate(time.Minute)
		}
		require.Equal(t, map[string]time.Duration{"format-6": 50 * time.Minute, "expired": 0}, limits)
	})
}
