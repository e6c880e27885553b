package raftstore_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/internal/status"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// A command that a member forwards may be of a later version, or invalid. Once in the log it
// would end every node, at every start.
func TestTheLeaderLogsNothingThatCannotBeApplied(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const apply = 1 // the method's number
		log := &testkit.Log{}
		c := raftstoretest.New(t, 2, func(_ int, cfg *raftstore.Config) {
			cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: log, Level: hclog.Debug})
		})
		leader, follower := c.Leader(), c.Followers()[0]
		encode := func(typ command.Type, m proto.Message) []byte {
			b, err := command.Encode(&command.Header{Operator: true}, typ, m)
			if err != nil {
				t.Fatal(err)
			}
			return b
		}
		put := encode(command.Type_TYPE_TXN, raftstoretest.Set("k", "v"))
		newerField := protowire.AppendVarint(protowire.AppendTag(nil, 99, protowire.VarintType), 1)
		refused := map[string][]byte{
			"a field of a later version": append(put[:len(put):len(put)], newerField...),
			"an operation that is not known": encode(command.Type_TYPE_TXN, &command.Txn{
				Then: []*command.Op{{Kind: 77, Key: []byte("k")}},
			}),
			"an entry that is not known": {command.FormatV1, 99, 0},
			"a key that is too long": encode(command.Type_TYPE_TXN,
				raftstoretest.Set(string(make([]byte, command.MaxKeyLen+1)), "")),
			"a format": encode(command.Type_TYPE_FORMAT_RAISE,
				&command.FormatRaise{Format: logformat.Newest}),
			"no identity": {command.FormatV1, byte(command.Type_TYPE_TXN), 0},
			"nothing":     {},
		}
		for name, body := range refused {
			before := leader.Store.CommitIndex()
			id := strings.ReplaceAll(name, " ", "-")
			_, err := follower.Store.PeerClient().Call(peer.WithOrigin(t.Context(), fair.System, id),
				leader.Store.NodeID(), leader.Store.Addr(), apply, body)
			var remote *peer.Error
			if !errors.As(err, &remote) || !errors.Is(status.Decode(remote), raftstore.ErrNotReady) {
				t.Errorf("%s: %v", name, err)
			}
			if after := leader.Store.CommitIndex(); after != before {
				t.Errorf("%s: the log grew from %d to %d", name, before, after)
			}
			if len(log.Lines("request_id="+id)) == 0 {
				t.Errorf("%s: the leader's log has no line with the id of the request", name)
			}
		}
		if _, err := follower.Store.PeerClient().Call(t.Context(), leader.Store.NodeID(), leader.Store.Addr(), apply, put); err != nil {
			t.Errorf("a put: %v", err)
		}
		c.CheckEqual()
	})
}
