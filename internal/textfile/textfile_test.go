package textfile_test

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/textfile"
)

// The text is longer than the buffers of the library, so characters lie across their ends.
func TestEachEncodingGivesTheSameText(t *testing.T) {
	t.Parallel()
	text := strings.Repeat("aé€🙂\ufeff", 3000)
	forms := testkit.TextForms(text)
	for _, form := range []string{"LF", "byte order mark", "UTF-16LE", "UTF-16BE"} {
		got, err := textfile.Decode([]byte(forms[form]))
		require.NoError(t, err, form)
		require.Equal(t, text, string(got), form)
		got, err = io.ReadAll(textfile.NewReader(iotest.OneByteReader(strings.NewReader(forms[form]))))
		require.NoError(t, err, form)
		require.Equal(t, text, string(got), form)
	}
}

func TestInvalidBytesAreNeverReplaced(t *testing.T) {
	t.Parallel()
	for name, text := range map[string]string{
		"Latin-1":               "a\nZo\xeb\n",
		"Latin-1 after a mark":  "\ufeffa\nZo\xeb\n",
		"UTF-8 that is cut":     "a\n\xe2\x82",
		"UTF-16 that is cut":    "\xff\xfea\x00\n\x00b",
		"half a character":      "\xff\xfea\x00\n\x00\x3d\xd8b\x00",
		"the other half, first": "\xfe\xff\x00a\x00\n\xde\x42\x00b",
	} {
		got, err := textfile.Decode([]byte(text))
		require.ErrorIs(t, err, textfile.ErrInvalid, name)
		require.ErrorContains(t, err, "line 2: ", name)
		require.Nil(t, got, name)
	}
}

func FuzzDecode(f *testing.F) {
	for _, text := range testkit.TextForms("é🙂\ufffd\n") {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		text, err := textfile.Decode(b)
		switch {
		case utf8.Valid(b):
			require.NoError(t, err)
			require.Equal(t, string(bytes.TrimPrefix(b, []byte("\ufeff"))), string(text))
		case err != nil:
			require.ErrorIs(t, err, textfile.ErrInvalid)
		default:
			require.Contains(t, []string{"\xff\xfe", "\xfe\xff"}, string(b[:2]))
			require.NotContains(t, string(text), "\ufffd")
		}
	})
}
