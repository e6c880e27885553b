package v1_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	v1 "github.com/neogan74/konsul/consul/v1"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// inDirectory changes to a new directory with files, given as pairs of name and content.
func inDirectory(t *testing.T, files ...string) {
	t.Helper()
	t.Chdir(t.TempDir())
	for i := 0; i < len(files); i += 2 {
		require.NoError(t, os.MkdirAll(filepath.Dir(files[i]), 0o700))
		require.NoError(t, os.WriteFile(files[i], []byte(files[i+1]), 0o600))
	}
}

func requireRecord(t *testing.T, text string, got proto.Message) {
	t.Helper()
	want := got.ProtoReflect().New().Interface()
	require.NoError(t, prototext.Unmarshal([]byte(text), want))
	require.Equal(t, prototext.Format(want), prototext.Format(got))
}

// definitionForms has one service in several forms.
var definitionForms = map[string]string{
	"blocks.hcl": `service {
  name = "web" # a comment
  port = 80
  token = "secret"
  tags = ["a", "b"]
  meta { node_meta = "1" }
  meta { Name = "2" }
  weights { passing = 3 }
  tagged_addresses "lan_ipv4" { address = "10.0.0.1", port = 81 }
  connect { sidecar_service { port = 1 } }
  proxy { upstreams { destination_name = "db" } }
  check { ttl = "5s" }
  checks {
    http = "http://localhost/"
    interval = "2s"
    header { x_id = ["1"] }
    body = <<EOF
<ping>
EOF
  }
}`,
	"lists.hcl": strings.ReplaceAll(`services = [{
  Name = "web", Port = 80, Token = "secret", Tags = ["a", "b",]
  Meta = { "node_meta" = "1", Name = "2" }
  Weights = { Passing = 3 }
  TaggedAddresses = { lan_ipv4 = { Address = "10.0.0.1", Port = 81 } }
  Connect = { SidecarService = {} }
  Proxy = { Upstreams = [{ DestinationName = "db" }] }
  Checks = [
    { HTTP = "http://localhost/", Interval = "2s", Header = { x_id = ["1"] }, Body = "<ping>\n" },
    { TTL = "5s" },
  ]
}]`, "\n", "\r\n"),
	"web.json": `{"service": {"name": "web", "id": null, "port": 80, "token": "secret", "tags": ["a", "b"],
  "meta": {"node_meta": "1", "Name": "2"}, "weights": {"passing": 3}, "check": {},
  "tagged_addresses": {"lan_ipv4": {"address": "10.0.0.1", "port": 81}},
  "connect": [{"sidecar_service": {}}], "proxy": {"upstreams": [{"destination_name": "db"}]},
  "checks": [{"http": "http:\/\/localhost\/", "interval": "2s", "header": {"x_id": ["1"]}, "body": "<ping>\n"},
  	{"ttl": "5s"}]
}, "checks": [], "services": null}`,
}

func TestDefinitionForms(t *testing.T) {
	for name, text := range definitionForms {
		inDirectory(t, name, text)
		d, err := v1.LoadDefinitions(".", false)
		require.NoError(t, err)
		require.Len(t, d.Instances, 1, name)
		in := d.Instances[0]
		require.Equal(t, []string{"secret", name + ":1"}, []string{in.Token, in.Source})
		require.Regexp(t, `^\[`+name+`:\d+: (sidecar_service|SidecarService)\]$`, fmt.Sprint(d.Ignored))
		require.JSONEq(t, `{"TaggedAddresses":{"lan_ipv4":{"Address":"10.0.0.1","Port":81}},
			"Proxy":{"Upstreams":[{"DestinationName":"db","MeshGateway":{}}],"MeshGateway":{},"Expose":{}}}`,
			string(in.Extra), name)
		in.Extra = nil
		requireRecord(t, `name:"web" id:"web" port:80 depends_on_node:true tags:["a","b"] weights{passing:3 warning:1}
			meta{key:"Name" value:"2"} meta{key:"node_meta" value:"1"}
			checks{id:"service:web:1" name:"Service 'web' check" node_scoped:true status:CRITICAL
				kind:HTTP target:"http://localhost/"
				interval:2000000000 timeout:10000000000 headers{name:"x_id" values:"1"} body:"<ping>\n"}
			checks{id:"service:web:2" name:"Service 'web' check" node_scoped:true status:CRITICAL
				kind:TTL ttl:5000000000}`, in.Service)
	}
}

func TestSkippedFilesAreNamed(t *testing.T) {
	inDirectory(t, "web.JSON", "", "web.json.txt", "", "web.yaml", "", "services/db.hcl", "", "old.hcl/db.hcl", "",
		"a.hcl", "", "a.hcl~", "", "a.hcl.bak", "", ".a.hcl.swp", "", "#a.hcl#", "", "..data/a.hcl", "")
	d, err := v1.LoadDefinitions(".", false)
	require.NoError(t, err)
	require.Equal(t, []string{"old.hcl", "services", "web.JSON", "web.json.txt", "web.yaml"}, d.Skipped)

	for i := range 30 {
		require.NoError(t, os.WriteFile(fmt.Sprint(i, ".yaml"), nil, 0o600))
	}
	d, err = v1.LoadDefinitions(".", false)
	require.NoError(t, err)
	require.Equal(t, []string{"15 more in ."}, d.Skipped[20:])
}

func TestDefinitionsOfADirectory(t *testing.T) {
	inDirectory(t,
		"a.json", `{"check": {"name": "ping", "service_id": "db1", "args": ["ping", "-c1"], "interval": "1s",
			"output_max_size": 2}}`,
		"b.hcl", "service { name = \"db\", id = \"db1\" }\nservice { name = \"cache\" }\n"+
			"check { id = \"disk\", ttl = \"1s\" }",
		"consul.hcl", "encrypt = \"secret\"\nacl { tokens { agent = \"secret\" } }\nacl { enabled = true }",
		"empty.json", "", "notes.txt", "{", "old.hcl/bad.hcl", "{", "sub/linked", `service { name = "linked" }`)
	require.NoError(t, os.Symlink("sub/linked", "a.hcl"))
	d, err := v1.LoadDefinitions(".", true)
	require.NoError(t, err)
	var found []string
	for _, in := range d.Instances {
		found = append(found, in.Id+" "+in.Source)
	}
	require.Equal(t, []string{"linked a.hcl:1", "db1 b.hcl:1", "cache b.hcl:2"}, found)
	require.Equal(t, []string{"a.json:2: output_max_size", "consul.hcl: encrypt", "consul.hcl: acl"}, d.Ignored)
	requireRecord(t, `name:"db" id:"db1" depends_on_node:true
		checks{id:"ping" name:"ping" node_scoped:true status:CRITICAL
		kind:SCRIPT args:["ping","-c1"] interval:1000000000 timeout:30000000000}`, d.Instances[1].Service)
	require.Len(t, d.NodeChecks, 1)
	requireRecord(t, `id:"disk" node_scoped:true status:CRITICAL kind:TTL ttl:1000000000`, d.NodeChecks[0])

	_, err = v1.LoadDefinitions(".", false)
	require.EqualError(t, err,
		"a.json:1: script checks are disabled; start the agent with --enable-local-script-checks")
}

// badDefinitions has the start of the error for each content. "|" stands for a line break.
var badDefinitions = map[string]string{
	`service {|name = "a"|prot = 1 }`:                   `x.hcl:3: unknown key "prot"`,
	`service "a" {|port = 1 }`:                          `x.hcl:1: unknown key "a"`,
	`service { name = "a"|check {|intervall = "1s" } }`: `x.hcl:3: unknown key "intervall"`,
	`service { name = "a"|connect {|sidecar = 1 } }`:    `x.hcl:3: unknown key "sidecar"`,
	`{"service": {|"name": "a",|"prot": 1}}`:            `x.json:3: unknown key "prot"`,
	`{"service": {|"port": "80"}}`:                      `x.json:2: "port" must be a whole number`,
	`{"service": {|"name": "a",|}}`:                     `x.json:2: invalid JSON`,
	`{"service": {}}|{}`:                                `x.json:2: invalid JSON`,
	`{"services": [|"secret"]}`:                         `x.json:2: "services" must be an object`,
	`service {|port = 65536 }`:                          `x.hcl:2: "port" must be a whole number`,
	`service {|token = ["secret"] }`:                    `x.hcl:2: "token" must be a string`,
	`check {|interval = 10 }`:                           `x.hcl:2: "interval" must be a duration`,
	`|service { port = 1 }`:                             `x.hcl:2: Missing service name`,
	`service { name = "a"|check { tcp = "h:1" } }`:      `x.hcl:2: Invalid check "service:a": Interval`,
	`|check { ttl = "1s" }`:                             `x.hcl:2: a check outside a service needs a name`,
	`|check { id = "serfHealth", ttl = "1s" }`:          `x.hcl:2: the check id "serfHealth" is reserved`,
	`|check { id = "c", ttl = "1s", service_id = "a" }`: `x.hcl:2: no file defines a service ` +
		`with the id "a"`,
	`|check { id = "c", script = "secret" }`:            `x.hcl:2: "script" is not supported`,
	`|check { id = "c", args = ["a"] }`:                 `x.hcl:2: a check with args needs an interval`,
	`|check { id = "c", args = ["a"], ttl = "1s" }`:     `x.hcl:2: a check with args may not have ttl`,
	`|check { id = "c", args = [""], interval = "1s" }`: `x.hcl:2: args must begin with a program`,
	`|encrypt = secret`:                                 `x.hcl:2: invalid HCL: no value follows "="`,
	`|service =`:                                        `x.hcl:2: invalid HCL: no value follows "="`,
	`|encrypt "secret"`: `x.hcl:2: invalid HCL: ` +
		`key expected start of object`,
	`|service {|name = "a"|`:                  `x.hcl:2: invalid HCL: "{" is not closed`,
	`services = [|{|tags = ["a" "secret"] }]`: `x.hcl:3: invalid HCL: error parsing list`,
	`|encrypt = "secret|`:                     `x.hcl:2: invalid HCL: literal not terminated`,
	`|a = 99999999999999999999`: `x.hcl:2: invalid HCL: ` +
		`a number or a string is malformed`,
	`|a = ` + strings.Repeat("[", 1000):                                `x.hcl:2: objects and lists are nested`,
	`|` + strings.Repeat("a ", 1000) + "{}":                            `x.hcl:2: objects and lists are nested`,
	`{"a":|` + strings.Repeat("[", 99) + strings.Repeat("]", 99) + "}": `x.json:2: objects and lists are nested`,
}

func TestDefinitionErrors(t *testing.T) {
	for text, want := range badDefinitions {
		name, _, _ := strings.Cut(want, ":")
		inDirectory(t, "a.hcl", "service { name = \"first\"\ncheck { ttl = \"1s\" } }", name,
			strings.ReplaceAll(text, "|", "\n"))
		_, err := v1.LoadDefinitions(".", true)
		require.ErrorContains(t, err, want, text)
		require.NotContains(t, err.Error(), "secret")
	}
}

func TestAMisspeltCheckIsNotTakenForASetting(t *testing.T) {
	inDirectory(t, "a.hcl", `server = false chekc { name = "disk" ttl = "1s" }`)
	_, err := v1.LoadDefinitions(".", false)
	require.ErrorContains(t, err, `a.hcl:1: unknown key "chekc"`)
}

func TestDefinitionProblems(t *testing.T) {
	const first = "first(service:first TTL)"
	for _, tt := range []struct{ text, served, problem string }{
		{`service { name = "a" check { alias_service = "first" status = "passing" } check { ttl = "1s" } }`,
			first + " a(service:a:1 PASSIVE, service:a:2 TTL)", `x.hcl:1: check "service:a:1" stays critical: `},
		{`check { id = "c" service_id = "first" args = ["a"] docker_container_id = "d" }`,
			"first(service:first TTL, c PASSIVE)", `"docker_container_id" is not supported`},
		{`check { id = "c" alias_node = "n" }`, first + " node(c PASSIVE)", `check "c" stays critical`},
		{
			`check { id = "c" http = "http://u:secret@h:x/?secret" interval = "1s" }`, first + " node(c PASSIVE)",
			`check "c" stays critical`,
		},
		{
			`service { name = "a/b" } check { id = "c" service_id = "a/b" ttl = "1s" }`, first,
			`service "a/b" is omitted: name may not`,
		},
		{
			`service { name = "a"` + strings.Repeat(` check { ttl = "1s" }`, 17) + "}", first,
			`service "a" is omitted: checks too large`,
		},
		{`service { name = "b" id = "first" check { id = "c" ttl = "1s" } }`,
			"b(service:first TTL, c TTL)", `a.hcl:1: service "first" is replaced: x.hcl:1 has the same id`},
		{
			`service { name = "first" check { tcp = "h:1" interval = "1s" } }`, "first(service:first TCP)",
			`check "service:first" is replaced`,
		},
		{`service { name = "b" check { id = "service:first" ttl = "1s" } }`,
			"first(service:first:first TTL) b(service:first TTL)", `is renamed to "service:first:first"`},
		{`check { id = "c" ttl = "1s" } check { id = "c" service_id = "first" ttl = "1s" }`,
			"first(service:first TTL, c TTL) node(c:node TTL)", `is renamed to "c:node"`},
		{`service { name = "a" address = "10.0.0.1 " }`, first, `service "a" is omitted: address "10.0.0.1 " is`},
		{strings.Repeat(`check { id = "c" udp = "h:1" } `, 5000), first + " node(c PASSIVE)", `check "c" is replaced`},
	} {
		inDirectory(t, "a.hcl", `service { name = "first" check { ttl = "1s" } }`, "x.hcl", tt.text)
		d, err := v1.LoadDefinitions(".", false)
		require.NoError(t, err, tt.problem)
		var served []string
		for _, in := range d.Instances {
			var checks []string
			for _, c := range in.Checks {
				require.Equal(t, record.Status_CRITICAL, c.Status)
				checks = append(checks, c.Id+" "+c.Kind.String())
			}
			served = append(served, in.Name+"("+strings.Join(checks, ", ")+")")
		}
		last := len(d.NodeChecks) - 1 // it lists the problems
		for _, c := range d.NodeChecks[:last] {
			require.Equal(t, record.Status_CRITICAL, c.Status)
			served = append(served, "node("+c.Id+" "+c.Kind.String()+")")
		}
		require.Equal(t, tt.served, strings.Join(served, " "), d.Problems[0])
		require.Contains(t, d.NodeChecks[last].Output, tt.problem)
		for _, c := range d.NodeChecks {
			require.NotContains(t, c.Output, "secret")
			require.NoError(t, command.Validate(command.Type_TYPE_CHECK_SET, &command.CheckSet{Node: "n", Check: c}))
		}
	}
}

func TestDefinitionBounds(t *testing.T) {
	refused := func(want string) {
		_, err := v1.LoadDefinitions(".", false)
		require.ErrorContains(t, err, want)
	}
	inDirectory(t, "a.hcl", strings.Repeat(" ", 512<<10+1))
	refused("a.hcl: the file has more than")
	for links, content := range map[int]string{8: strings.Repeat(" ", 512<<10), 1024: ""} {
		inDirectory(t, "a.hcl", content)
		for i := range links {
			require.NoError(t, os.Symlink("a.hcl", fmt.Sprint(i, ".hcl")))
		}
		refused("the directory may have at most")
	}
	inDirectory(t)
	require.NoError(t, os.Symlink(os.DevNull, "a.hcl"))
	refused("a.hcl: not a regular file")
}

// No content crashes the loader. It results in valid records or in an error with a line.
func FuzzDefinitions(f *testing.F) {
	for name, text := range definitionForms {
		f.Add(text, strings.HasSuffix(name, ".json"))
	}
	for text, want := range badDefinitions {
		f.Add(strings.ReplaceAll(text, "|", "\n"), strings.HasPrefix(want, "x.json"))
	}
	f.Add("# Zo\xeb", false)
	f.Fuzz(func(t *testing.T, text string, isJSON bool) {
		dir, name := t.TempDir(), map[bool]string{false: "x.hcl", true: "x.json"}[isJSON]
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text[:min(len(text), 512<<10)]), 0o600))
		d, err := v1.LoadDefinitions(dir, false)
		if err != nil {
			require.Regexp(t, `^(read )?.x\.(hcl|json):( line )?[1-9]\d*: `, strings.Replace(err.Error(), dir, "", 1))
			return
		}
		for _, in := range d.Instances {
			require.NoError(t, command.Validate(command.Type_TYPE_SERVICE_SET, in.Service))
		}
		for _, c := range d.NodeChecks {
			require.NotEqual(t, record.Check_SCRIPT, c.Kind)
			require.NoError(t, command.Validate(command.Type_TYPE_CHECK_SET, &command.CheckSet{Node: "n", Check: c}))
		}
	})
}
