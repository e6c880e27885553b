package badgerfiles

import (
	"testing"

	"github.com/dgraph-io/badger/v4/table"
	"github.com/stretchr/testify/require"
)

func TestAMissingFieldIsAnError(t *testing.T) {
	require.NoError(t, CheckFields())
	for _, path := range []string{"renamed", "err", "opt.inner", "opt.*"} {
		findField[table.Iterator, int](path)
		err := CheckFields()
		missingFields = nil
		require.ErrorContains(t, err, "table.Iterator."+path+" of type int")
	}
}
