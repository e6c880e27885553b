package kv

import (
	"bytes"
	"unicode"
	"unicode/utf8"
)

// maxSearched bounds the work of one page of a search, in bytes of the keys and values that it
// examines. Each key counts entrySize more, so a page examines about 100,000 keys of 20 bytes.
const maxSearched = 8 << 20

// search finds keys by a part of their name. There is no index for that, so it examines each key.
type search struct {
	part     []byte // in lower case
	name     []byte // a buffer for a key in lower case
	examined int    // see maxSearched
}

// matches reports whether a key contains the part, and counts the key and its value as examined.
func (s *search) matches(key, value []byte) bool {
	if len(s.part) == 0 {
		return true
	}
	s.examined += entrySize + len(key) + len(value)
	s.name = appendLower(s.name[:0], key)
	return bytes.Contains(s.name, s.part)
}

// appendLower appends text in lower case. Unlike bytes.ToLower it keeps invalid UTF-8, so that
// different binary keys stay different.
func appendLower(dst, text []byte) []byte {
	for len(text) > 0 {
		r, size := utf8.DecodeRune(text)
		if r == utf8.RuneError {
			dst = append(dst, text[:size]...)
		} else {
			dst = utf8.AppendRune(dst, unicode.ToLower(r))
		}
		text = text[size:]
	}
	return dst
}
