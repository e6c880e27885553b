package api

import (
	"net"
	"net/http"
	"strconv"
	"strings"
)

// FormHeader marks a form that the console's script sends. A page of another origin cannot send it
// without a CORS preflight, which the node never allows.
const FormHeader = "X-Konsul-Form"

// crossOrigin detects writes that a browser sends for a page of another origin.
var crossOrigin http.CrossOriginProtection

// checkOrigin keeps web pages from writing to a node on a developer's machine.
//
// Over plain HTTP, browsers send Sec-Fetch-Site only to loopback addresses. Without it the check
// compares Origin with Host, which a proxy may have replaced. The console's forms have FormHeader,
// so they do not need this comparison.
func checkOrigin(r *http.Request) error {
	isForm := strings.HasPrefix(r.URL.Path, "/ui/") && r.Header.Get(FormHeader) != ""
	if isForm && r.Header.Get("Sec-Fetch-Site") == "" {
		return nil
	}
	if crossOrigin.Check(r) != nil {
		return errCrossOrigin
	}
	return nil
}

// Direct reports whether the client seems to have connected to this node itself: the request has no
// sign of a proxy, and its Host names the node's port. Use it for links, not for permissions.
func (r *Request) Direct() bool {
	local, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if local == nil || r.s.cfg.LocalProxy || proxied(r.r) {
		return false
	}
	_, port, err := net.SplitHostPort(r.r.Host)
	if err != nil { // a client omits the default port
		return local.Port == 80 || local.Port == 443
	}
	return port == strconv.Itoa(local.Port)
}
