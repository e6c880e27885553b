package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"syscall"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/clientenv"
	"github.com/neogan74/konsul/internal/repository"
)

// explain turns an error into one line: what failed, why, and what to do next.
func explain(what string, err error) error {
	if err == nil {
		return nil
	}
	if _, ok := errors.AsType[*ExitError](err); ok {
		return err
	}
	text := Reason(err)
	if apiErr, ok := errors.AsType[*client.Error](err); ok && apiErr.Op >= 0 {
		text = fmt.Sprintf("operation %d: %s", apiErr.Op, text)
	}
	if next := advice(err); next != "" {
		text += "; " + next
	}
	return explainAs(err, what+": "+text)
}

// explainAs returns an error with this text, and the exit status that err calls for.
func explainAs(err error, text string) error {
	code := exitFailed
	var apiErr *client.Error
	switch {
	case apicall.IsUnknownToNode(err): // no key is missing, and the usage is right
	case client.IsNotFound(err):
		code = exitNotFound
	case errors.As(err, &apiErr) && (apiErr.Code == "bad_request" || apiErr.Code == "too_large"):
		code = exitUsage // the same exit code as a usage error that the command detects
	case errors.As(err, new(invalidExportError)), isTooLarge(err):
		code = exitUsage // as for a document that the node refuses
	}
	return &ExitError{Code: code, Err: &explained{text: text, cause: err}}
}

// retryReporter prints once, on a terminal, why a command is still waiting.
func retryReporter(w io.Writer) func(error) {
	if !isTerminal(w) {
		return nil
	}
	var once sync.Once
	return func(err error) {
		once.Do(func() { fmt.Fprintf(w, "konsul: %s; trying again\n", Reason(err)) })
	}
}

// explained has its own text and wraps the error that it explains.
type explained struct {
	text  string
	cause error
}

func (e *explained) Error() string { return e.text }
func (e *explained) Unwrap() error { return e.cause }

// Reason returns why a call of the client failed, on one line.
func Reason(err error) string { return oneLine(reason(err)) }

// reason returns the server's text without its code, or the network error without its wrappers.
func reason(err error) string {
	var e *client.Error
	switch {
	case !errors.As(err, &e):
		return err.Error()
	case e.Proxy != "":
		return e.Error()
	case client.IsUnreachable(err) && errors.Is(err, syscall.ECONNREFUSED):
		return fmt.Sprintf("cannot connect to %s: connection refused", e.Address)
	case errors.Is(err, client.ErrNotKonsul) && client.IsUnknownOutcome(err):
		return e.Address + " does not respond like Konsul, and the write may or may not have been applied: " +
			"is it its API address?"
	case errors.Is(err, client.ErrNotKonsul):
		return e.Address + " does not respond like Konsul: is it its API address? Behind a proxy it may need a path"
	case e.Status != 0 && e.Message != "":
		return e.Message
	}
	return e.Error()
}

const unknownOutcomeAdvice = "check whether the change was applied before you try again"

// unknownOutcomeHint returns a suffix for the advice about an unknown outcome, if a proxy or a
// wrong port may have caused it; "" otherwise.
func unknownOutcomeHint(err error) string {
	e, _ := errors.AsType[*client.Error](err)
	switch {
	case proxyAdvice(e) != "":
		return "; " + proxyAdvice(e)
	case hungUp(err):
		return " (or is this the port of Raft, and not of the API?)"
	}
	return ""
}

// advice says what to do about an error; "" if there is nothing to say.
func advice(err error) string {
	var e *client.Error
	errors.As(err, &e)
	switch {
	case errors.Is(err, context.Canceled) && !client.IsUnknownOutcome(err):
		return ""
	case proxyAdvice(e) != "" && client.IsUnknownOutcome(err):
		return unknownOutcomeAdvice + unknownOutcomeHint(err)
	case proxyAdvice(e) != "":
		return proxyAdvice(e)
	case e != nil && clientenv.TLSAdvice(err, e.Address) != "":
		return clientenv.TLSAdvice(err, e.Address)
	case errors.Is(err, client.ErrNotKonsul):
		return ""
	case apicall.IsUnknownToNode(err):
		return "the node may be older than this command: upgrade it, or name an upgraded one with --http-addr"
	case hungUp(err) && client.IsUnknownOutcome(err):
		return unknownOutcomeAdvice + unknownOutcomeHint(err)
	case hungUp(err):
		return "is it the address of the API, and not of Raft?"
	case client.IsUnreachable(err) && e != nil && !hasPort(e.Address):
		return fmt.Sprintf("a URL without a port means port 80 or 443; a node is at %s, "+
			"unless it is configured otherwise", net.JoinHostPort(strings.Trim(e.Address, "[]"), client.DefaultPort))
	case client.IsUnreachable(err) && e != nil:
		return unreachableAdvice(e.Address)
	case client.IsUnknownOutcome(err):
		return unknownOutcomeAdvice
	case e != nil && e.Code == "exists" && e.ModifyIndex == 0: // a file; the server says what to do
		return ""
	case e != nil && e.Code == "permission":
		return "nothing was changed: give the user that runs the node access to the file and its directory"
	case client.IsCASConflict(err):
		return "read the key again and decide"
	case e != nil && registryAdvice[e.Code] != "":
		return registryAdvice[e.Code]
	case e != nil && !e.OldestTime.IsZero():
		return "another node may have older states"
	case client.IsCompacted(err):
		return fmt.Sprintf("use index %d, fewer keys or another node, or start again from the current state",
			e.OldestIndex)
	case client.IsReset(err):
		return "read everything again, then continue from there"
	case errors.Is(err, apicall.ErrRemoved):
		return "use another node; to let this one join again, stop it, rename its data directory and start it"
	case errors.Is(err, client.ErrNoLeader):
		return "are more than half of the nodes running? See `konsul cluster status`"
	case errors.Is(err, client.ErrNotReady):
		return "the node is starting or not in a cluster yet: see `konsul cluster status`"
	case errors.Is(err, client.ErrOverloaded), errors.Is(err, client.ErrShuttingDown):
		return "nothing was changed: try again"
	case errors.Is(err, client.ErrDiskFull):
		return "nothing was changed; `konsul cluster status` names the nodes"
	case errors.Is(err, client.ErrUnauthenticated) && errors.Is(err, apicall.ErrLogin):
		return "check the JWT file, and the rule; `konsul acl login-rule list` names the rules, and `get` prints one"
	case errors.Is(err, client.ErrUnauthenticated):
		return "name the file with the secret of a token with --token-file or in " + clientenv.TokenFileVar +
			"; `konsul acl token create` creates one, and `konsul acl bootstrap` the first"
	case errors.Is(err, client.ErrForbidden):
		return "`konsul acl self` shows what your token may do"
	case errors.Is(err, client.ErrBootstrapped):
		return "`konsul acl token create` creates more tokens"
	}
	return ""
}

// proxyAdvice says what to do if a proxy may have caused e; "" otherwise, or if e is nil.
func proxyAdvice(e *client.Error) string {
	const guide = "; see " + repository.URL + "docs/load-balancer.md"
	switch {
	case e == nil || e.Proxy == "":
		return ""
	case e.Proxy != e.Address:
		return "the proxy is set by HTTP_PROXY; to reach the node without it, add its host to NO_PROXY"
	case e.Status == http.StatusRequestEntityTooLarge:
		return "raise the proxy's limit for bodies, or use the address of a node" + guide
	case e.Status == http.StatusRequestURITooLong:
		return "raise the proxy's limit for URLs, or use the address of a node" + guide
	case e.Status == http.StatusGatewayTimeout:
		return "if the request takes long, raise the proxy's timeout, or use the address of a node" + guide
	}
	return "check that the nodes are running, and that the proxy has their addresses" + guide
}

// unreachableAdvice says what to do if no connection to address is possible. It suggests starting a
// node only for the default address, because `konsul` listens there. For any other address the user
// has a cluster, and one more node would not help.
func unreachableAdvice(address string) string {
	url := "http://" + strings.TrimPrefix(address, "http://")
	if url == client.DefaultAddress {
		return "is a node running? Start one with `konsul`, or name another with --http-addr"
	}
	return "check that the nodes are running, and that --http-addr or " + clientenv.AddrVar + " has their addresses"
}

// registryAdvice is advice by the API's code, for services, sessions, locks and tokens.
var registryAdvice = map[string]string{
	"service_not_found":    "see `konsul service list --detail`",
	"service_expired":      "its TTL has passed without a heartbeat: register it again",
	"check_not_found":      "see `konsul service get NAME --json` for its checks",
	"session_not_found":    "it was destroyed or has expired: create another with `konsul session create`",
	"lock_held":            "wait for it with `konsul lock`, or look up the holder with `konsul session get ID`",
	"lock_delay":           "try again after the lock delay, which an operator can end with `konsul session end-delay`",
	"not_holder":           "see `konsul kv get KEY --detail` for the holder",
	"limit_reached":        "release some keys, or use one more session",
	"policy_not_found":     "see `konsul acl policy list`; `konsul acl policy set` creates a policy",
	"login_rule_not_found": "see `konsul acl login-rule list`",
	"token_not_found":      "see `konsul acl token list`",
}

func hasPort(address string) bool {
	_, _, err := net.SplitHostPort(address)
	return err == nil
}

// hungUp reports whether the other side closed the connection without a response.
func hungUp(err error) bool {
	return errors.Is(err, syscall.ECONNRESET) || errors.Is(err, io.EOF)
}

func oneLine(text string) string {
	return strings.Join(strings.FieldsFunc(text, func(r rune) bool { return r == '\n' || r == '\r' }), ", ")
}
