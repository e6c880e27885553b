package command_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
)

func TestDeletesPrefixFindsTheOperationAnywhere(t *testing.T) {
	one := []*command.Op{{Kind: command.Op_DELETE, Key: []byte("a")}}
	all := []*command.Op{one[0], {Kind: command.Op_DELETE_PREFIX, Key: []byte("a")}}
	for m, want := range map[proto.Message]bool{
		&command.Txn{Then: all}: true,
		&command.Txn{Else: all}: true,
		&command.Batch{Parts: []*command.Part{{Txn: &command.Txn{Then: all}}}}: true,
		&command.Txn{Then: one}: false,
		&command.Tick{}:         false,
	} {
		require.Equal(t, want, command.DeletesPrefix(command.MustEncode(command.TypeOf(m), m)), "%v", m)
	}
}
