package testkit

import (
	"encoding/binary"
	"strings"
	"unicode/utf16"
)

// TextForms returns a text whose lines end in LF in each form that editors and shells give it, by
// the name of the form.
func TextForms(text string) map[string]string {
	windows := strings.ReplaceAll(text, "\n", "\r\n")
	wide := func(order binary.AppendByteOrder) string {
		var b []byte
		for _, unit := range utf16.Encode([]rune("\ufeff" + windows)) {
			b = order.AppendUint16(b, unit)
		}
		return string(b)
	}
	return map[string]string{
		"LF":                   text,
		"CRLF":                 windows,
		"byte order mark":      "\ufeff" + windows,
		"UTF-16LE":             wide(binary.LittleEndian),
		"UTF-16BE":             wide(binary.BigEndian),
		"trailing blank lines": text + "\n \r\n\n",
		"no final newline":     strings.TrimSuffix(text, "\n"),
	}
}
