// Package jsonscan reads the JSON of the most frequent responses: entries, and the results of
// a batch. encoding/json passes each byte of a value through its state machine several times. The
// client depends on no other module, so it cannot use a faster library.
//
// A scanner refuses a document that is cut off or has the wrong structure. It trusts the bytes
// inside a string. As in encoding/json, null reads as the zero value.
package jsonscan

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
)

// maxDepth bounds the nesting of a document, and so the stack that Skip needs.
const maxDepth = 64

// Scanner reads the values of one document in order. After an error all methods return zero
// values, so the caller checks only the result of Scan.
type Scanner struct {
	rest  []byte
	depth int
	err   error
}

// Scan calls read, which must read exactly one value, and returns the first error.
func Scan(document []byte, read func(*Scanner)) error {
	s := &Scanner{rest: document}
	read(s)
	s.peek()
	if len(s.rest) > 0 {
		s.expected("the end of the document")
	}
	return s.err
}

// Fail ends the scan with err, unless err is nil.
func (s *Scanner) Fail(err error) {
	if err != nil && s.err == nil {
		s.err = err
		s.rest = nil
	}
}

// Object reads an object. It calls field for each name, and field must read or skip the value.
func (s *Scanner) Object(field func(name []byte)) {
	s.sequence('{', '}', func() {
		name := s.text()
		s.consume(':')
		field(name)
	})
}

// Array reads an array. Each call of element must read or skip one value.
func (s *Scanner) Array(element func()) { s.sequence('[', ']', element) }

// Text reads a string. The result may point into the document.
func (s *Scanner) Text() []byte {
	if s.peek() == 'n' {
		s.null()
		return nil
	}
	return s.text()
}

// Uint reads a whole number from 0 on.
func (s *Scanner) Uint() uint64 {
	if s.peek() == 'n' {
		s.null()
		return 0
	}
	n, err := strconv.ParseUint(string(s.literal()), 10, 64)
	s.Fail(err)
	return n
}

// Skip reads any value, and returns its part of the document.
func (s *Scanner) Skip() []byte {
	first := s.peek()
	start := s.rest
	switch first {
	case '{':
		s.Object(func([]byte) { s.Skip() })
	case '[':
		s.Array(func() { s.Skip() })
	case '"':
		s.quoted()
	default:
		s.literal()
	}
	if s.err != nil {
		return nil
	}
	return start[:len(start)-len(s.rest)]
}

func (s *Scanner) sequence(open, end byte, element func()) {
	if s.peek() == 'n' {
		s.null()
		return
	}
	s.consume(open)
	s.depth++
	if s.depth > maxDepth {
		s.expected("fewer levels")
	}
	for n := 0; s.err == nil && s.peek() != end; n++ {
		if n > 0 {
			s.consume(',')
		}
		element()
	}
	s.depth--
	s.consume(end)
}

func (s *Scanner) text() []byte {
	quoted := s.quoted()
	if s.err != nil {
		return nil
	}
	text, err := unquote(quoted)
	s.Fail(err)
	return text
}

// quoted reads a string, and returns it with its quotes and escapes.
func (s *Scanner) quoted() []byte {
	s.peek()
	start := s.rest
	s.consume('"')
	for {
		end := bytes.IndexByte(s.rest, '"')
		if end < 0 {
			s.expected("the end of a string")
			return nil
		}
		backslashes := 0
		for backslashes < end && s.rest[end-backslashes-1] == '\\' {
			backslashes++
		}
		s.rest = s.rest[end+1:]
		if backslashes%2 == 0 { // otherwise the quote is escaped
			return start[:len(start)-len(s.rest)]
		}
	}
}

// unquote replaces the escapes that are usual in stored JSON and text. It leaves a string with any
// other escape to encoding/json.
func unquote(quoted []byte) ([]byte, error) {
	const escapes, meanings = `"\nrt`, "\"\\\n\r\t"
	rest := quoted[1 : len(quoted)-1]
	at := bytes.IndexByte(rest, '\\')
	if at < 0 {
		return rest, nil
	}
	text := make([]byte, 0, len(rest))
	for ; at >= 0; at = bytes.IndexByte(rest, '\\') {
		escape := strings.IndexByte(escapes, rest[at+1])
		if escape < 0 {
			var decoded string
			err := json.Unmarshal(quoted, &decoded)
			return []byte(decoded), err
		}
		text = append(text, rest[:at]...)
		text = append(text, meanings[escape])
		rest = rest[at+2:]
	}
	return append(text, rest...), nil
}

// literal reads a number, true, false or null. It does not check the spelling.
func (s *Scanner) literal() []byte {
	n := 0
	for n < len(s.rest) && !endsLiteral(s.rest[n]) {
		n++
	}
	if n == 0 {
		s.expected("a value")
		return nil
	}
	word := s.rest[:n]
	s.rest = s.rest[n:]
	return word
}

func endsLiteral(c byte) bool { return c <= ' ' || c == ',' || c == '}' || c == ']' }

func (s *Scanner) null() {
	word := s.literal()
	if string(word) != "null" {
		s.expected("null")
	}
}

// peek returns the next byte after any white space; 0 at the end.
func (s *Scanner) peek() byte {
	for ; len(s.rest) > 0; s.rest = s.rest[1:] {
		if c := s.rest[0]; c > ' ' {
			return c
		}
	}
	return 0
}

func (s *Scanner) consume(c byte) {
	if s.peek() != c {
		s.expected(strconv.QuoteRune(rune(c)))
		return
	}
	s.rest = s.rest[1:]
}

func (s *Scanner) expected(what string) {
	s.Fail(fmt.Errorf("malformed JSON: expected %s, %d bytes before the end", what, len(s.rest)))
}
