//go:build e2e

package fault

import (
	"bufio"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/server/config"
	"github.com/neogan74/konsul/server/persistence"
	"github.com/neogan74/konsul/server/servertest"
	"github.com/neogan74/konsul/test/harness"
)

func openEngine(t *testing.T, d *disk, syncWrites bool) persistence.Engine {
	t.Helper()
	e, err := persistence.NewBadgerEngine(d.mount, syncWrites, nil)
	must(t, err)
	t.Cleanup(func() { _ = e.Close() })
	return e
}

// engineWriter, as the first argument, makes the test binary call writeUntilKilled.
const engineWriter = "engine-writer"

// writeUntilKilled writes numbered batches to an embedded store. It prints the number of each one
// that is acknowledged.
func writeUntilKilled(dir string, syncWrites bool) error {
	e, err := persistence.NewBadgerEngine(dir, syncWrites, nil)
	if err != nil {
		return err
	}
	keys, err := e.List("batch/")
	if err != nil {
		return err
	}
	for n := len(keys) + 1; ; n++ {
		number := strconv.Itoa(n)
		err := e.BatchSet(map[string][]byte{"batch/" + number: make([]byte, 20_000), "last": []byte(number)})
		if err != nil {
			return err
		}
		fmt.Println(number)
	}
}

// cutPowerWhileWriting returns the last batch that the engine has acknowledged.
func cutPowerWhileWriting(t *testing.T, d *disk, syncWrites bool, batches int) (acknowledged int) {
	t.Helper()
	writer := exec.CommandContext(testkit.Context(t), os.Args[0], engineWriter, d.mount, strconv.FormatBool(syncWrites))
	var stderr strings.Builder
	writer.Stderr = &stderr
	out, err := writer.StdoutPipe()
	must(t, err)
	must(t, writer.Start())
	for lines := bufio.NewScanner(out); lines.Scan(); {
		acknowledged, err = strconv.Atoi(lines.Text())
		must(t, err)
		batches--
		if batches == 0 {
			must(t, d.cutPower())
			must(t, writer.Process.Kill())
		}
	}
	_ = writer.Wait() // it was killed, or has failed on the disk
	require.LessOrEqual(t, batches, 0, "the writer has ended early: %s", &stderr)
	must(t, d.replug())
	return acknowledged
}

// With SyncWrites a power cut loses nothing. Without it the engine still opens, and has whole
// batches without a gap.
func TestPowerCutOnAnEmbeddedStore(t *testing.T) {
	harness.Parallel(t)
	for _, kind := range []string{"xfs", "ext4"} {
		for _, syncWrites := range []bool{true, false} {
			d := newDisk(t, kind, 2048)
			durable := 0
			// A segment of the log holds about 1,700 batches.
			for _, batches := range testkit.Size([]int{1, 1800}, []int{1, 300, 1800, 50, 5000}) {
				acknowledged := cutPowerWhileWriting(t, d, syncWrites, batches)
				e := openEngine(t, d, syncWrites)
				keys, err := e.List("batch/")
				must(t, err)
				t.Logf("%s, SyncWrites %t: %d batches of %d", kind, syncWrites, len(keys), acknowledged)
				if syncWrites {
					durable = acknowledged
				}
				require.GreaterOrEqual(t, len(keys), durable, "durable batches are lost")
				durable = len(keys) // by the following Close
				if len(keys) > 0 {
					last, err := e.Get("last")
					must(t, err)
					require.Equal(t, strconv.Itoa(len(keys)), string(last))
				}
				must(t, e.Close())
			}
		}
	}
}

func TestCloseMakesTheWritesOfAnEngineDurable(t *testing.T) {
	harness.Parallel(t)
	d := newDisk(t, "xfs", 1024)
	e := openEngine(t, d, false)
	must(t, e.Set("a", nil))
	must(t, e.Close())
	must(t, d.cutPower())
	must(t, d.replug())
	_, err := openEngine(t, d, false).Get("a")
	must(t, err)
}

func randomValue() []byte {
	value := make([]byte, 256<<10)
	_, _ = rand.Read(value) // never fails
	return value
}

// smallValues splits a randomValue into values below a key, which the engine stores in its tables.
func smallValues(key string) map[string][]byte {
	items := map[string][]byte{}
	for value := range slices.Chunk(randomValue(), 4000) {
		items[fmt.Sprint(key, "/", len(items))] = value
	}
	return items
}

func TestAnEmbeddedStoreFillsItsDisk(t *testing.T) {
	harness.Parallel(t)
	d := newDisk(t, "ext4", 400)
	e := openEngine(t, d, false)
	var err error
	for n := 0; err == nil && n < 3000; n++ {
		err = e.Set(strconv.Itoa(n), randomValue())
	}
	require.ErrorIs(t, err, persistence.ErrDiskFull)
	must(t, e.Backup(t.TempDir()+"/on-another-disk.snap"))
	keys, err := e.List("")
	must(t, err)
	require.NotEmpty(t, keys)
	must(t, e.BatchDelete(keys))
	testkit.Eventually(t, "the space of the deleted keys", func() error { return e.Set("a", randomValue()) })
}

func TestAnotherProgramFillsTheDiskOfAnEmbeddedStore(t *testing.T) {
	harness.Parallel(t)
	for _, kind := range []string{"xfs", "ext4"} {
		d := newDisk(t, kind, 500)
		e := openEngine(t, d, true)
		const values = 28 // almost a memtable, which Close writes to a table
		for n := range values {
			must(t, e.BatchSet(smallValues(strconv.Itoa(n))))
			must(t, e.Set(strconv.Itoa(n), randomValue()))
		}
		ballast, err := d.fill()
		must(t, err)
		testkit.Until(t, "a refusal", func() bool { return errors.Is(e.Delete("a"), persistence.ErrDiskFull) })
		require.ErrorIs(t, e.Set("a", nil), persistence.ErrDiskFull)
		_, err = e.Get("0")
		must(t, err)
		must(t, e.Close())

		must(t, os.Remove(ballast))
		must(t, d.replug())
		keys, err := openEngine(t, d, true).List("")
		must(t, err)
		require.Len(t, keys, values*(1+len(smallValues(""))))
	}
}

// Raft does not stop before the entry is applied, and a failed entry usually ends the process.
func TestANodeStopsWhileAnEntryWaitsForDiskSpace(t *testing.T) {
	harness.Parallel(t)
	d := newDisk(t, "xfs", 600)
	node := servertest.New(t, servertest.WithConfig(func(c *config.Config) {
		c.Persistence.DataDir = d.mount
		c.Persistence.MinFreeSpace = 0 // so that it accepts the entry
	}))
	ballast, err := d.leave(20 << 20)
	must(t, err)
	var key string
	for n := 0; err == nil && n < 3000; n++ {
		key = strconv.Itoa(n)
		err = node.Engine().Set(key, randomValue())
	}
	require.ErrorIs(t, err, persistence.ErrOutcomeUnknown)
	node.Stop()

	must(t, os.Remove(ballast))
	node.Start()
	_, err = node.Engine().Get(key)
	must(t, err)
}
