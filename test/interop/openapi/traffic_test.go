package openapi

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/cluster/clustertest"
	"github.com/neogan74/konsul/consul"
	"github.com/neogan74/konsul/consul/aclrules"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/security/login/logintest"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/admin"
	"github.com/neogan74/konsul/service/backups"
)

// asBytes is the header of a body that is not JSON.
var asBytes = []string{"Content-Type", "application/octet-stream"}

// Real requests and responses agree with the document. They cover every operation, success status
// and parameter.
func TestOpenAPIDescribesRealTraffic(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := clustertest.Started(t, clustertest.Options{Nodes: 1})
		backupDir := t.TempDir()
		dir, err := backup.New(backupDir)
		require.NoError(t, err)
		cfg := service.Config{
			ACL:     true,
			Backups: backups.Config{Dir: dir, SpoolDir: t.TempDir()},
			Logger:  hclog.New(&hclog.LoggerOptions{Output: io.Discard}),
			Admin: admin.Config{
				Options: "datacenter: dc1"},
		}
		c := newCheckedClient(t, serveNode(t, cfg, nodes.Nodes[0]))
		c.secret = c.do(201, "POST /acl/bootstrap", "").String("secret")

		callTokens(c)
		callLogin(c)
		callKeys(c)
		callBatches(c)
		callSessions(c)
		callServices(c)
		callNodeChecks(c, nodes.Nodes[0].ID())
		callHosts(c)
		callTransfer(c)
		callBackups(c, backupDir)
		callMaintenance(c, nodes.Nodes[0])
		callMoveToDisk(c)
		callAllCombinations(c, nodes.Nodes[0])
		callCluster(c, nodes)
		callNode(c, nodes.Nodes[0])
		assert.Empty(t, c.untested(), "add a request for each of these statuses and parameters")
	})
}

func serveNode(t *testing.T, cfg service.Config, n *clustertest.Node) *apitest.Server {
	t.Helper()
	cfg.ConsulRules = aclrules.Language{}
	return apitest.Start(t, apitest.Config{Service: cfg, Routes: hostRoutes}, service.NodeOf(n.Store), n.Manager)
}

func callHosts(c *checkedClient) {
	const id = `"id":"0b0c0d0e-0000-4000-8000-000000000001"`
	c.do(409, "POST /hosts/app1/changes", `{`+id+`,"remove_instance":"web"}`)
	c.do(200, "PUT /hosts/app1", `{`+id+`,"address":"10.0.0.1"}`)
	c.do(200, "PUT /hosts/app1",
		`{`+id+`,"address":"10.0.0.1","meta":{"a":"b"},"remove_after":"1h","version":1,"revive":true}`)
	c.do(409, "PUT /hosts/app1", `{`+id+`,"address":"10.0.0.2"}`)
	c.do(200, "POST /hosts/app1/changes", `{`+id+`,"instance":{"name":"on-host","id":"on-host"}}`)
	c.do(409, "POST /hosts/app1/leave", `{`+id+`,"address":"10.0.0.2"}`)
	c.do(200, "POST /hosts/app1/leave", `{`+id+`,"address":"10.0.0.1"}`)
}

func callTokens(c *checkedClient) {
	c.do(200, "GET /acl/rules", "")
	c.do(409, "POST /acl/bootstrap", "")
	c.do(200, "PUT /acl/policies/app", `{"description":"d","rules":{"keys":{"app/":"write"},"services":{"":"list"},
		"sessions":"read","checks":"read","cluster":"read","data":"deny","acl":"deny"}}`)
	c.do(200, "GET /acl/policies", "")
	c.do(200, "GET /acl/policies/app", "")
	c.do(404, "GET /acl/policies/none", "")
	c.do(201, "POST /acl/tokens", "")
	c.do(201, "POST /acl/tokens", `{"id":"app","description":"d","policies":["app"],"expires_in":"1h"}`)
	c.do(409, "POST /acl/tokens", `{"id":"app"}`)
	c.do(200, "GET /acl/tokens", "")
	c.do(200, "GET /acl/tokens/app", "")
	c.do(200, "POST /acl/check", `{"resource":"data","level":"read"}`)
	c.do(200, "POST /acl/check", `{"token":"app","resource":"keys","name":"app/a","level":"write"}`)
	c.do(200, "PUT /acl/tokens/app", `{"policies":["app"]}`, "Idempotency-Key", "update")
	secret := c.do(200, "POST /acl/tokens/app/rotate", "").String("secret")
	anonymous := c.on(c.server, "")
	anonymous.do(200, "GET /acl/self", "", "X-Konsul-Token", secret)
	anonymous.do(403, "GET /kv/other", "", "X-Konsul-Token", secret)
	anonymous.do(401, "GET /kv/other", "")
	c.do(409, "DELETE /acl/policies/app", "")
	c.do(200, "DELETE /acl/tokens/app", "")
	c.do(404, "DELETE /acl/tokens/app", "")
	c.do(200, "DELETE /acl/policies/app", "")
}

func callLogin(c *checkedClient) {
	issuer := logintest.New()
	pods := apitest.LoginRule(issuer, "read-only")
	pods.DeniedNames = []string{"pods/stolen"}
	rule, err := json.Marshal(pods)
	require.NoError(c.t, err)
	c.do(200, "GET /acl/login-rules", "")
	c.do(200, "PUT /acl/login-rules/pods", string(rule))
	c.do(200, "GET /acl/login-rules", "")
	c.do(200, "GET /acl/login-rules/pods", "")
	anonymous := c.on(c.server, "")
	login := fmt.Sprintf(`{"rule":"pods","jwt":%q}`, issuer.JWT("shop", nil))
	secret := anonymous.do(201, "POST /acl/login", login).String("secret")
	c.on(c.server, secret).do(200, "DELETE /acl/self", "")
	c.do(200, "DELETE /acl/login-rules/pods", "", "Idempotency-Key", "delete the rule")
	c.do(404, "GET /acl/login-rules/pods", "")
	anonymous.do(401, "POST /acl/login", login)
}

func callKeys(c *checkedClient) {
	for _, method := range []string{"PUT", "POST"} {
		c.do(200, method+" /kv/app/"+method+"?cas=0&flags=7&ttl=1h", "text", asBytes...)
		c.do(200, method+" /kv/app/%FF"+method,
			`{"value":"/w==","encoding":"base64","cas":0,"flags":18446744073709551615,"ttl":"1h"}`)
		c.do(409, method+" /kv/app/"+method, `{"value":"v","cas":0}`)
	}
	c.do(413, "PUT /kv/large", strings.Repeat("x", 512<<10+1), asBytes...)
	first := c.do(200, "PUT /kv/app/dir/a", `{"value":"1"}`).Index()
	c.do(200, "GET /kv/app/PUT", "")
	c.do(200, "GET /kv/app%2F%FFPUT", "")
	c.do(404, "GET /kv/none", "")
	c.do(400, "GET /kv/app/PUT?at=1000000", "")
	c.do(200, "GET /kv?prefix=app/", "")
	c.do(200, "GET /kv?limit=1&after=app/POST", "")
	c.do(200, "GET /kv?prefix=app/&values=true&separator=/", "")

	time.Sleep(10 * time.Second) // later versions have a time
	events := c.watch("/watch?key=app/dir/a&prev=true")
	c.do(409, "DELETE /kv/app/dir/a?cas=1", "")
	c.do(200, fmt.Sprint("DELETE /kv/app/dir/a?cas=", first), "")
	c.do(200, "PUT /kv/app/dir/a", `{"value":"2"}`)
	events("delete", "put")
	c.watch(fmt.Sprint("/watch?prefix=app/&from=", first))("delete", "put")
	c.watch("/watch?prefix=", "Last-Event-ID", "1")("put", "put")
	c.watch("/watch?prefix=none/&state=true&consistency=linearizable&max_stale=1s")("reset", "synced", "alive")
	ended := string(c.do(200, fmt.Sprint("GET /watch?prefix=app/&wait=5s&from=", first), "").Body)
	assert.Contains(c.t, ended, "event: put")
	assert.NotContains(c.t, ended, "event: error")

	c.do(200, "DELETE /kv?prefix=app/dir/&dry_run=true", "")
	last := c.do(200, "DELETE /kv?prefix=app/dir/", "").Index()
	c.do(200, "GET /changes?prefix=app/&limit=2&since=1h", "")
	c.do(200, fmt.Sprintf("POST /rollback?prefix=app/&to=%d&from=%d&dry_run=true", first, last), "")
	c.do(200, "PUT /kv/applied/%FF", `{"value":"v"}`)
	applied := c.do(200, "POST /apply?prefix=applied/",
		`{"items":{"YXBwbGllZC9h":"1"},"keys_encoding":"base64"}`).Index()
	c.do(200, fmt.Sprint("POST /apply?prefix=applied/&prune=true&dry_run=true&from=", applied),
		`{"items":{"applied/a":"2"}}`)
	page := c.do(200, "POST /apply?prefix=paged/&keys_until=paged/a&more=true", `{"items":{"paged/a":"1"}}`)
	c.do(200, fmt.Sprint("POST /apply?prefix=paged/&keys_after=paged/a&change=", page.Uint("first_index")),
		`{"items":{"paged/b":"1"}}`)
	c.do(200, fmt.Sprint("POST /copy?source=applied/&destination=copy/&prune=true&dry_run=true&from=", applied), "")
	c.do(200, "POST /copy?source=applied/a&destination=moved&move=true&partial=true&message=why", "")
	c.do(200, fmt.Sprintf("GET /diff?prefix=app&after=a&limit=100&values=true&from=%d&to=%d", first, applied), "")
	c.do(200, "DELETE /kv?all=true", "")
	undo := fmt.Sprint("POST /undo?message=why&index=", c.do(200, "PUT /kv/app/undone", `{"value":"v"}`).Index())
	c.do(404, undo, `{"keys":["app/other"]}`)
	c.do(200, fmt.Sprint("POST /undo?index=", c.do(200, undo, "").Index()), "")
	c.do(200, "PUT /kv/app/merged.json", `{"value":"a\nb\nc"}`)
	merge := fmt.Sprint("POST /undo?merge=true&index=",
		c.do(200, "PUT /kv/app/merged.json", `{"value":"A\nb\nc"}`).Index())
	edited := c.do(200, "PUT /kv/app/merged.json", `{"value":"A\nb\nC"}`).Index()
	c.do(409, merge, "")
	c.do(200, fmt.Sprint(merge, "&dry_run=true&no_verify=true&merge_at=", edited), "")
	c.do(200, fmt.Sprint("POST /rollback?all=true&message=why&to=", first), "")
}

func callBatches(c *checkedClient) {
	c.do(200, "POST /batch/set", `{"items":{"b/1":"text","b/2":{"value":"/w==","encoding":"base64"}}}`)
	c.do(200, "POST /batch/set", `{"items":{"/w==":"text"},"keys_encoding":"base64"}`)
	c.do(200, "POST /batch/get", `{"keys":["b/1","b/2","none"]}`)
	c.do(200, "POST /batch/get", `{"keys":["/w=="],"keys_encoding":"base64"}`)
	c.do(200, "POST /txn", `{"compare":[
		{"key":"b/2","target":"value","op":"=","value":"/w==","encoding":"base64"},
		{"key":"b/1","target":"modify_index","op":">","value":1},
		{"key":"b/1","target":"create_index","op":"<","value":1000000},
		{"key":"/w==","key_encoding":"base64","target":"exists","op":"!=","value":false}
	],"then":[
		{"op":"set","key":"b/3","value":"/w==","encoding":"base64","cas":0,"flags":1,"ttl":"1h"},
		{"op":"get","key":"b/3"}, {"op":"get","key":"none"},
		{"op":"delete","key":"/w==","key_encoding":"base64"}, {"op":"delete_prefix","key":"b/"}
	],"else":[{"op":"get","key":"b/1"}]}`)
	c.do(200, "POST /txn", `{"then":[{"op":"set","key":"noted/a","value":"1"}],"message":"why"}`)
	c.do(200, "POST /apply?prefix=noted/&message=why", `{"items":{"noted/a":"2"}}`)
	c.do(200, "GET /changes?prefix=noted/", "")
	c.do(200, "GET /changes?condense=true", "")
	c.do(200, "GET /changes?key=noted/a&author=alice&group=true", "")
	c.do(409, "POST /txn", `{"then":[{"op":"set","key":"app/PUT","value":"v","cas":0}]}`)
	c.do(200, "POST /bulk", `{"ops":[{"op":"txn","txn":{"then":[{"op":"delete","key":"none"}]}}]}`)
	c.do(200, "POST /bulk", `{"ops":[{"op":"get","key":"b/1"},{"op":"get","key":"none"}]}`)
	c.do(200, "POST /bulk", `{"idempotency_key":"bulk","ops":[{"op":"set","key":"bulk/a","value":"1"},`+
		`{"op":"add","key":"bulk/n","delta":1},{"op":"delete","key":"none"}]}`)
	c.do(200, "POST /batch/delete", `{"keys":["b/1"]}`)
	c.do(200, "POST /add?key=%FE&delta=-2&ttl=1h&cas=0", "")
	c.do(409, "POST /add?key=app/PUT&delta=1", "")
	c.do(200, "POST /txn", `{"compare":[
		{"key":"count","target":"session","op":"=","value":""},
		{"key":"count","target":"lock_index","op":"=","value":7}
	],"else":[{"op":"add","key":"count","delta":1}]}`)
}

func callSessions(c *checkedClient) {
	id := c.do(201, "POST /sessions", `{"name":"n","ttl":"2s","behavior":"delete","lock_delay":"1h"}`).String("id")
	other := c.do(201, "POST /sessions", "").String("id")
	for _, method := range []string{"PUT", "POST"} {
		c.do(200, method+" /kv/lock?acquire="+id, "holder", asBytes...)
		c.do(200, method+" /kv/lock?wait=1s&keep_value=true&acquire="+id, "")
		c.do(409, method+" /kv/lock?acquire="+other, `{"value":"v"}`)
		c.do(200, method+" /kv/lock?release="+id, "")
	}
	c.do(404, "PUT /kv/lock?acquire=none", `{"value":"v"}`)
	locked := c.do(200, "POST /txn", fmt.Sprintf(`{"then":[{"op":"acquire","key":"lock","value":"v","session":%[1]q},
		{"op":"release","key":"lock","session":%[1]q},
		{"op":"acquire","key":"lock","value":"v","session":%[1]q}]}`, id)).Index()
	c.do(200, "GET /kv/lock", "")
	c.do(200, "PUT /kv/count?acquire="+id, "1", asBytes...)
	c.do(200, "POST /add?key=count&delta=1", "")
	c.do(409, "POST /rollback?prefix=lock&to="+fmt.Sprint(locked-1), "") // skips the held key
	c.do(200, "GET /sessions", "")
	c.do(200, "GET /sessions/"+id, "")
	c.do(200, "PUT /sessions/"+id+"/renew", "")
	time.Sleep(5 * time.Second)
	c.do(404, "PUT /sessions/"+id+"/renew", "")
	c.do(404, "GET /sessions/"+id, "")
	c.do(409, "PUT /kv/lock?acquire="+other, `{"value":"v"}`) // during the lock delay
	c.do(200, "DELETE /lock-delays?key=lock", "")
	c.do(200, "DELETE /lock-delays?prefix=lock", "")
	c.do(200, "DELETE /lock-delays?all=true", "")
	c.do(200, "DELETE /sessions/"+other, "")
}

func callServices(c *checkedClient) {
	one, all := c.watch("/watch?service=web&prev=true"), c.watch("/watch?services=true")
	c.do(200, "PUT /services/web", `{"id":"web/1","address":"10.0.0.1","port":80,"tags":["a"],"meta":{"zone":"a"},
		"ttl":"1h","checks":[
		{"id":"c/1","name":"n","ttl":"1h","status":"passing"}, {"passive":true,"status":"warning"},
		{"http":"http://10.0.0.1/","interval":"1h","timeout":"1s",
		"passing_after":2,"critical_after":2,"status":"passing"},
		{"tcp":"10.0.0.1:80","status":"passing"}]}`)
	c.do(200, "PUT /services/web", `{"address":"10.0.0.2","port":80}`)
	c.do(200, "DELETE /services/web?id=web", "")
	c.do(200, "PUT /services/old", `{"address":"127.0.0.1","port":1}`)
	c.do(200, "DELETE /services/old?all=true", "")
	one("put", "put", "delete")
	all("put", "put", "delete")
	c.do(200, "PUT /services/web/heartbeat?id=web/1", "")
	c.do(200, "PUT /services/web/checks/c%2F1?id=web/1", `{"status":"warning","output":"slow"}`)
	c.do(404, "PUT /services/web/checks/none?id=web/1", `{"status":"passing"}`)
	c.do(200, "GET /services", "")
	c.do(200, "GET /services?detail=true&tag=a&meta=zone:a&healthy=true", "")
	c.do(200, "GET /services/web?tag=a&meta=zone:a&healthy=true", "")
	c.do(200, "GET /services/web?tag=a&tag=none", "")
	c.do(200, "GET /services/web/checks", "")
	c.do(200, "PUT /services/job", `{"address":"10.0.0.3","port":80,"ttl":"1s"}`)
	time.Sleep(5 * time.Second)
	for _, request := range []string{"GET /services/%s", "GET /services/%s/checks", "PUT /services/%s/heartbeat"} {
		c.do(410, fmt.Sprintf(request, "job"), "")
		c.do(404, fmt.Sprintf(request, "none"), "")
	}
}

func callNodeChecks(c *checkedClient, node string) {
	c.do(200, "PUT /checks/disk", `{"ttl":"1h"}`)
	c.do(400, "PUT /checks/disk", `{}`)
	c.do(200, "PUT /checks/disk/status?node="+node, `{"status":"passing"}`)
	c.do(200, "GET /checks?node="+node, "")
	c.do(200, "DELETE /checks/disk?node="+node, "")
	c.do(404, "PUT /checks/disk/status", `{"status":"passing"}`)
}

func callTransfer(c *checkedClient) {
	c.do(200, "POST /import", `{"services":{"opaque":{"data":"/w==","data_encoding":"base64"}}}`)
	c.do(200, "GET /services/opaque", "")
	c.do(200, "POST /import", `{"nodes":{"ext":{"address":"10.0.0.9","uuid":"11111111-2222-3333-4444-555555555555",
		"addresses":{"lan":"10.0.0.9"},"meta":{"rack":"1"},
		"checks":[{"id":"up","passive":true,"status":"passing","output":"ok"}]}},
		"services":{"db":{"id":"ext/db","node":"ext","local_id":"db","depends_on_node":true,"inherits_address":true,
		"address":"10.0.0.9","port":1,"weights":{"passing":2,"warning":1},"extra":"{}","checks":[
		{"id":"h","node_scoped":true,"notes":"n","deregister_after":"1h","http":"https://10.0.0.9/","method":"POST",
		"headers":{"A":["b"]},"body":"b","critical_after":2,"warning_after":1,
		"disable_redirects":true,"tls_skip_verify":true,"extra":"{}"}]}}}`)
	c.do(200, "GET /services/db", "")
	c.do(200, "GET /services/db/checks", "")
	c.do(200, "GET /checks", "")
	c.do(200, "GET /export?prefix=app/", "")
	document := string(c.do(200, "GET /export", "").Body)
	c.do(200, "POST /import?on_conflict=skip", document)
	c.do(200, "POST /import?dry_run=true", document, "Prefer", "return=minimal")
	planned := c.do(200, "POST /import?prefix=app/&dry_run=true", document).Uint("from")
	c.do(200, fmt.Sprint("POST /import?prefix=app/&from=", planned), document)
	c.do(409, "POST /import?on_conflict=fail", document)
	c.do(400, "POST /import", `{"kv_base64":{"/w==":{"value":"?","encoding":"base64"}}}`)
}

func callBackups(c *checkedClient, dir string) {
	since := c.do(200, "POST /backup", `{"path":"full","overwrite":true,"stale":true}`).Uint("index")
	c.do(409, "POST /backup", `{"path":"full"}`)
	c.do(200, "PUT /kv/later", `{"value":"v"}`)
	c.do(200, "POST /backup", fmt.Sprintf(`{"path":"increment","since":%d}`, since))
	c.do(200, "POST /backup", "")
	require.NoError(c.t, os.WriteFile(filepath.Join(dir, "damaged.snap"), []byte("damaged"), 0o600))
	c.do(200, "GET /backups", "")
	c.do(200, fmt.Sprint("GET /snapshot?consistency=stale&since=", since), "")
	full := string(c.do(200, "GET /snapshot", "").Body)

	events := c.watch("/watch?key=none")
	c.do(200, "POST /restore", `{"path":["full","increment"],"with_acl":true}`)
	events("error")
	c.do(200, "POST /restore", `{"path":"full"}`)
	c.do(200, "POST /restore", `{"path":"full","dry_run":true}`)
	c.do(200, "PUT /snapshot?dry_run=true", full, asBytes...)
	c.do(200, "GET /restore", "")
	c.do(404, "POST /restore", `{"path":"none"}`)
	c.do(200, "PUT /snapshot?with_acl=true", full, asBytes...)
	c.do(400, "PUT /snapshot", "no backup", asBytes...)
	c.do(410, "GET /kv/later?at=1", "")
	c.do(410, "GET /watch?key=later&from=1&wait=1s", "")
}

// slowNode is a node whose maintenance takes longer than a request may wait.
type slowNode struct{ service.Node }

func (slowNode) Compact(context.Context, *raftstore.Drop) (mvcc.Maintained, error) {
	return mvcc.Maintained{}, context.DeadlineExceeded
}

func (slowNode) CollectGarbage(context.Context) (mvcc.Maintained, error) {
	return mvcc.Maintained{}, context.DeadlineExceeded
}

func callMaintenance(c *checkedClient, n *clustertest.Node) {
	c.do(200, "GET /debug/pprof/heap?seconds=0&gc=1", "")
	c.do(200, "GET /debug/config", "")
	c.do(200, "GET /debug/log-level", "")
	c.do(200, "PUT /debug/log-level", `{"level":"warn"}`)
	c.do(200, "POST /admin/gc", "")
	c.do(200, "POST /admin/compact", `{"drop_history":true}`)
	c.do(200, "POST /admin/compact", `{"drop_history":true,"prefix":"a/"}`)
	c.do(200, "GET /changes", "")
	c.do(200, "POST /admin/sync", "")
	slow := c.on(apitest.Start(c.t, apitest.Config{}, slowNode{service.NodeOf(n.Store)}, n.Manager), "")
	slow.do(202, "POST /admin/gc", "")
	slow.do(202, "POST /admin/compact", "")
}

func callMoveToDisk(c *checkedClient) {
	n := clustertest.Started(c.t,
		clustertest.Options{Nodes: 1, Store: func(cfg *raftstore.Config) { cfg.InMemory = true }}).Nodes[0]
	defer n.Stop()
	c = c.on(serveNode(c.t, service.Config{
		Admin: admin.Config{PersistenceType: "memory", MoveTo: filepath.Join(c.t.TempDir(), "data")},
	}, n), "")
	c.do(200, "PUT /kv/a", `{"value":"v"}`)
	c.do(409, "POST /admin/sync", "")
	c.do(200, "POST /admin/config", `{"persistence":{"enabled":true,"type":"badger"}}`)
	c.do(200, "POST /admin/sync", "")
	c.do(200, "GET /health", "")
}

func callCluster(c *checkedClient, nodes *clustertest.Cluster) {
	first, second := nodes.Nodes[0], nodes.Add(0)
	c.do(409, "DELETE /cluster/leave/"+first.ID(), "")
	second.Join = nil
	second.Start()
	joiner := c.on(serveNode(c.t, service.Config{}, second), "")
	joiner.do(200, "GET /cluster/status", "")
	joiner.do(200, "GET /health", "")
	joiner.do(503, "GET /health/ready", "")
	joiner.do(200, "POST /cluster/bootstrap",
		`{"phase":"prepare","from":"a","expect":3,"ballot":{"round":1,"node":"a"}}`)
	joiner.do(200, "POST /cluster/join", fmt.Sprintf(`{"join":[%q]}`, first.API))
	nodes.WaitVoters(2, first, second)
	member := fmt.Sprintf(`{"node_id":%q,"address":%q,"api_address":%q,"voter":true`,
		second.ID(), second.Raft, second.API)
	c.do(200, "POST /cluster/join", member+"}")
	c.do(409, "POST /cluster/join", member+`,"cluster_id":"other"}`)

	c.do(200, "GET /cluster/status", "")
	c.do(200, "GET /cluster/peers", "")
	c.do(200, "GET /cluster/leader", "")
	c.do(200, fmt.Sprint("GET /cluster/digest?at=", c.do(200, "PUT /kv/a", `{"value":"v"}`).Index()), "")
	c.do(200, "POST /cluster/snapshot", "")
	c.do(404, "POST /cluster/transfer", `{"to":"none"}`)
	c.do(200, "POST /cluster/transfer", "")
	c.do(404, "DELETE /cluster/leave/none", "")
	c.do(200, "DELETE /cluster/leave/"+second.ID(), "")
	nodes.WaitVoters(1, first)
}

const soaQuery = "\x00\x01\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x06consul\x00\x00\x06\x00\x01"

func callNode(c *checkedClient, n *clustertest.Node) {
	for _, path := range []string{"/", "/openapi.json", "/metrics", "/health", "/health/live", "/health/ready"} {
		c.do(200, "GET "+path, "")
	}
	c.do(200, "POST /dns-query?udp_size=512", soaQuery, "Content-Type", "application/dns-message")
	c.do(400, "POST /dns-query", "x", "Content-Type", "application/dns-message")
	c = c.on(serveNode(c.t, service.Config{}, n), "")
	n.Stop()
	c.do(503, "GET /health", "")
}

func hostRoutes(svc *service.Service) []api.Route { return consul.HostRoutes(svc, "dc1", "consul") }
