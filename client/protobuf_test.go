package client_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire/kvproto"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// sameBody compares a body with JSON, or with a transaction in protobuf's text format.
func sameBody(t *testing.T, header http.Header, body, want string) {
	t.Helper()
	if header.Get("Content-Type") == "application/json" {
		sameJSON(t, body, want)
		return
	}
	require.Equal(t, "application/protobuf", header.Get("Content-Type"))
	var got, wanted kvproto.Txn
	require.NoError(t, proto.Unmarshal([]byte(body), &got))
	require.NoError(t, prototext.Unmarshal([]byte(want), &wanted))
	require.Equal(t, wanted.String(), got.String())
}

// A proxy may end a response properly although the node has not.
func TestAListThatIsCutOffIsReadAgain(t *testing.T) {
	const laterFields = "\x60\x01" + "\x6a\x01x" + "\x71abcdefgh" + "\x85\x01abcd" // one of each wire type
	entry := &kvproto.Entry{
		Key: []byte("\xff"), Value: []byte("\x00"), CreateIndex: 1, ModifyIndex: 2, Flags: 3, LockIndex: 4,
		Session: "s", ExpiresInNanos: new(int64(5)), TimeMicros: 6, Author: "a",
	}
	entry.ProtoReflect().SetUnknown([]byte(laterFields))
	want := []client.Entry{{
		Key: "\xff", Value: []byte("\x00"), CreateIndex: 1, ModifyIndex: 2, Flags: 3, LockIndex: 4,
		Session: "s", ExpiresIn: 5, Time: time.UnixMicro(6).UTC(), Author: "a",
	}, {Key: "empty", Value: []byte{}}}
	page := &kvproto.Page{Entries: []*kvproto.Entry{entry, {Key: []byte("empty")}}, Next: "n", Complete: true}
	whole, err := proto.MarshalOptions{}.MarshalAppend([]byte(laterFields), page)
	require.NoError(t, err)

	damaged := [][]byte{[]byte("\x0a\xff\xff\xff\xff\xff\xff\x01"), []byte("\x78\x01more")}
	for n := range whole {
		damaged = append(damaged, whole[:n])
	}
	bubble.Test(t, func(t *testing.T) {
		d := newDouble(t, func(w http.ResponseWriter, r *http.Request, n int) {
			w.Header().Set("Content-Type", r.Header.Get("Accept"))
			w.Write([][]byte{damaged[n/2], whole}[n%2])
		})
		c := to(t, d)
		for range damaged {
			got, err := c.ListEntries(t.Context(), client.ListOptions{})
			require.NoError(t, err)
			require.Equal(t, client.Page{Entries: want, Next: "n", More: true}, got)
		}
		require.Len(t, d.requests(), 2*len(damaged))
	})
}
