package jsonwire

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAppendStringEqualsTheLibraryForEachByteAtEachPosition(t *testing.T) {
	t.Parallel()
	for c := range 256 {
		for at := range 19 {
			s := bytes.Repeat([]byte("a"), 19)
			s[at] = byte(c)
			want := Append(nil, string(s))
			require.Equal(t, want, AppendString(nil, s))
			require.Equal(t, want, AppendString(nil, string(s)))
			require.Equal(t, c < 128 && len(want) == len(s)+2, isPlain(s))
		}
	}
}

func TestAStringStaysOnOneLine(t *testing.T) {
	got := string(AppendString([]byte("data: "), "a\n\u2028\u2029…"))
	want := `data: "a\n\u2028\u2029…"`
	if got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
