package jsonwire

import (
	"encoding/base64"
	"strconv"
	"time"
	"unicode/utf8"
)

const hexDigits = "0123456789abcdef"

// AppendString appends s as a JSON string, byte for byte what encoding/json writes with
// SetEscapeHTML(false). s must be valid UTF-8; AppendText checks that.
func AppendString[T ~string | ~[]byte](dst []byte, s T) []byte {
	dst = append(dst, '"')
	start := 0
	for i := plainPrefix(s); i < len(s); {
		c := s[i]
		if c >= utf8.RuneSelf {
			// Only U+2028 and U+2029 (e2 80 a8, e2 80 a9) are escaped: they end a line in
			// JavaScript.
			if c == 0xe2 && i+2 < len(s) && s[i+1] == 0x80 && s[i+2]&^1 == 0xa8 {
				dst = append(dst, s[start:i]...)
				dst = append(dst, `\u202`...)
				dst = append(dst, hexDigits[s[i+2]&0xf])
				i += 3
				start = i
				continue
			}
			i++
			continue
		}
		if c >= ' ' && c != '"' && c != '\\' {
			i++
			continue
		}
		dst = append(dst, s[start:i]...)
		dst = appendEscape(dst, c)
		i++
		start = i
	}
	dst = append(dst, s[start:]...)
	return append(dst, '"')
}

// plainPrefix returns the length of a prefix of s that is ASCII and needs no escapes. It examines
// eight bytes at a time.
func plainPrefix[T ~string | ~[]byte](s T) (n int) {
	const each = 0x0101010101010101
	for ; n+8 <= len(s); n += 8 {
		b := s[n : n+8]
		w := uint64(b[0]) | uint64(b[1])<<8 | uint64(b[2])<<16 | uint64(b[3])<<24 |
			uint64(b[4])<<32 | uint64(b[5])<<40 | uint64(b[6])<<48 | uint64(b[7])<<56
		// A subtraction sets the high bit of a byte that goes below zero.
		control := w - each*' '
		quote := (w ^ each*'"') - each
		backslash := (w ^ each*'\\') - each
		if (w|control|quote|backslash)&(each*0x80) != 0 {
			break
		}
	}
	return n
}

func appendEscape(dst []byte, c byte) []byte {
	switch c {
	case '"', '\\':
		return append(dst, '\\', c)
	case '\b':
		return append(dst, '\\', 'b')
	case '\f':
		return append(dst, '\\', 'f')
	case '\n':
		return append(dst, '\\', 'n')
	case '\r':
		return append(dst, '\\', 'r')
	case '\t':
		return append(dst, '\\', 't')
	}
	return append(dst, '\\', 'u', '0', '0', hexDigits[c>>4], hexDigits[c&0xf])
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

// AppendStringField appends before, for example `,"name":`, and s, which must be valid UTF-8.
func AppendStringField(dst []byte, before, s string) []byte {
	return AppendString(append(dst, before...), s)
}

// AppendUintField appends before and a number.
func AppendUintField(dst []byte, before string, n uint64) []byte {
	return strconv.AppendUint(append(dst, before...), n, 10)
}

// AppendBoolField appends before and true or false.
func AppendBoolField(dst []byte, before string, b bool) []byte {
	return strconv.AppendBool(append(dst, before...), b)
}

// AppendTimeField appends before and t as a string in the format of wire.FormatTime. The year must
// be from 0 to 9999. A list has a time for each key, and package time formats it more slowly.
func AppendTimeField(dst []byte, before string, t time.Time) []byte {
	t = t.UTC()
	year, month, day := t.Date()
	hour, minute, second := t.Clock()
	micros := t.Nanosecond() / 1e3
	dst = append(append(dst, before...), '"')
	dst = appendPair(dst, year/100)
	dst = append(appendPair(dst, year), '-')
	dst = append(appendPair(dst, int(month)), '-')
	dst = append(appendPair(dst, day), 'T')
	dst = append(appendPair(dst, hour), ':')
	dst = append(appendPair(dst, minute), ':')
	dst = append(appendPair(dst, second), '.')
	dst = appendPair(dst, micros/1e4)
	dst = appendPair(dst, micros/100)
	return append(appendPair(dst, micros), `Z"`...)
}

// appendPair appends the last two digits of n.
func appendPair(dst []byte, n int) []byte {
	pair := byte(uint(n) % 100)
	return append(dst, '0'+pair/10, '0'+pair%10)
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
