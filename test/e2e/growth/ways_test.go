//go:build e2e && linux

package growth_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/miekg/dns"

	"github.com/neogan74/konsul/internal/testkit"
)

// way performs an operation through one interface.
type way struct {
	through string
	run     func(*node) answer
	instead want // replaces that of the operation
}

func (w way) has(text string) way { return w.times(0, text) }

func (w way) times(count amount, text string) way {
	w.instead = want{text, count}
	return w
}

// then adds the steps of another way.
func (w way) then(next way) way {
	first := w.run
	w.run = func(n *node) answer { return first(n).and(next.run(n)) }
	return w
}

const throughGo = "go"

func goClient(call func(*node) answer) way { return way{through: throughGo, run: call} }

// web sends requests of the form "METHOD TARGET BODY". The body @NAME is a file of the data set.
func web(requests ...string) way { return steps(interfaceOf(requests[0]), requests, (*node).send) }

func interfaceOf(request string) string {
	switch _, target, _ := strings.Cut(request, " "); {
	case strings.HasPrefix(target, "/v1/"):
		return "v1"
	case strings.HasPrefix(target, "/ui/"):
		return "console"
	}
	return "http"
}

var idField = regexp.MustCompile(`(?i)"id": ?"([^"]+)"`)

// steps performs each step in turn. {id} is the last id that a step has returned.
func steps(through string, list []string, perform func(*node, string) ([]byte, error)) way {
	return way{through: through, run: func(n *node) answer {
		var all []byte
		for _, step := range list {
			text, err := perform(n, n.expand(step))
			if err != nil {
				return plain(nil, err)
			}
			if id := idField.FindSubmatch(text[:min(len(text), 200)]); id != nil {
				n.variables["id"] = string(id[1])
			}
			all = append(all, text...)
		}
		return plain(all, nil)
	}}
}

const formType = "application/x-www-form-urlencoded"

// send performs one request, and notes the index of its response.
func (n *node) send(request string) ([]byte, error) {
	method, rest, _ := strings.Cut(request, " ")
	target, body, _ := strings.Cut(rest, " ")
	if name, ok := strings.CutPrefix(body, "@"); ok {
		body = n.expand(n.files[name])
	}
	var header []string
	if interfaceOf(request) == "console" {
		header = []string{"Content-Type", formType, "X-Konsul-Form", n.expand("{new}"), "Cookie", n.cookie}
	}
	response, err := n.process.Do(n.ctx, method, target, []byte(body), header...)
	if err != nil {
		return nil, err
	}
	if response.Status >= 300 || strings.TrimSpace(string(response.Body)) == "false" { // how /v1 refuses
		return nil, response.Err()
	}
	n.index = response.Index()
	return response.Body, nil
}

var nextField = regexp.MustCompile(`"next":"([^"]+)"`)

// pages reads all pages of a list.
func pages(request string) way {
	return steps("http", []string{request}, func(n *node, request string) (all []byte, _ error) {
		for after := ""; ; {
			page, err := n.send(request + after)
			all = append(all, page...)
			next := nextField.FindSubmatch(page[max(len(page)-400, 0):])
			if next == nil {
				return all, err
			}
			after = "&after=" + url.QueryEscape(string(next[1]))
		}
	})
}

// stream reads a response until it has the wanted answer.
func stream(request string) way {
	return steps("http", []string{request}, func(n *node, request string) ([]byte, error) {
		ctx, cancel := context.WithCancel(n.ctx)
		defer cancel()
		f := n.follow(cancel)
		err := n.open(ctx, request, n.process.Token, f)
		return f.output, err
	})
}

// open copies the response to a GET to f.
func (n *node) open(ctx context.Context, request, token string, f *follower) error {
	target := "http://" + n.process.HTTP + strings.TrimPrefix(request, "GET ")
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, target, nil)
	if err != nil {
		return err
	}
	r.Header.Set("Authorization", "Bearer "+token)
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	_, err = io.Copy(f, response.Body)
	if f.missing > 0 {
		return errors.Join(err, fmt.Errorf("%s: %s: %.300q", request, response.Status, f.output))
	}
	return nil
}

// waiting opens a request for each of a few tokens. They wait for the key "signal" to be written,
// or for the end of the batch.
func waiting(request string) way {
	return way{run: func(n *node) answer {
		ctx, request, results := n.ctx, n.expand(request), make(chan error, n.count(few))
		before := n.process.MustMetric("go_goroutines")
		for _, token := range n.secrets[:cap(results)] {
			go func() {
				ctx, cancel := context.WithCancel(ctx)
				defer cancel()
				results <- n.open(ctx, request, token, &follower{text: []byte(`"signal"`), missing: 1, stop: cancel})
			}()
		}
		n.waiters = results
		return done(testkit.Poll(testkit.Timeout, func() error {
			if len(results) > 0 {
				return testkit.Permanent(fmt.Errorf("a request has not waited: %w", <-results))
			}
			if n.process.MustMetric("go_goroutines") < before+float64(cap(results)) {
				return errors.New("not all requests have arrived")
			}
			return nil
		}))
	}}
}

// woken waits until each request of waiting has its answer.
var woken = way{run: func(n *node) answer {
	for range cap(n.waiters) {
		if err := <-n.waiters; err != nil {
			return done(err)
		}
	}
	return done(nil)
}}

// lookup sends a DNS query of the form "NETWORK TYPE NAME".
func lookup(query string) way {
	words := strings.Fields(query)
	return way{through: "dns", run: func(n *node) answer {
		question := new(dns.Msg).SetQuestion(words[2]+".consul.", dns.StringToType[words[1]])
		response, _, err := (&dns.Client{Net: words[0], Timeout: testkit.Timeout}).Exchange(question, n.process.DNS)
		return answer{func() []byte { return fmt.Append(nil, response.Answer) }, err}
	}}
}
