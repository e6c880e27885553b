package jsonwire

import (
	"bytes"
	"encoding/base64"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"strconv"
	"unicode/utf8"
)

var options = json.JoinOptions(jsontext.AllowInvalidUTF8(true), jsontext.EscapeForJS(true))

// Append appends the JSON of v, and replaces bytes that are not UTF-8. It panics if the type of v
// has no JSON form.
func Append(dst []byte, v any) []byte {
	out := bytes.NewBuffer(dst)
	if err := json.MarshalWrite(out, v, options); err != nil {
		panic(err)
	}
	return out.Bytes()
}

// Open appends the struct v without its closing brace, so that more members can follow.
func Open(dst []byte, v any) []byte {
	dst = Append(dst, v)
	return dst[:len(dst)-len("}")]
}

// Close appends the fields of the struct v to an open object, and ends that object. The object must
// have a member already.
func Close(dst []byte, v any) []byte {
	start := len(dst)
	dst = Append(dst, v)
	if len(dst) == start+len("{}") { // all fields are omitted
		return append(dst[:start], '}')
	}
	dst[start] = ','
	return dst
}

// AppendString appends s as a JSON string. It replaces each byte that is not UTF-8 with U+FFFD.
//
// It also escapes the separators U+2028 and U+2029. Some readers of lines, such as Python's
// splitlines, would otherwise cut an event of a watch in two.
func AppendString[T ~string | ~[]byte](dst []byte, s T) []byte {
	if isPlain(s) {
		return append(append(append(dst, '"'), s...), '"')
	}
	const separatorStart = "\xe2\x80"         // the first two bytes of both
	quoted, _ := jsontext.AppendQuote(dst, s) // the error only reports a replacement
	if bytes.Contains(quoted[len(dst):], []byte(separatorStart)) {
		return Append(dst, string(s))
	}
	return quoted
}

// isPlain reports whether s is ASCII that needs no escape. It tests eight bytes at a time, because
// the library's loop over single bytes would be the largest part of a list.
func isPlain[T ~string | ~[]byte](s T) bool {
	const ones, highBits = 0x0101010101010101, 0x8080808080808080
	for ; len(s) >= 8; s = s[8:] {
		w := uint64(s[0]) | uint64(s[1])<<8 | uint64(s[2])<<16 | uint64(s[3])<<24 |
			uint64(s[4])<<32 | uint64(s[5])<<40 | uint64(s[6])<<48 | uint64(s[7])<<56
		// A subtraction sets the high bit of a byte that is too small. XOR makes an equal one 0.
		if (w|(w-ones*' ')|((w^ones*'"')-ones)|((w^ones*'\\')-ones))&highBits != 0 {
			return false
		}
	}
	for i := range len(s) {
		if c := s[i]; c < ' ' || c >= utf8.RuneSelf || c == '"' || c == '\\' {
			return false
		}
	}
	return true
}

// AppendBase64 appends b as a JSON string in standard base64.
func AppendBase64(dst, b []byte) []byte {
	dst = append(dst, '"')
	dst = base64.StdEncoding.AppendEncode(dst, b)
	return append(dst, '"')
}

// AppendText appends b as it is if it is valid UTF-8, in base64 otherwise, and
// reports which.
func AppendText(dst, b []byte) (out []byte, isBase64 bool) {
	if utf8.Valid(b) {
		return AppendString(dst, b), false
	}
	return AppendBase64(dst, b), true
}

// AppendStringField appends before, for example `,"name":`, and s.
func AppendStringField(dst []byte, before, s string) []byte {
	return AppendString(append(dst, before...), s)
}

// AppendUintField appends before and a number.
func AppendUintField(dst []byte, before string, n uint64) []byte {
	return strconv.AppendUint(append(dst, before...), n, 10)
}

// Comma returns the separator before element i of a list.
func Comma(i int) string {
	if i == 0 {
		return ""
	}
	return ","
}

// Base64Mark precedes a name in base64 where the name would otherwise be text.
const Base64Mark = "base64:"
