package record

import "strings"

// UnverifiedSuffix follows the name that a client has stated, in the author of a KV or an
// Annotation. It equals wire.UnverifiedSuffix.
const UnverifiedSuffix = " (unverified)"

// StatedAuthor returns the author for a name that a client has stated; "" for the empty name.
func StatedAuthor(name string) string {
	if name == "" {
		return ""
	}
	return name + UnverifiedSuffix
}

// VerifiedAuthor returns author, or "" if a client has only stated it. A client can state any
// number of names, so every share must depend on this result instead of the author.
func VerifiedAuthor(author string) string {
	if strings.HasSuffix(author, UnverifiedSuffix) {
		return ""
	}
	return author
}
