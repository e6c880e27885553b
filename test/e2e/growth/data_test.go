//go:build e2e && linux

package growth_test

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/security/login/logintest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// amount is a number of things for each unit of a node's scale. The usual scale is 50. At ten
// times that, each amount is within the limits of its requests.
type amount int

const (
	keys     amount = 200 // the keys below keys/, in folders of 100
	changed  amount = 40  // the keys of a large change: those of gone/, and of import.json
	many     amount = 10  // the keys below config/, versions, services, instances, sessions, tokens
	few      amount = 2   // the operations of a request, tags, rules, nodes, waiting clients
	policies amount = 1
)

const (
	key   = "keys/0000/07"
	value = "a value of about the usual size, which is long enough for an address, a name and a few options"
)

// node is a node with the data set, and the state of the batch that runs on it.
type node struct {
	*client.Client
	t       testing.TB
	process *harness.Node
	scale   int
	dir     string            // has the files
	files   map[string]string // bodies of requests, and inputs of commands
	config  map[string][]byte // the keys below config/
	batch   map[string][]byte // those of batch.json
	secrets []string          // of the tokens
	cookie  string            // of the console

	ctx       context.Context
	variables map[string]string // for {NAME} in the table
	want      want
	index     uint64 // of the last response
	waiters   chan error
	commands  usage
}

func (n *node) count(a amount) int { return int(a) * n.scale }

var variable = regexp.MustCompile(`\{[a-z]+\}`)

// expand replaces each {NAME}. {new} is a number that differs each time.
func (n *node) expand(text string) string {
	return variable.ReplaceAllStringFunc(text, func(name string) string {
		if name == "{new}" {
			n.set("new", n.number("new")+1)
		}
		return n.variables[strings.Trim(name, "{}")]
	})
}

func (n *node) set(name string, v uint64) { n.variables[name] = strconv.FormatUint(v, 10) }

func (n *node) number(name string) uint64 {
	v, _ := strconv.ParseUint(n.variables[name], 10, 64)
	return v
}

func (n *node) point(name string) client.Point { return client.Point{Index: n.number(name)} }

// prepare runs what a batch is given. {start} is an index before that, and {given} its last one.
func (n *node) prepare(given way) error {
	if _, err := n.send("GET /kv/" + key); err != nil {
		return err
	}
	n.set("start", n.index)
	if given.run == nil {
		return nil
	}
	err := given.run(n).err
	n.set("given", n.index)
	return err
}

// start starts a node with tokens and an audit log, and fills it. It takes no snapshots and
// collects no garbage by itself, because that would count for whichever row is running.
func start(t testing.TB, scale int) *node {
	t.Helper()
	n := &node{t: t, ctx: t.Context(), scale: scale, dir: t.TempDir(), variables: map[string]string{}}
	n.process = harness.Start(t, harness.Options{Env: map[string]string{
		"KONSUL_ACL_ENABLED": "true", "KONSUL_AUDIT_FILE": "audit.log", "KONSUL_NODE_NAME": "server",
		"KONSUL_RAFT_SNAPSHOT_INTERVAL": "24h", "KONSUL_MAINTENANCE_INTERVAL": "0",
		"KONSUL_TLS_CLUSTER_KEY_FILE": harness.ClusterSecret(t),
	}}).Nodes[0]
	anonymous, err := client.New(client.Config{Addresses: []string{n.process.HTTP}, Timeout: time.Minute})
	require.NoError(t, err)
	t.Cleanup(anonymous.CloseIdleConnections)
	first, err := anonymous.ACL().Bootstrap(n.ctx)
	require.NoError(t, err)
	n.Client, n.process.Token = anonymous.WithToken(first.Secret), first.Secret
	for name, a := range map[string]amount{"keys": keys, "changed": changed, "many": many, "few": few} {
		n.set(name, uint64(n.count(a)))
	}
	n.writeFiles()
	n.fillKeys()
	n.fillRegistry()
	n.fillAccess()
	return n
}

// must sends requests of the setup, and returns the index of the last.
func (n *node) must(requests ...string) uint64 {
	require.NoError(n.t, web(requests...).run(n).err)
	return n.index
}

// each calls add concurrently for an amount of things.
func (n *node) each(a amount, add func(i int) answer) {
	var g errgroup.Group
	g.SetLimit(32)
	for i := range n.count(a) {
		g.Go(func() error { return add(i).err })
	}
	require.NoError(n.t, g.Wait())
}

// list joins an amount of elements, in each of which # is its number.
func (n *node) list(a amount, element, separator string) string {
	all := make([]string, n.count(a))
	for i := range all {
		all[i] = strings.ReplaceAll(element, "#", fmt.Sprintf("%04d/%02d", i/100, i%100))
	}
	return strings.Join(all, separator)
}

func (n *node) items(a amount, prefix string) string {
	return "{" + n.list(a, `"`+prefix+`#":"`+value+`"`, ",") + "}"
}

func (n *node) writeFiles() {
	sets := func(more string) string { return n.list(few, `{"op":"set","key":"batch/#","value":"v"`+more+`}`, ",") }
	locks := n.list(few, `{"op":"acquire","key":"locks/#","value":"","session":"{id}"}`, ",")
	n.files = map[string]string{
		"import.json":   `{"kv":` + n.items(changed, "scratch/") + `}`,
		"apply.json":    `{"items":` + n.items(many, "config/") + `}`,
		"config.yaml":   n.list(many, `"#": `+value, "\n"),
		"batch.json":    `{"items":` + n.items(few, "batch/") + `}`,
		"gets.json":     `{"keys":[` + n.list(few, `"keys/#"`, ",") + `]}`,
		"bulk.json":     `{"ops":[` + sets("") + `]}`,
		"txn.json":      `{"then":[` + sets("") + `]}`,
		"expiring.json": `{"then":[` + sets(`,"ttl":"100ms"`) + `]}`,
		"locks.json":    `{"then":[` + locks + `]}`,
		"rules.json":    `{"keys":{"signal":"read",` + n.list(few, `"common/#/":"read"`, ",") + `}}`,
		"tagged.json":   `{"address":"192.0.2.1","port":80,"tags":[` + n.list(few, `"label-#"`, ",") + `]}`,
		"large.txt":     n.list(many, "line # "+value[:80], "\n"),
	}
	n.files["policy.json"] = `{"rules":` + n.files["rules.json"] + `}`
	n.files["utf16.json"] = testkit.TextForms(n.files["import.json"])["UTF-16LE"]
	var dump []string
	for key := range strings.FieldsSeq(n.list(changed, "scratch/#", " ")) {
		dump = append(dump, `{"key":"`+base64.StdEncoding.EncodeToString([]byte(key))+`","value":"dg=="}`)
	}
	n.files["etcd.json"] = `{"kvs":[` + strings.Join(dump, ",") + `]}`
	n.files["edited.txt"] = strings.ReplaceAll(n.files["large.txt"], "7 a value", "7 an edit")
	for name, text := range n.files {
		require.NoError(n.t, os.WriteFile(filepath.Join(n.dir, name), []byte(text), 0o600))
	}
	values := func(document string) map[string][]byte {
		var texts map[string]string
		require.NoError(n.t, json.Unmarshal([]byte(document), &texts))
		all := map[string][]byte{}
		for k, v := range texts {
			all[k] = []byte(v)
		}
		return all
	}
	n.config, n.batch = values(n.items(many, "config/")), values(n.items(few, "batch/"))
}

// fillKeys writes the keys and their history. {first} is the index of the oldest change, {edit}
// that of an edit of the key "large". gone/ exists at {full}, and is deleted at {deletion}.
func (n *node) fillKeys() {
	n.set("first", n.must("PUT /kv/signal 0", "PUT /kv/edited first", "PUT /kv/old/setting first"))
	n.must("PUT /kv/old/setting second", `POST /import {"kv":`+n.items(keys, "keys/")+`}`)
	n.must("POST /apply?prefix=config/ @apply.json", "PUT /kv/large @large.txt")
	n.set("edit", n.must("PUT /kv/large @edited.txt"))
	n.set("full", n.must(`POST /import {"kv":`+n.items(changed, "gone/")+`}`, "GET /kv/"+key))
	n.set("deletion", n.must("DELETE /kv?prefix=gone/"))
	n.each(many, func(i int) answer {
		text := []byte(strconv.Itoa(i))
		return of(n.Put(n.ctx, "edited", text)).
			and(of(n.Put(n.ctx, fmt.Sprintf("team-%d/setting", i), text, client.Message("a reason"))))
	})
}

// fillRegistry registers many services with one instance, "web" with many, and "db" with one.
func (n *node) fillRegistry() {
	register := func(name string, i int) answer {
		return of(n.Register(n.ctx, client.Service{
			Name: name, ID: fmt.Sprint(name, "-", i), Address: fmt.Sprintf("10.0.%d.%d", i/256, i%256), Port: 80,
			Tags: []string{"all", fmt.Sprint("tag-", i)}, TTL: 24 * time.Hour,
			Checks: []client.CheckSpec{{ID: "ok", TTL: 24 * time.Hour, Status: "passing"}},
		}))
	}
	require.NoError(n.t, register("db", 7).err)
	n.each(many, func(i int) answer {
		return register("web", i).and(register(fmt.Sprint("app-", i), i)).
			and(of(n.CreateSession(n.ctx, client.SessionSpec{Name: "worker", TTL: 24 * time.Hour})))
	})
	for i := range n.count(few) {
		n.must(fmt.Sprintf(`PUT /v1/catalog/register {"Node":"host-%d","Address":"192.0.2.1",`+
			`"Check":{"Name":"disk","Status":"passing"}}`, i))
	}
	n.must("PUT /services/tagged @tagged.json", `POST /sessions {"name":"holder","ttl":"24h"}`)
	n.variables["session"] = n.variables["id"]
}

// fillAccess creates tokens, each with a small policy and a large common one.
func (n *node) fillAccess() {
	signIn, err := n.process.Do(n.ctx, http.MethodPost, "/ui/sign-in", []byte("secret="+n.process.Token),
		"Content-Type", formType, "X-Konsul-Form", "1")
	require.NoError(n.t, err)
	require.NoError(n.t, signIn.Want(http.StatusOK))
	n.cookie, _, _ = strings.Cut(signIn.Header.Get("Set-Cookie"), ";")
	n.must("PUT /acl/policies/common @policy.json",
		`PUT /acl/policies/dns {"rules":{"services":{"":"read"},"nodes":{"":"read"}}}`)
	n.each(policies, func(i int) answer {
		name := fmt.Sprint("team-", i)
		return of(n.ACL().SetPolicy(n.ctx, name, "", client.Rules{Keys: map[string]wire.Level{name + "/": "write"}}))
	})
	issuer := logintest.New()
	rule := issuer.Rule()
	_, err = n.ACL().SetLoginRule(n.ctx, "fleet", client.LoginRule{
		Issuer: rule.Issuer, Keys: rule.Keys, Audience: rule.Audience, Claims: rule.Claims,
		Policies: []string{"team-1"},
	})
	require.NoError(n.t, err)
	n.variables["jwt"] = issuer.JWT("pod", nil)
	n.secrets = make([]string, n.count(many))
	n.each(many, func(i int) answer {
		token, err := n.ACL().CreateToken(n.ctx, client.TokenSpec{
			ID: fmt.Sprint("program-", i), Policies: []string{"common", fmt.Sprint("team-", i%n.count(policies))},
		})
		n.secrets[i] = token.Secret
		return done(err)
	})
	for i, secret := range n.secrets[:min(len(n.secrets), 100)] { // a page of the log that is no noise
		name := fmt.Sprintf("team-%d/newest", i%n.count(policies))
		_, err := n.WithToken(secret).Put(n.ctx, name, []byte(strconv.Itoa(i)))
		require.NoError(n.t, err)
	}
}
