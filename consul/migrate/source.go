package migrate

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/neogan74/konsul/internal/bounded"
	"github.com/neogan74/konsul/internal/clock/sleep"
)

const (
	// DefaultRetryTimeout is how long a failing request is retried. It covers a restart and an
	// election.
	DefaultRetryTimeout = time.Minute
	// idleTimeout ends a request that receives no data for this long.
	idleTimeout = 30 * time.Second
	pause       = 500 * time.Millisecond
	// maxJSON bounds the JSON that is decoded at once, in bytes: a key with its value, all
	// instances of a service, all tokens, or a line of the state file.
	maxJSON = 64 << 20
)

// Source is a running Consul. Konsul is one, too, because it has the same API.
type Source struct {
	// Address is its API address: scheme, host and port, and the path before /v1 if there is one.
	Address *url.URL
	// Token is the secret that requests have; "" = none.
	Token string
	// HTTP sends the requests. It must not follow redirects: they lead to another key.
	HTTP *http.Client
	// Name is the server's name, and Advice is the hint for a refused token. Both appear in errors.
	Name, Advice string
	// RetryTimeout bounds the time from the first failure of a request to its last retry. 0 =
	// DefaultRetryTimeout.
	RetryTimeout time.Duration
	// OnRetry, if not nil, is called with the error of a request that is sent again.
	OnRetry func(error)

	// filtered means that the token may not read everything, and Consul has left out the rest.
	filtered bool
	// status and header are those of the last response.
	status int
	header http.Header
	// listIndex is the index of the list of keys.
	listIndex uint64
	// isProbe accepts JSON without an index.
	isProbe bool
}

// probe returns a source for requests about data that is not copied. Its filtered responses do not
// count for s.
func (s *Source) probe() *Source {
	p := *s
	p.filtered = false
	p.status = 0
	p.isProbe = true
	return &p
}

// ParseAddress reads the address of Consul's API. One without a scheme means http, or https with
// secure.
func ParseAddress(text string, secure bool) (*url.URL, error) {
	full := strings.TrimSpace(text)
	if !strings.Contains(full, "://") {
		scheme := "http://"
		if secure {
			scheme = "https://"
		}
		full = scheme + full
	}
	u, err := url.Parse(full)
	isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https")
	if !isHTTP || u.Hostname() == "" || u.User != nil || u.RawQuery != "" {
		return nil, fmt.Errorf("%q must be the address of Consul's API, such as http://consul:8500", text)
	}
	return &url.URL{Scheme: u.Scheme, Host: u.Host, Path: strings.TrimSuffix(u.Path, "/")}, nil
}

var (
	errNotFound   = errors.New("not found")
	errNotConsul  = errors.New("does not respond like Consul: is it the address of its API?")
	errRedirected = errors.New("the response is a redirect")
	errNotUTF8    = errors.New("its name has U+FFFD, which Consul's API shows for bytes that are not UTF-8")
)

// finalError is an error that is not retried.
type finalError struct{ error }

func (e finalError) Unwrap() error { return e.error }

// get retries a request until read has consumed a response. An error from read counts as a
// connection error unless it is a finalError.
func (s *Source) get(ctx context.Context, path, query string, read func(io.Reader) error) error {
	return s.do(ctx, http.MethodGet, path, query, nil, read)
}

// getJSON decodes a response into v. The read is consistent, because an agent can be configured to
// ask a server that is far behind.
func (s *Source) getJSON(ctx context.Context, path string, v any) error {
	return s.get(ctx, path, "consistent=", func(in io.Reader) error { return newDecoder(in).Decode(v) })
}

// put sends a document. It may arrive more than once.
func (s *Source) put(ctx context.Context, path string, doc any) error {
	text, err := json.Marshal(doc)
	if err != nil {
		return err
	}
	return s.do(ctx, http.MethodPut, path, "", text, func(io.Reader) error { return nil })
}

func (s *Source) do(ctx context.Context, method, path, query string, doc []byte, read func(io.Reader) error) error {
	retryTimeout := cmp.Or(s.RetryTimeout, DefaultRetryTimeout)
	var failing time.Time
	for {
		err := s.once(ctx, method, path, query, doc, read)
		var final finalError
		switch {
		case err == nil:
			return nil
		case errors.As(err, &final):
			return final.error
		case ctx.Err() != nil:
			return ctx.Err()
		case failing.IsZero():
			failing = time.Now()
		case time.Since(failing) > retryTimeout:
			return err
		}
		if s.OnRetry != nil {
			s.OnRetry(err)
		}
		if err := sleep.For(ctx, pause); err != nil {
			return err
		}
	}
}

func (s *Source) once(ctx context.Context, method, path, query string, doc []byte, read func(io.Reader) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(idleTimeout, func() {
		cancel(fmt.Errorf("%s has sent nothing for %v", s.Address.Host, idleTimeout))
	})
	defer timer.Stop()
	u := *s.Address
	u.Path += path
	u.RawPath = (&url.URL{Path: s.Address.Path}).EscapedPath() + escape(path)
	u.RawQuery = query
	req, err := http.NewRequestWithContext(ctx, method, s.Address.String(), bytes.NewReader(doc))
	if err != nil {
		return finalError{err}
	}
	req.URL = &u
	if s.Token != "" {
		req.Header.Set("X-Consul-Token", s.Token)
	}
	resp, err := s.HTTP.Do(req)
	if err != nil {
		return s.lost(ctx, err)
	}
	defer resp.Body.Close()
	if err := s.check(resp); err != nil {
		return err
	}
	return s.lost(ctx, read(&body{resp.Body, timer}))
}

// lost returns the reason for the end of a connection.
func (s *Source) lost(ctx context.Context, err error) error {
	var final finalError
	var sent *url.Error
	var syntax *json.SyntaxError
	var other *json.UnmarshalTypeError
	switch {
	case err == nil, errors.As(err, &final):
		return err
	case errors.As(err, &syntax), errors.As(err, &other), errors.As(err, new(*bounded.TooLargeError)):
		return finalError{fmt.Errorf("%s at %s sent a response that cannot be read: %w", s.Name, s.Address.Host, err)}
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.As(err, &sent):
		err = sent.Err // without the URL, which can be long
	}
	return fmt.Errorf("request to %s at %s failed: %w", s.Name, s.Address.Host, err)
}

// check returns an error for a response without data.
func (s *Source) check(resp *http.Response) error {
	s.status = resp.StatusCode
	s.header = resp.Header
	if isFiltered(resp.Header) {
		s.filtered = true
	}
	isJSON := strings.HasPrefix(resp.Header.Get("Content-Type"), "application/json")
	isConsul := resp.Header.Get("X-Consul-Index") != "" ||
		(resp.Request.Method != http.MethodGet && resp.StatusCode == http.StatusOK)
	switch {
	case resp.StatusCode == http.StatusOK && (isConsul || (s.isProbe && isJSON)):
		return nil
	case resp.StatusCode == http.StatusNotFound && isConsul:
		return finalError{errNotFound}
	case resp.StatusCode == http.StatusOK, resp.StatusCode == http.StatusNotFound:
		return finalError{fmt.Errorf("%s %w", s.Address.Host, errNotConsul)}
	case resp.StatusCode >= 300 && resp.StatusCode < 400:
		return finalError{errRedirected}
	}
	text, _ := io.ReadAll(io.LimitReader(resp.Body, 512)) // the status says enough without it
	reason := cmp.Or(strings.TrimSpace(string(text)), http.StatusText(resp.StatusCode))
	err := fmt.Errorf("%s at %s: HTTP %d: %s", s.Name, s.Address.Host, resp.StatusCode, reason)
	switch {
	case resp.StatusCode == http.StatusForbidden, resp.StatusCode == http.StatusUnauthorized:
		return finalError{fmt.Errorf("%w; %s", err, s.Advice)}
	case resp.StatusCode == http.StatusNotImplemented:
	case strings.HasPrefix(reason, "invalid key name"): // Consul sends this with the status 500
	case resp.StatusCode >= 500, resp.StatusCode == http.StatusTooManyRequests:
		return err
	}
	return finalError{refusedError{err}}
}

func isFiltered(h http.Header) bool { return h.Get("X-Consul-Results-Filtered-By-ACLs") == "true" }

// indexOf returns the index of a response; 0 = it has none.
func indexOf(h http.Header) uint64 {
	index, _ := strconv.ParseUint(h.Get("X-Consul-Index"), 10, 64)
	return index
}

// refusedError means that the server refuses the request's content.
type refusedError struct{ error }

// refusesName reports whether a read has failed because of the name in its path, so that other
// names can still be read. Consul refuses control characters there, older versions redirect "//"
// and "/./" even if they are encoded, and versions from 1.21.5 on have further rules for keys.
func refusesName(err error) bool {
	return errors.Is(err, errRedirected) || errors.As(err, new(refusedError))
}

// body applies the idle timeout only during a Read, and not while the copy waits for Konsul.
type body struct {
	in    io.Reader
	timer *time.Timer
}

func (b *body) Read(p []byte) (int, error) {
	b.timer.Reset(idleTimeout)
	defer b.timer.Stop()
	return b.in.Read(p)
}

// escape percent-encodes a path for a request, which must have every byte of a key. It also encodes
// a dot or a slash after a slash, because Consul redirects "a/." and "a//b" to shorter paths.
func escape(path string) string {
	const kept = "/-._~"
	var out strings.Builder
	for i := range len(path) {
		c := path[i]
		alphanumeric := ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') || ('0' <= c && c <= '9')
		redirects := i > 0 && path[i-1] == '/' && (c == '.' || c == '/')
		if alphanumeric || (strings.IndexByte(kept, c) >= 0 && !redirects) {
			out.WriteByte(c)
			continue
		}
		fmt.Fprintf(&out, "%%%02X", c)
	}
	return out.String()
}

// decoder reads JSON values of up to maxJSON bytes each.
type decoder struct {
	*json.Decoder
	in *bounded.Records
}

func newDecoder(in io.Reader) *decoder {
	records := &bounded.Records{In: in, Limit: maxJSON}
	return &decoder{json.NewDecoder(records), records}
}

// Decode reads the next value into v.
func (d *decoder) Decode(v any) error {
	defer d.in.Next()
	return d.Decoder.Decode(v)
}

// eachElement decodes the elements of a JSON array, one at a time.
func eachElement[T any](in io.Reader, fn func(*T) error) error {
	return newDecoder(in).each(fn)
}

// each is eachElement for the next value.
func (d *decoder) each[T any](fn func(*T) error) error {
	switch open, err := d.Token(); {
	case err != nil:
		return err
	case open == nil: // Consul writes some empty lists as null
		return nil
	case open != json.Delim('['):
		return finalError{errors.New("the response is not a JSON array")}
	}
	for d.More() {
		var element T
		if err := d.Decode(&element); err != nil {
			return err
		}
		if err := fn(&element); err != nil {
			return finalError{err}
		}
	}
	_, err := d.Token()
	return err
}

// NewHTTP returns a client for a Source, with these settings for https; nil = the system's.
func NewHTTP(secure *tls.Config) *http.Client {
	return &http.Client{
		Transport: &http.Transport{
			Proxy:               http.ProxyFromEnvironment,
			TLSClientConfig:     secure,
			TLSHandshakeTimeout: 5 * time.Second,
			IdleConnTimeout:     time.Minute,
			DialContext:         (&net.Dialer{Timeout: 5 * time.Second}).DialContext,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}
