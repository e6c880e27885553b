package cli

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOneLongCellDoesNotWidenEveryRow(t *testing.T) {
	long := strings.Repeat("tag,", 100)
	var out strings.Builder
	require.NoError(t, table(&out, [][]string{{"ID", "TAGS", "NODE"}, {"a", long, "n"}, {"bé", "x\ty", "n"}}))
	require.Equal(t, "ID  TAGS    NODE\na   "+long+"  n\nbé  \"x\\ty\"  n\n", out.String())
}
