package registry

import (
	"net/netip"
	"regexp"
	"strings"
)

// maxHostName is the length of the longest name in DNS. Clients reject a whole response that has a
// longer one, with the records of all other instances.
const maxHostName = 253

const labelPattern = `[A-Za-z0-9_]([A-Za-z0-9_-]*[A-Za-z0-9_])?`

var hostPattern = regexp.MustCompile(`^` + labelPattern + `(\.` + labelPattern + `)*\.?$`)

// IsHostName reports whether a DNS response can have a name.
func IsHostName(name string) bool {
	for label := range strings.SplitSeq(name, ".") {
		if len(label) > 63 {
			return false
		}
	}
	return len(strings.TrimSuffix(name, ".")) <= maxHostName && hostPattern.MatchString(name)
}

// IsAddress reports whether text is an IP address or a host name. Stored records may have any other
// text, so the rule is for new registrations, and not for log entries.
func IsAddress(text string) bool {
	if _, err := netip.ParseAddr(text); err == nil {
		return true
	}
	mistypedIP := strings.Contains(text, ".") && strings.Trim(text, "0123456789.") == ""
	return !mistypedIP && IsHostName(text)
}
