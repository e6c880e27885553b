//go:build failpoints

package store

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/snapshot"
)

// afterLoad is called when a step of a Draft has written its files.
type afterLoad func()

func (afterLoad) Applying(failpoint.Entry) {}

func (f afterLoad) Hit(name string) {
	if f != nil && name == "replace.after-load" {
		f()
	}
}

// The switch reads only the indexes of the files, so each step must verify what it has written.
func TestADamagedDraftIsRefused(t *testing.T) {
	state := draftState(t)
	for _, files := range []string{"*.sst", "*.blob"} {
		for step := range 2 {
			t.Run(fmt.Sprint(files, " of step ", step), func(t *testing.T) {
				s := openTest(t, Options{Dir: t.TempDir(), Badger: withBlobs})
				damageNewest := func() {
					paths, err := filepath.Glob(filepath.Join(s.Root(), "2", files))
					require.NoError(t, err)
					require.Len(t, paths, step+1)
					f, err := os.OpenFile(paths[step], os.O_WRONLY, 0) // no truncation: Badger has mapped it
					require.NoError(t, err)
					defer f.Close()
					_, err = f.WriteAt([]byte("damage"), 20)
					require.NoError(t, err)
				}
				defer failpoint.Intercept(afterLoad(nil))
				if step == 0 {
					failpoint.Intercept(afterLoad(damageNewest))
				}
				draft, err := s.NewDraft(t.Context(), half(t, state, 0))
				defer draft.Discard()
				if step == 1 {
					require.NoError(t, err)
					failpoint.Intercept(afterLoad(damageNewest))
					err = draft.Add(t.Context(), half(t, state, 1))
				}
				require.ErrorIs(t, err, ErrCorrupt, "a damaged draft was accepted")
				require.NotErrorIs(t, err, snapshot.ErrCorrupt, "only this replica would refuse a COMMIT")
				wantEngines(t, s, 1)
			})
		}
	}
}
