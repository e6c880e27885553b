package kv

import (
	"bytes"
	"unicode"
	"unicode/utf8"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// maxSearched bounds the work of one page of a search, in bytes of the keys and values that it
// examines. Each key counts entrySize more, so a page examines about 100,000 keys of 20 bytes.
const maxSearched = 8 << 20

// search finds keys by a part of their name or value. There is no index for that, so it examines
// each key.
type search struct {
	part     []byte // in lower case
	inValues bool
	lower    []byte    // a buffer for a key or a value in lower case
	decoded  record.KV // a buffer for a record
	examined int       // see maxSearched
}

// matches reports whether a key contains the part, and counts the key and its stored record as
// examined. A damaged record matches, so that the list reports it.
func (s *search) matches(key, stored []byte) bool {
	if len(s.part) == 0 {
		return true
	}
	s.examined += entrySize + len(key) + len(stored)
	if s.isIn(key) {
		return true
	}
	return s.inValues && (keys.DecodeKVInto(stored, &s.decoded) != nil || s.isIn(s.decoded.Value))
}

func (s *search) isIn(text []byte) bool {
	s.lower = appendLower(s.lower[:0], text)
	return bytes.Contains(s.lower, s.part)
}

// Find returns the byte offsets of the first place where a search finds part in text; 0, 0 if there
// is none. The place consists of whole characters.
func Find(text, part []byte) (start, end int) {
	if len(part) == 0 {
		return 0, 0
	}
	part = appendLower(nil, part)
	i := bytes.Index(appendLower(nil, text), part)
	if i < 0 {
		return 0, 0
	}
	// A character can have another length in lower case.
	var char []byte
	for lower := 0; lower < i+len(part); lower += len(char) {
		if lower <= i {
			start = end
		}
		_, size := utf8.DecodeRune(text[end:])
		char = appendLower(char[:0], text[end:end+size])
		end += size
	}
	return start, end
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
