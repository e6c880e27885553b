package conffile

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestABadEscapeDoesNotQuoteTheValue(t *testing.T) {
	_, err := Parse("x.json", []byte(`{"token": "ab\uSECRET"}`))
	require.EqualError(t, err, "x.json:1: invalid JSON: invalid escape sequence")
}
