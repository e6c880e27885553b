package keys

import (
	"bytes"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/internal/persistence/record"
)

// Every constant of this package that is a prefix of stored keys belongs to a Kind: a
// backup with a record of no kind is refused.
func TestEveryStoredKeyHasAKind(t *testing.T) {
	known := map[string]bool{SysPrefix: true} // the common prefix of the system's keys
	for k := KindKV; k < KindEnd; k++ {
		if known[kinds[k].prefix] || kinds[k].prefix == "" {
			t.Errorf("kind %d has the prefix %q, which is missing or another's", k, kinds[k].prefix)
		}
		known[kinds[k].prefix] = true
	}
	found := 0
	for name, value := range keyConstants(t) {
		found++
		if !known[value] {
			t.Errorf("%s = %q begins stored keys and has no Kind", name, value)
		}
	}
	if found < len(known) {
		t.Errorf("%d constants, and %d kinds of keys", found, len(known))
	}
}

// keyConstants returns the constants that are SysPrefix + "...", or a text that ends in a colon.
func keyConstants(t *testing.T) map[string]string {
	t.Helper()
	entries, err := os.ReadDir(".")
	if err != nil {
		t.Fatal(err)
	}
	out := map[string]string{}
	for _, e := range entries {
		if !strings.HasSuffix(e.Name(), ".go") || strings.HasSuffix(e.Name(), "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), e.Name(), nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			spec, ok := n.(*ast.ValueSpec)
			if !ok {
				return true
			}
			for i, value := range spec.Values {
				if text, ok := keyText(value); ok {
					out[spec.Names[i].Name] = text
				}
			}
			return true
		})
	}
	return out
}

func keyText(e ast.Expr) (string, bool) {
	system := ""
	if sum, ok := e.(*ast.BinaryExpr); ok {
		if id, ok := sum.X.(*ast.Ident); !ok || id.Name != "SysPrefix" {
			return "", false
		}
		system, e = SysPrefix, sum.Y
	}
	lit, ok := e.(*ast.BasicLit)
	if !ok || lit.Kind != token.STRING {
		return "", false
	}
	text, err := strconv.Unquote(lit.Value)
	return system + text, err == nil && (system != "" || strings.HasSuffix(text, ":"))
}

func TestKindOf(t *testing.T) {
	for key, want := range map[string]Kind{
		"kv:": KindKV, "kv:a:b": KindKV, "sys:idem:k": KindIdempotency, "sys:idem-queue:1": KindIdempotencyQueue,
		"sys:idem-window": KindIdempotencyWindow, "sys:idem-window2": KindNone, "sys:restore": KindRestore,
		"sys:restore-chunk:1": KindRestoreChunk, "sys:restored": KindNone, "sys:time": KindTime, "sys:times": KindNone,
		"sys:acl": KindACL, "sys:acl-login:ci": KindACLLoginRule, "sys:revoked:ci/": KindRevoked,
		"": KindNone, "other:a": KindNone, "sys:": KindNone, "!badger!x": KindNone,
	} {
		if got, _ := KindOf([]byte(key)); got != want {
			t.Errorf("%q is of kind %d, want %d", key, got, want)
		}
	}
}

func TestDecodeKVIntoEqualsTheLibraryAndOverwritesAllFields(t *testing.T) {
	t.Parallel()
	usual := &record.KV{
		Value: []byte("v"), Flags: 1, CreateIndex: 2, ModifyIndex: 300, Deadline: -4, Time: 5, Author: "é",
	}
	var got record.KV
	for _, kv := range []*record.KV{usual, {Session: "s", LockIndex: 6, Author: "b"}, {Author: "c"}, usual, {}} {
		b, err := EncodeRecord(kv)
		require.NoError(t, err)
		for _, input := range [][]byte{b, b[:len(b)-1], append(b[:len(b)-1:len(b)-1], 0xff), b} {
			var want record.KV
			invalid := DecodeRecord(input, &want) != nil
			require.Equal(t, invalid, DecodeKVInto(input, &got) != nil, "%x", input)
			require.True(t, invalid || proto.Equal(&want, &got), "%x", input)
		}
	}
}

// All ways to read a canonical record agree.
func FuzzDecodeKV(f *testing.F) {
	for _, m := range []proto.Message{
		&record.KV{},
		&record.KV{
			Value:       []byte("v"),
			Flags:       1,
			CreateIndex: 2,
			ModifyIndex: 3,
			LockIndex:   4,
			Session:     "s",
			Deadline:    5,
		},
		&record.KV{LockCount: 6, Time: 7, Author: "a"},
	} {
		b, err := EncodeRecord(m)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Add([]byte("\x01\x32\x01\xff"))
	f.Add([]byte("\x01\x32\x01\xff\x32\x010")) // a later session replaces the invalid one
	f.Add([]byte("\x01\x78\x01"))              // unknown fields
	f.Add([]byte("\x01\x7a\x01a"))
	f.Add([]byte("\x01\x0b\x0c"))
	f.Add([]byte("\x01\x0a\x01v\x0a\x00"))        // a second value
	f.Add([]byte("\x01\x0a\x81\x00v"))            // a padded length
	f.Add([]byte("\x01\x8a\x8a\x8a\x8a\x30\x00")) // a field's number that is too large
	f.Fuzz(func(t *testing.T, b []byte) {
		kv, err := DecodeKV(b)
		if err != nil || !IsCanonical(b, kv) {
			return
		}
		var want record.KV
		if err := DecodeRecord(b, &want); err != nil || !proto.Equal(kv, &want) {
			t.Fatalf("%x: DecodeKV returns %v, want %v, %v", b, kv, &want, err)
		}
		// The state machine can read it without its value.
		head, field := CutValue(b)
		if (len(field) > 0 && valueLen(len(field)) != len(kv.Value)) || bytes.HasPrefix(head[1:], []byte{kvValueTag}) {
			t.Fatalf("%x: %x without its value", b, head)
		}
	})
}
