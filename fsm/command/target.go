package command

import (
	"net/netip"
	"net/url"
	"strings"

	"github.com/neogan74/konsul/internal/persistence/record"
)

// maxHostLen is the length of the longest DNS name.
const maxHostLen = 253

// MayConnect reports whether a confined check may connect to an address of its target's host. It
// may not connect to a link-local address, where clouds serve credentials. It may connect to the
// loopback interface only if the target says so itself, because the owner of a name can change its
// addresses after the registration.
func MayConnect(host string, ip netip.Addr) bool {
	ip = ip.Unmap()
	return ip.IsGlobalUnicast() || (record.Loopback(host) && record.Loopback(ip.String()))
}

// hidden replaces text that may be a secret.
const hidden = "xxxxx"

// ShownTarget returns the target of a check for responses and outputs: a URL without its user
// information, the values of its query and its fragment, all of which may be secrets.
func ShownTarget(target string) string {
	if !strings.ContainsAny(target, "@?#") {
		return target
	}
	u, err := url.Parse(target)
	if err != nil {
		return "not shown: it is not a URL and may have secrets"
	}
	if u.User != nil {
		u.User = url.User(hidden)
	}
	u.RawQuery = hideValues(u.RawQuery)
	u.Fragment = ""
	return u.String()
}

// hideValues keeps the names of parameters. One without a value may be a secret itself.
func hideValues(query string) string {
	if query == "" {
		return ""
	}
	params := strings.Split(query, "&")
	for i, p := range params {
		name, _, named := strings.Cut(p, "=")
		params[i] = hidden
		if named {
			params[i] = name + "=" + hidden
		}
	}
	return strings.Join(params, "&")
}
