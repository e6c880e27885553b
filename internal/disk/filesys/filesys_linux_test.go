package filesys

import (
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestBlocksCountInTheFragmentSize(t *testing.T) {
	t.Parallel()
	total, free, _ := spaceOf(&unix.Statfs_t{Bsize: 1 << 20, Frsize: 4096, Blocks: 1000, Bavail: 10})
	require.Equal(t, []int64{1000 * 4096, 10 * 4096}, []int64{total, free})
}
