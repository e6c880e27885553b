package fsm_test

import (
	"crypto/sha256"
	"fmt"
	"math"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
	. "github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// costOfTokenChanges returns the fewest allocations of one batch with every kind of change, beside
// some other tokens. Their descriptions contain what the entries search for, so a scan of the
// records would have to decode each.
func costOfTokenChanges(t *testing.T, others int) (objects, bytes uint64) {
	t.Helper()
	objects, bytes = math.MaxUint64, math.MaxUint64
	bubble.Serial(t, func(t *testing.T) {
		m := New(t)
		m.Do(Raise())
		access(m, 1, LoginRule("ci", "a", acl.ReadOnly))
		applyAll(m, others, func(i int) *command.Acl {
			c := tokenOf(fmt.Sprint(i), time.Hour, acl.ReadOnly)
			c.Description = "own ci/pod"
			return c
		})
		for round := range 5 {
			given, rotated := tokenOf("own", time.Hour, "own"), sha256.Sum256([]byte("rotated"))
			given.GivenSecret = true
			steps := []*command.Acl{
				policyOf("own", `{}`), given, loginOf(m, "pod", "ci/pod"),
				{Step: command.Acl_ROTATE_TOKEN, Id: "own", Sha256: rotated[:]},
				{Step: command.Acl_DELETE_TOKEN, Id: "own"},
				{Step: command.Acl_DELETE_POLICY, Id: "own"},
				LoginRule("ci", fmt.Sprint(round), acl.ReadOnly),
			}
			var before, after runtime.MemStats
			synctest.Wait()
			runtime.ReadMemStats(&before)
			results := applyAll(m, len(steps), func(i int) *command.Acl { return steps[i] })
			runtime.ReadMemStats(&after)
			for _, res := range results {
				mustCode(t, res, command.Result_OK, "")
			}
			require.Equal(t, others, m.StaleACL().TokenCount())
			objects, bytes = min(objects, after.Mallocs-before.Mallocs), min(bytes, after.TotalAlloc-before.TotalAlloc)
		}
	})
	return objects, bytes
}

func TestAChangeOfTokensCostsTheSameAmongMany(t *testing.T) {
	testkit.Long(t)
	fewObjects, fewBytes := costOfTokenChanges(t, 500)
	objects, bytes := costOfTokenChanges(t, 5000)
	t.Logf("among 500 tokens %d objects with %d bytes, among 5,000 %d with %d", fewObjects, fewBytes, objects, bytes)
	require.Less(t, objects, fewObjects*3/2)
	require.Less(t, bytes, fewBytes*3/2)
}

// The leader asks for the limits in each second.
func TestTokenLimitsVisitAllTokensOnlyAfterAnOutage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := New(t)
		m.Do(Raise())
		create := func(id string, life, age time.Duration) {
			m.Do(Command{
				Type: command.Type_TYPE_ACL, Message: tokenOf(id, life),
				Stamp: m.ClusterTime(), Wall: time.Now().Add(-age).UnixMicro(),
			})
		}
		limited := func() (ids []string) {
			for _, l := range m.TokenLimits() {
				ids = append(ids, l.Id)
			}
			return ids
		}
		time.Sleep(time.Second)
		create("short", time.Minute, 0)
		create("marked", time.Hour, 0)
		require.Empty(t, limited())

		// Only a visit can find this change, because no entry has made it.
		marked := m.StaleACL().Token("marked")
		marked.WallDeadline = time.Time{}
		create("old", time.Hour, 2*time.Hour)
		require.Equal(t, []string{"old"}, limited())
		require.Equal(t, []string{"old"}, limited(), "until it is limited")

		stopped, _ := m.Clock()
		time.Sleep(2 * time.Minute)
		m.Tick(time.Duration(stopped))
		require.ElementsMatch(t, []string{"short", "marked", "old"}, limited())
	})
}
