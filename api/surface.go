package api

import (
	"net/http"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/acl"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/raftstore"
)

// Surface is another API on the same address, in a package of its own. Its requests have this API's limits, tokens,
// metrics and audit log. It decides about parameters, answers and the form of errors itself.
type Surface struct {
	// Prefix begins its paths, for example "/v1".
	Prefix    string
	Endpoints []Endpoint
	// Fail translates an error of this API into the surface's status and text.
	Fail func(f Failure) (status int, text string)
	// FailPage is used instead of Fail by a surface that answers with HTML.
	FailPage func(r *Request, f Failure) []byte
	// Secret returns the secret of the token that a request has; "" = none.
	Secret func(r *http.Request) string
	// Stale reports whether a request reads what this node has, however old it is.
	Stale func(r *http.Request) bool
}

// Endpoint is a route of a Surface.
type Endpoint struct {
	Method string
	// Pattern is the path after the prefix. It may end with a parameter as {name}, which is the complete rest of the path,
	// slashes included. Request.Param returns it, or Request.Key for "/kv/{key}".
	Pattern string
	Serve   func(r *Request) error
	// Needs is what the token must allow, see On, OnNamed and OnEach.
	Needs Need
	// Reads: it changes nothing itself, although it is no GET. So it is not audited as a write.
	Reads bool
}

// Request is a request to a Surface. It is only valid until Serve returns.
type Request = call

// Need is what a token must allow.
type Need = need

// Open is the need of a request that needs no token.
var Open = Need{scope: nothing}

// On is for a resource without names.
func On(r acl.Resource, l acl.Level) Need { return on(r, l) }

// OnNamed is for one key or service. As the need of an endpoint it has no name: that comes from the path.
func OnNamed(r acl.Resource, l acl.Level, name string) Need { return onNamed(r, l).to([]byte(name)) }

// OnEach is for names in the query, the body or the answer; see Request.Read and Request.Apply.
func OnEach(l acl.Level, of ...acl.Resource) Need { return onEach(l, of...) }

// Failure is an error with the answer that this API gives.
type Failure struct {
	Status     int
	Code, Text string
}

// Fail returns an error that is answered with a status and a text. Code is for logs and metrics of this API.
func Fail(status int, code, text string) error {
	return &failure{status: status, code: code, text: text}
}

// ReadRequest says what Request.Read returns.
type ReadRequest struct {
	Stale    bool
	MaxStale time.Duration // 0 = any
	At       uint64        // an index of the history; 0 = the newest
	// Wait, if not 0, is how long to wait for a change after index After.
	Wait  time.Duration
	After uint64
	// Names: the answer has only names of services, for which a token needs less.
	Names bool
}

// HTTP returns the request as it arrived. Read the body with Body.
func (c *call) HTTP() *http.Request { return c.r }

// Header returns the header of the answer.
func (c *call) Header() http.Header { return c.w.Header() }

// Key returns the key in the path of "/kv/{key}", percent-decoded once.
func (c *call) Key() []byte { return c.key }

// Param returns a parameter of the path, percent-decoded.
func (c *call) Param(name string) (string, error) { return c.pathParam(name) }

// Node returns this node.
func (c *call) Node() Node { return c.s.node }

// Cluster returns the cluster's membership.
func (c *call) Cluster() Cluster { return c.s.cluster }

// Body reads the body of at most limit bytes; what is for errors.
func (c *call) Body(what string, limit int) ([]byte, error) {
	err := c.readBody(what, limit)
	return c.body, err
}

// Require returns an error unless the token allows n. While the request waits, n is checked again.
func (c *call) Require(n Need) error { return c.require(n) }

// Allows reports whether the token allows n.
func (c *call) Allows(n Need) bool { return n.metBy(c.who) }

// Read opens the version to answer from, without what the token does not allow to read. With Wait it first waits for a
// change that one of the filters matches; changed is false if there was none. The caller closes the view.
func (c *call) Read(r ReadRequest, filters ...fsm.Filter) (v View, changed bool, err error) {
	rr := readRequest{blocking: r.Wait > 0, after: r.After, wait: r.Wait, names: r.Names}
	if r.Stale {
		rr.opts = raftstore.ReadOptions{Consistency: raftstore.Stale, MaxStale: r.MaxStale}
	}
	rr.opts.At = r.At
	v, err = c.view(&rr, filters...)
	if v == &c.allowed { // the next Read would replace it
		own := c.allowed
		v = &own
	}
	return v, !rr.unchanged, err
}

// Value reads the key of the request. It waits for memory for a large value. Errors: mvcc.ErrKeyNotFound.
func (c *call) Value(v View) (*record.KV, error) { return c.value(v) }

// Apply proposes a command. If it was refused, it returns both the result and an error.
func (c *call) Apply(t command.Type, m proto.Message) (*command.Result, error) {
	return c.propose(t, m)
}

// Leave removes a member of the cluster.
func (c *call) Leave(id string) error {
	ctx, cancel := c.adminContext()
	defer cancel()
	if err := c.s.cluster.Leave(ctx, id); err != nil {
		return outcome(err)
	}
	return nil
}

// Transfer transfers leadership to a member, or to any if id is "". It returns the id of the new leader.
func (c *call) Transfer(id string) (leader string, err error) {
	ctx, cancel := c.adminContext()
	defer cancel()
	if leader, err = c.s.cluster.Transfer(ctx, id); err != nil {
		return "", outcome(err)
	}
	return leader, nil
}

// SendBackup answers with a backup. begin gets the backup's index and sets the headers of the answer.
func (c *call) SendBackup(stale bool, begin func(index uint64)) error {
	return c.sendBackup(raftstore.BackupOptions{Stale: stale, Begin: func(h snapshot.Header) {
		begin(h.Index)
		c.begin(http.StatusOK, contentBytes)
	}})
}

// RestoreBody replaces the state by the backup in the body, except tokens and policies.
func (c *call) RestoreBody() error {
	_, err := c.restoreBody(false)
	return err
}

// ACL reports whether requests need tokens.
func (c *call) ACL() bool { return c.s.cfg.ACL }

// Self returns the token of a request whose endpoint is Open.
func (c *call) Self() (*acl.Token, error) {
	if err := c.confirmTokens(); err != nil {
		return nil, err
	}
	if err := c.identify(); err != nil {
		return nil, err
	}
	return c.who.Token, c.require(need{scope: anyToken})
}

// Bootstrap makes the first token of the cluster. The request must come from the node's machine.
func (c *call) Bootstrap() (t *acl.Token, secret string, err error) {
	if err := c.mayBootstrap(); err != nil {
		return nil, "", err
	}
	return c.newToken(firstToken())
}

// Buffer returns an empty buffer for the answer.
func (c *call) Buffer() []byte { return c.out[:0] }

// Push sends the JSON in b if it is long enough, and returns the buffer for the rest.
func (c *call) Push(b []byte) ([]byte, error) {
	c.out = b
	err := c.pushJSON()
	return c.out, err
}

// End sends the last JSON of an answer with status 200.
func (c *call) End(b []byte) error {
	c.out = b
	return c.endJSON()
}

// Send sends a complete answer.
func (c *call) Send(status int, contentType string, body []byte) error {
	return c.send(status, []string{contentType}, body)
}

// surfaceOf returns the surface that a path belongs to; nil if it is one of this API.
func (s *Server) surfaceOf(path string) *Surface {
	for i := range s.cfg.Surfaces {
		if sf := &s.cfg.Surfaces[i]; strings.HasPrefix(path, sf.Prefix+"/") {
			return sf
		}
	}
	return nil
}

// surfaceRoutes returns the routes of the surfaces, except those for keys, which it adds to the router.
func (s *Server) surfaceRoutes() (table []route) {
	for i := range s.cfg.Surfaces {
		sf := &s.cfg.Surfaces[i]
		keys := keyRoutes{prefix: sf.Prefix + keyPrefix, byMethod: map[string]*route{}}
		for _, e := range sf.Endpoints {
			rt := route{method: e.Method, pattern: sf.Prefix + e.Pattern, serve: e.Serve, needs: e.Needs, reads: e.Reads, surface: sf}
			if e.Pattern == keyPrefix+"{key}" {
				keys.byMethod[e.Method] = s.route(rt)
				continue
			}
			if before, _, ok := strings.Cut(rt.pattern, "{"); ok {
				s.router.paramPrefixes = append(s.router.paramPrefixes, before)
			}
			table = append(table, rt)
		}
		s.router.keys = append(s.router.keys, keys)
	}
	return table
}

// secret returns the secret of the request's token; "" = none.
func (c *call) secret() string {
	if c.route.surface != nil {
		return c.route.surface.Secret(c.r)
	}
	return secretOf(c.r.Header)
}

// refusal writes the answer for an error into c.out.
func (c *call) refusal(f *failure) (status int, contentType []string) {
	if sf := c.route.surface; sf != nil && sf.FailPage != nil {
		c.out = append(c.out[:0], sf.FailPage(c, Failure{Status: f.status, Code: f.code, Text: f.text})...)
		return f.status, contentHTML
	}
	if c.route.surface != nil {
		status, text := c.route.surface.Fail(Failure{Status: f.status, Code: f.code, Text: f.text})
		c.out = append(c.out[:0], text...)
		return status, contentText
	}
	c.out = f.appendJSON(c.out[:0])
	if f.status >= http.StatusInternalServerError {
		c.out = append(append(append(c.out[:len(c.out)-1], `,"request_id":"`...), c.id[0]...), `"}`...)
	}
	c.out = append(c.out, '\n')
	return f.status, contentJSON
}

var contentText = []string{"text/plain; charset=utf-8"}
