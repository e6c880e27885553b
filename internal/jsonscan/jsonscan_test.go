package jsonscan

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
)

func skip(s *Scanner) { s.Skip() }

func FuzzScanAgreesWithEncodingJSON(f *testing.F) {
	for _, seed := range []string{
		`""`, `"a\\"`, `"\\\"\n\r\t"`, `"é\u00e9\/\ud83d\ude00"`, `null`, `18446744073709551615`, `"\`,
		` { "a" : [1, -2.5e3, true, null, {}, []], "}\"": "]" } `,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, document []byte) {
		var text, wantText string
		var number, wantNumber uint64
		skipErr := Scan(document, skip)
		textErr := Scan(document, func(s *Scanner) { text = string(s.Text()) })
		numberErr := Scan(document, func(s *Scanner) { number = s.Uint() })
		if json.Valid(document) && len(document) <= 2*maxDepth {
			require.NoError(t, skipErr)
		}
		if err := json.Unmarshal(document, &wantText); err == nil && utf8.Valid(document) {
			require.NoError(t, textErr)
			require.Equal(t, wantText, text)
		}
		if err := json.Unmarshal(document, &wantNumber); err == nil {
			require.NoError(t, numberErr)
			require.Equal(t, wantNumber, number)
		}
	})
}

func TestBrokenDocumentsAreRefused(t *testing.T) {
	const complete = `{"a":[1,{"b":"\""}],"c":null}`
	broken := []string{complete + "x", `{"a" 1}`, `[1,]`, `[1 2]`, `{1:2}`, strings.Repeat("[", 99) + strings.Repeat("]", 99)}
	for n := range len(complete) {
		broken = append(broken, complete[:n])
	}
	for _, document := range broken {
		require.Error(t, Scan([]byte(document), skip), document)
	}
}
