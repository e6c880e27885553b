package wire

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

const (
	// AuthorHeader is the header in which a client states its name, in UTF-8 or ISO 8859-1. A node
	// that requires tokens ignores it.
	AuthorHeader = "X-Konsul-Author"
	// MaxAuthorLen is the length of the longest stated name, in bytes.
	MaxAuthorLen = 128
	// UnverifiedSuffix follows a stated name in the author of a change. The name of a token may not
	// end with it, so neither can pass for the other.
	UnverifiedSuffix = " (unverified)"
)

// CheckAuthor returns an error if a client may not state a name. The empty name is valid, and
// states nothing. The text of the error lacks a subject, such as the name of the header.
func CheckAuthor(name string) error {
	switch {
	case len(name) > MaxAuthorLen:
		return fmt.Errorf("may have at most %d bytes", MaxAuthorLen)
	case !Printable(name), strings.ContainsRune(name, utf8.RuneError):
		return errors.New("may only contain printable characters in UTF-8")
	case name != strings.TrimSpace(name):
		return errors.New("may not begin or end with a space")
	}
	return nil
}
