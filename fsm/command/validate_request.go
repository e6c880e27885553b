package command

import (
	"cmp"
	"net"
	"net/url"
	"strconv"
	"strings"
	"unicode"

	"github.com/neogan74/konsul/internal/persistence/record"
)

// A check can connect to a port with any protocol. Many protocols take each line for a command and
// skip the lines that they do not understand. So only the body, which needs checks: write, may have
// line breaks. The fields of a confined check cannot send spaces either, which separate arguments.

// validateRequest checks the fields that an active check sends to its target.
func validateRequest(c *record.Check) error {
	if err := cmp.Or(checkTarget(c), checkHost("tls_server_name", c.TlsServerName)); err != nil {
		return err
	}
	if err := optional(checkHTTPToken, "method", c.Method); err != nil {
		return err
	}
	for i, h := range c.Headers {
		if err := checkHTTPHeader(h); err != nil {
			return inList(err, "headers", i)
		}
	}
	return nil
}

func checkTarget(c *record.Check) error {
	field := c.Kind.Name() // in a request, the target's field is named after the check's kind
	if err := checkName(field, c.Target, MaxTargetLen); err != nil {
		return err
	}
	if c.Kind == record.Check_HTTP {
		return checkURL(c.Target)
	}
	addr, service := c.SplitTarget()
	host, port, err := net.SplitHostPort(addr)
	if err != nil || host == "" || !isPort(port) {
		return &InvalidError{Field: field, Problem: "must be host:port, the port from 1 to 65535"}
	}
	if !OneWord(service) {
		return &InvalidError{
			Field:   field,
			Problem: "may not have spaces or control characters in the name of the service",
		}
	}
	return checkHost(field, host)
}

// checkURL needs no rule for the path and the user information, because they are sent encoded.
func checkURL(target string) error {
	u, err := url.Parse(target)
	switch {
	case err != nil, u.Scheme != "http" && u.Scheme != "https", u.Hostname() == "":
		return &InvalidError{
			Field:   "http",
			Problem: "must be a URL that begins with http:// or https:// and has a host",
		}
	case strings.ContainsFunc(target, unicode.IsControl), !OneWord(u.RawQuery):
		return &InvalidError{
			Field:   "http",
			Problem: "has a control character, or a space in its query: encode it, for example as %20",
		}
	}
	return checkHost("http", u.Hostname())
}

// OneWord reports whether s has neither spaces nor control characters.
func OneWord(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) })
}

func isPort(s string) bool {
	n, err := strconv.ParseUint(s, 10, 16)
	return err == nil && n > 0
}

// checkHost checks the characters of a host name, which may be international or a wildcard, or of
// an IP address, which may have a zone.
func checkHost(field, host string) error {
	if len(host) > maxHostLen {
		return &LimitError{What: field, Limit: maxHostLen, Got: len(host)}
	}
	for _, r := range host {
		if !unicode.In(r, unicode.Letter, unicode.Mark, unicode.Digit) && !strings.ContainsRune(".-_*:%", r) {
			return &InvalidError{Field: field, Problem: "has the character " + strconv.QuoteRune(r) + " in a host name"}
		}
	}
	return nil
}

func checkHTTPHeader(h *record.Header) error {
	isControl := func(r rune) bool { return r != '\t' && unicode.IsControl(r) }
	for _, value := range h.GetValues() {
		if strings.ContainsFunc(value, isControl) {
			return &InvalidError{Field: "value", Problem: "may not have line breaks or other control characters"}
		}
	}
	return checkHTTPToken("name", h.GetName())
}

// checkHTTPToken checks a method or the name of a header (RFC 9110, section 5.6.2).
func checkHTTPToken(field, s string) error {
	const delimiters = `"(),/:;<=>?@[\]{}`
	invalid := func(r rune) bool { return r <= ' ' || r > '~' || strings.ContainsRune(delimiters, r) }
	if s == "" || strings.ContainsFunc(s, invalid) {
		return &InvalidError{Field: field, Problem: "must be one word of ASCII characters other than " + delimiters}
	}
	return nil
}
