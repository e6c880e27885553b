package cli_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const (
	issued = `{"id":"web-1","name":"web","secret":"s3cret","policies":["app"],"create_index":7,"modify_index":7}`
	listed = `{"id":"web-1","name":"web","description":"the shop","policies":["app","read-only"],` +
		`"expires_in":"1h0m0.2s","create_index":7,"modify_index":7}`
	policy = `{"name":"app","rules":{"keys":{"":"read","app/":"write","key:true":"deny"},"acl":"deny"},` +
		`"modify_index":9}`
	permissions = `{"id":"web-1","name":"web","policies":["app"],"create_index":7,"modify_index":7,` +
		`"rules":{"app":{"data":"read"}}}`
)

func TestACL(t *testing.T) {
	file := filepath.Join(t.TempDir(), "rules")
	err := os.WriteFile(file, []byte("# for the shop\nkeys: {app/: write, \"\": read}\nsessions: write\n"), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	for name, tc := range map[string]struct {
		args, stdin, asked, response string
		body, out, says              string
		code                         int
	}{
		"bootstrap": {
			args:     "acl bootstrap",
			asked:    "POST /acl/bootstrap",
			response: "201 " + issued,
			out:      "s3cret\n",
			says:     "web-1",
		},
		"bootstrap json": {
			args:     "acl bootstrap --json",
			asked:    "POST /acl/bootstrap",
			response: "201 " + issued,
			out:      issued + "\n",
		},
		"bootstrap again": {
			args:     "acl bootstrap",
			asked:    "POST /acl/bootstrap",
			response: `409 {"error":"the first token was created already","code":"acl_bootstrapped"}`,
			code:     1,
			says:     "konsul acl token create",
		},
		"bootstrap from elsewhere": {
			args:     "acl bootstrap",
			asked:    "POST /acl/bootstrap",
			response: `403 {"error":"only on the node's machine","code":"forbidden"}`,
			code:     1,
			says:     "--http-addr localhost",
		},
		"create": {
			args:     "acl token create --policy app --policy read-only --expires-in 1h",
			asked:    "POST /acl/tokens",
			response: "201 " + issued,
			body:     `{"policies":["app","read-only"],"expires_in":"1h0m0s"}`,
			out:      "s3cret\n",
			says:     "not shown again",
		},
		"create without a policy": {args: "acl token create", code: 2, says: "--policy is required"},
		"rotate": {
			args:     "acl token rotate web-1 --yes",
			asked:    "POST /acl/tokens/web-1/rotate",
			response: "200 " + issued,
			out:      "s3cret\n",
		},
		"list tokens": {args: "acl token list", asked: "GET /acl/tokens", response: `200 {"tokens":[` + listed + `]}`,
			out: "ID     NAME  POLICIES        EXPIRES IN  CHANGED  DESCRIPTION\n" +
				"web-1  web   app, read-only  1h0m0s      -        the shop\n"},
		"get": {
			args:     "acl token get web-1 --json",
			asked:    "GET /acl/tokens/web-1",
			response: "200 " + listed,
			out:      listed + "\n",
		},
		"delete": {
			args:     "acl token delete web-1 --yes",
			asked:    "DELETE /acl/tokens/web-1",
			response: "200 {}",
			out:      "web-1 is deleted\n",
		},
		"set from YAML": {
			args:     "acl policy set --yes app " + file,
			asked:    "PUT /acl/policies/app",
			response: "200 " + policy,
			body:     `{"rules":{"keys":{"":"read","app/":"write"},"sessions":"write"}}`,
			out:      "app is set\n",
		},
		"set from JSON": {
			args:     "acl policy set --yes app - --description shop",
			stdin:    `{"keys":{"app/":"write"}}`,
			asked:    "PUT /acl/policies/app",
			response: "200 " + policy,
			body:     `{"description":"shop","rules":{"keys":{"app/":"write"}}}`,
			out:      "app is set\n",
		},
		"empty documents, and names that look like values": {
			args:  "acl policy set --yes app -",
			stdin: "---\n---\nkeys: {007: deny, null: deny, <<: {a: read}}\n---\n",
			asked: "PUT /acl/policies/app",
			response: "200 " +
				policy,
			body: `{"rules":{"keys":{"007":"deny","a":"read","null":"deny"}}}`,
			out:  "app is set\n",
		},
		"too long": {
			args:  "acl policy set app -",
			stdin: `operator = "read" #` + strings.Repeat("x", 1<<20),
			code:  2,
			says:  "more than 1048576 bytes",
		},
		"keys without names": {
			args:  "acl policy set app -",
			stdin: "keys: read",
			code:  2,
			says: "keys has the wrong form: " +
				"keys, services, events, agents, nodes, hosts, node_sessions take {NAME: LEVEL}",
		},
		"a misspelt resource": {
			args:  "acl policy set app -",
			stdin: "key: {app/: write}",
			code:  2,
			says:  `unknown field "key"`,
		},
		"two documents": {
			args:  "acl policy set app -",
			stdin: "data: read\n---\nacl: deny",
			code:  2,
			says:  "line 2: a second document",
		},
		"two JSON objects": {
			args:  "acl policy set app -",
			stdin: `{"data":"read"} {"acl":"deny"}`,
			code:  2,
			says:  "reading the rules",
		},
		"less indentation": {
			args:  "acl policy set app -",
			stdin: "  data: read\nacl: deny",
			code:  2,
			says:  "reading the rules",
		},
		"a field in two cases": {
			args:  "acl policy set app -",
			stdin: "{ACL: deny, acl: write}",
			code:  2,
			says:  `unknown field "ACL"`,
		},
		"a repeated name": {
			args:  "acl policy set app -",
			stdin: `{"keys":{"a":"deny","a":"read"}}`,
			code:  2,
			says:  "already defined",
		},
		"no rules": {args: "acl policy set app -", stdin: "", code: 2, says: "no rules"},
		"get a policy": {
			args:     "acl policy get app",
			asked:    "GET /acl/policies/app",
			response: "200 " + policy,
			out:      "keys:\n    \"\": read\n    app/: write\n    key:true: deny\nacl: deny\n",
		},
		"list policies": {
			args:     "acl policy list",
			asked:    "GET /acl/policies",
			response: `200 {"policies":[{"name":"read-only","built_in":true,"rules":{}}]}`,
			out:      "NAME       BUILT IN  CHANGED  DESCRIPTION\nread-only  yes       -        \n",
		},
		"delete a policy": {
			args:     "acl policy delete app",
			asked:    "DELETE /acl/policies/app",
			response: "200 {}",
			out:      "app is deleted\n",
		},
		"an unknown outcome prints the old rules": {args: "acl policy delete app", asked: "DELETE /acl/policies/app",
			response: `504 {"error":"outcome unknown","code":"outcome_unknown"}`, code: 1, says: "app/: write"},
		"self": {
			args:     "acl self",
			asked:    "GET /acl/self",
			response: `200 {"id":"web-1","policies":["app"],"rules":{"app":{"data":"read"}}}`,
			out: "ID     NAME  POLICIES  EXPIRES IN  CHANGED  DESCRIPTION\n" +
				"web-1  -     app       -           -        \n\n# app\ndata: read\n",
		},
		"self as JSON": {
			args:     "acl self --json",
			asked:    "GET /acl/self",
			response: "200 " + permissions,
			out:      permissions + "\n",
		},
		"allowed": {
			args:     "acl check keys app/x write --id web-1",
			asked:    "POST /acl/check",
			response: `200 {"allowed":true,"because":"app: app/"}`,
			body:     `{"token":"web-1","resource":"keys","name":"app/x","level":"write"}`,
			out:      "allowed: app: app/\n",
		},
		"not allowed": {
			args:     "acl check acl write",
			asked:    "POST /acl/check",
			response: `200 {"allowed":false,"because":"no rule"}`,
			body:     `{"resource":"acl","level":"write"}`,
			out:      "not allowed: no rule\n",
			code:     1,
		},
		"a name is missing": {args: "acl check keys write", code: 2, says: "NAME is required"},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, map[string]string{"GET /acl/policies/app": "200 " + policy, tc.asked: tc.response})
			t.Setenv("KONSUL_HTTP_ADDR", n.URL)
			o := run(t, tc.stdin, strings.Fields(tc.args)...)
			o.check(t, tc.code, tc.out)
			if !strings.Contains(o.stderr, tc.says) || strings.Contains(o.stderr, "s3cret") {
				t.Errorf("standard error: %s", o.stderr)
			}
			if tc.body != "" && strings.Join(n.bodies, "") != tc.body {
				t.Errorf("sent %q", n.bodies)
			}
		})
	}
}

// A cluster whose last manager is deleted can only be managed again from a stopped node.
func TestTheLastManagerIsNotDeletedByMistake(t *testing.T) {
	tokens := `200 {"tokens":[{"id":"root","policies":["management"]},{"id":"lead","policies":["leads"]},` +
		`{"id":"denied","policies":["management","app"]},{"id":"web","policies":["app"]}]}`
	alone := strings.Replace(tokens, `{"id":"root","policies":["management"]},`, "", 1)
	policies := `200 {"policies":[{"name":"management","rules":{"acl":"write"}},` +
		`{"name":"leads","rules":{"acl":"write"}},{"name":"app","rules":{"acl":"deny"}}]}`
	for name, c := range map[string]struct {
		tokens, args, stdin string
		refused             bool
	}{
		"one of two":                   {tokens: tokens, args: "token delete root"},
		"the last":                     {tokens: alone, args: "token delete lead", refused: true},
		"the last, on purpose":         {tokens: alone, args: "token delete lead --yes"},
		"the last loses its policy":    {tokens: alone, args: "token update lead --policy app", refused: true},
		"the last gets another policy": {tokens: alone, args: "token update lead --policy management"},
		"another one":                  {tokens: alone, args: "token delete web"},
		"the policy of one of two":     {tokens: tokens, args: "policy set leads -", stdin: "acl: read"},
		"the policy of the last": {
			tokens:  alone,
			args:    "policy set leads -",
			stdin:   "acl: read",
			refused: true,
		},
		"the policy of the last, as it is": {
			tokens: alone,
			args:   "policy set leads -",
			stdin:  "{acl: write, data: write}",
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, map[string]string{
				"GET /acl/tokens":         c.tokens,
				"GET /acl/policies":       policies,
				"PUT /acl/policies/leads": "200 " + policy,
				"GET /acl/login-rules":    "200 {}",
				"GET /acl/tokens/lead": "200 " +
					listed,
				"PUT /acl/tokens/lead":    "200 " + listed,
				"DELETE /acl/tokens/root": "200 {}",
				"DELETE /acl/tokens/lead": "200 {}",
				"DELETE /acl/tokens/web":  "200 {}",
			})
			t.Setenv("KONSUL_HTTP_ADDR", n.URL)
			o := run(t, c.stdin, strings.Fields("acl "+c.args)...)
			changed := slices.ContainsFunc(n.asked, func(line string) bool { return !strings.HasPrefix(line, "GET") })
			wantCode := 0
			if c.refused {
				wantCode = 2
			}
			if changed == c.refused || o.code != wantCode {
				t.Errorf("%+v, %v", o, n.asked)
			}
			for _, says := range []string{"no token may manage", "konsul acl bootstrap --reset", "--yes"} {
				if c.refused && !strings.Contains(o.stderr, says) {
					t.Errorf("%q does not say %q", o.stderr, says)
				}
			}
		})
	}
}

// KONSUL_TOKEN_FILE may be set before there is a token.
func TestTheFirstTokenNeedsNone(t *testing.T) {
	file := filepath.Join(t.TempDir(), "admin.token")
	t.Setenv("KONSUL_TOKEN_FILE", file)
	t.Setenv("KONSUL_HTTP_ADDR", newNode(t, map[string]string{"POST /acl/bootstrap": "201 " + issued}).URL)
	if o := run(t, "", "acl", "bootstrap", "--out", file); o.code != 0 {
		t.Errorf("%+v", o)
	}
}

// With --out the secret is in a file of its owner, and nowhere else.
func TestSecretsGoIntoFiles(t *testing.T) {
	dir := t.TempDir()
	file, link := filepath.Join(dir, "web.token"), filepath.Join(dir, "link")
	if err := errors.Join(os.WriteFile(file, []byte("old"), 0o644), os.Symlink(file, link)); err != nil {
		t.Fatal(err)
	}
	n := newNode(t, map[string]string{
		"POST /acl/bootstrap":           "201 " + issued,
		"POST /acl/tokens":              "201 " + issued,
		"POST /acl/tokens/web-1/rotate": "200 " + issued,
	})
	t.Setenv("KONSUL_HTTP_ADDR", n.URL)
	for _, command := range []string{
		"bootstrap", "token create --policy app", "token rotate web-1 --yes", "token rotate web-1 --yes --json",
	} {
		o := run(t, "", strings.Fields("acl "+command+" --out "+file)...)
		if o.code != 0 || !strings.Contains(o.stdout, "web-1") || strings.Contains(o.stdout+o.stderr, "s3cret") {
			t.Errorf("%s: %+v", command, o)
		}
		text, err := os.ReadFile(file)
		info, statErr := os.Stat(file)
		if err != nil || statErr != nil || string(text) != "s3cret\n" || info.Mode() != 0o600 {
			t.Errorf("%s: %q, %v, %v", command, text, info, err)
		}
		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
	}
	asked := len(n.asked)
	for name, c := range map[string]struct {
		out  string
		code int
		says string
	}{
		"a link":              {link, 1, "not a regular file"},
		"a directory":         {dir, 1, "not a regular file"},
		"a missing directory": {filepath.Join(dir, "none", "x"), 1, "no such file"},
		"an empty name":       {"", 2, "--out is empty"},
	} {
		o := run(t, "", "acl", "token", "rotate", "web-1", "--yes", "--out", c.out)
		if o.code != c.code || !strings.Contains(o.stderr, c.says) {
			t.Errorf("%s: %+v", name, o)
		}
	}
	if len(n.asked) != asked {
		t.Error("a token got a secret that could not be written")
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 1 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

// A secret on the command line would be in the list of processes.
func TestSecretsAreNoArguments(t *testing.T) {
	for _, args := range []string{
		"kv get k --token s3cret", "kv get k --token=s3cret", "kv get k --token=s3cret --json",
	} {
		o := run(t, "", strings.Fields(args)...)
		if o.code != 2 || !strings.Contains(o.stderr, "--token-file") || strings.Contains(o.stderr, "s3cret") {
			t.Errorf("%s: exit %d, %s", args, o.code, o.stderr)
		}
	}
	empty := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(empty, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, file := range []string{empty, empty + "-missing"} {
		if o := run(t, "", "kv", "get", "k", "--token-file", file); o.code != 2 || !strings.Contains(o.stderr, file) {
			t.Errorf("exit %d, %s", o.code, o.stderr)
		}
	}
}
