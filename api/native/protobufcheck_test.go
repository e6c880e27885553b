package native

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/client/wire/kvproto"
)

// A body that passes the check has no element that was not counted, and means the same to the node
// as to package proto.
func FuzzBulkInProtobuf(f *testing.F) {
	var seed kvproto.Bulk
	require.NoError(f, prototext.Unmarshal([]byte(`
		ops {op:"set" key:"a" value:"" cas:0 delta:-1}
		ops {txn {compare {index:1} then {} else {key:"b"}}}`), &seed))
	encoded, err := proto.Marshal(&seed)
	require.NoError(f, err)
	f.Add(encoded)
	f.Fuzz(func(t *testing.T, body []byte) {
		var got, want kvproto.Bulk
		fields, err := checkProtobuf(body, got.ProtoReflect().Descriptor(), false)
		if err != nil || fields > api.MaxProtobufFields {
			return
		}
		require.NoError(t, got.UnmarshalVT(body))
		require.NoError(t, proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(body, &want))
		require.True(t, proto.Equal(&want, &got), "got %v, want %v", &got, &want)
		elements := len(got.Ops)
		for _, op := range got.Ops {
			elements += len(op.Txn.GetCompare()) + len(op.Txn.GetThen()) + len(op.Txn.GetElse())
		}
		require.LessOrEqual(t, elements, fields)
	})
}
