package ui

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/neogan74/konsul/service/apierror"
)

// formatOf returns the format in which a value passes through a textarea unchanged. A textarea
// changes CR, NUL and invalid UTF-8.
func formatOf(value []byte) string {
	s := string(value)
	lf := strings.ReplaceAll(s, "\r\n", "\n")
	isControl := func(r rune) bool { return unicode.IsControl(r) && r != '\n' && r != '\t' }
	switch {
	case !utf8.Valid(value), strings.ContainsFunc(lf, isControl):
		return "hex"
	case lf != s && strings.ReplaceAll(lf, "\n", "\r\n") != s:
		return "hex"
	case lf != s:
		return "crlf"
	case json.Valid(value) && strings.ContainsAny(s, "{["):
		return "json"
	}
	return "text"
}

// hexWidth is the number of bytes in a line of hex.
const hexWidth = 16

func encode(value []byte, format string) string {
	if format != "hex" {
		return string(value)
	}
	var b []byte
	for line := range slices.Chunk(value, hexWidth) {
		b = fmt.Appendf(b, "% x\n", line)
	}
	return string(b)
}

func decode(text, format string) ([]byte, error) {
	text = strings.ReplaceAll(text, "\r\n", "\n")
	switch format {
	case "hex":
		b, err := hex.DecodeString(strings.NewReplacer(" ", "", "\n", "", "\t", "").Replace(text))
		if err != nil {
			return nil, apierror.BadRequest("the value is not hex: write each byte as two digits, such as 0a ff")
		}
		return b, nil
	case "crlf":
		text = strings.ReplaceAll(text, "\n", "\r\n")
	}
	return []byte(text), nil
}
