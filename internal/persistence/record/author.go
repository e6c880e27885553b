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

// ClusterName begins the authors of the changes that the cluster makes itself: "konsul/expiry".
const ClusterName = "konsul"

// IsClusterAuthor reports whether the cluster has made a change itself. A client that states such a
// name does not pass.
func IsClusterAuthor(author string) bool {
	return strings.HasPrefix(author, ClusterName+"/") && !strings.HasSuffix(author, UnverifiedSuffix)
}
