//go:build e2e && linux

package growth_test

import (
	"bytes"
	"strings"
	"time"

	"github.com/neogan74/konsul/client"
)

// operation is a job, and the ways to get it done. It must leave the data set at its size.
type operation struct {
	name  string
	job   job
	want  want
	ways  []way
	given way  // runs before each batch, and is not measured
	once  bool // a run uses up what it is given
}

func op(name string, j job, w want, ways ...way) operation {
	return operation{name: name, job: j, want: w, ways: ways}
}

// beside prepares each batch of runs.
func (o operation) beside(given way) operation {
	o.given = given
	return o
}

// after prepares each run.
func (o operation) after(given way) operation {
	o.given, o.once = given, true
	return o
}

const (
	importScratch = "POST /import @import.json"
	deleteScratch = "DELETE /kv?prefix=scratch/"
	watchSignal   = "GET /watch?key=signal&from={start}"
)

// table has the operations on the data set of data_test.go. Those that lengthen the history come
// after those that read it, and a restore, which ends the history, is the last.
var table = []operation{
	// Reads of keys.
	op("get", constant, has(value),
		web("GET /kv/"+key), web("GET /v1/kv/"+key+"?raw"), cli("kv get "+key), web("GET /ui/keys/key?key="+key),
		goClient(func(n *node) answer { return of(n.Get(n.ctx, key)) })),
	op("get a large value", linear, times(many, "line "),
		web("GET /kv/large"), web("GET /v1/kv/large?raw"), cli("kv get large"),
		web("GET /ui/keys/edit?key=large"),
		goClient(func(n *node) answer { return of(n.Get(n.ctx, "large")) })),
	op("get a batch", linear, times(few, value), web("POST /batch/get @gets.json")),
	op("list", linear, times(keys, "keys/"),
		pages("GET /kv?prefix=keys/&values=true"), web("GET /v1/kv/keys/?recurse"), cli("kv list keys/ --values"),
		goClient(func(n *node) answer { return collect(n.List(n.ctx, client.ListOptions{Prefix: "keys/"}), nil) })),
	op("list one folder", constant, has("keys/0001/99"),
		web("GET /kv?prefix=keys/0001/"), web("GET /v1/kv/keys/0001/?keys"), cli("kv list keys/0001/"),
		web("GET /ui/keys?prefix=keys/0001/").has("0001%2F99"),
		goClient(func(n *node) answer { return of(n.ListKeys(n.ctx, client.ListOptions{Prefix: "keys/0001/"})) })),
	op("list the folders", linear, times(few, "keys/"),
		pages("GET /kv?prefix=keys/&separator=/"), web("GET /v1/kv/keys/?keys&separator=/"),
		cli("kv list keys/ --separator /"), web("GET /ui/keys?prefix=keys/").has("0001/")),
	op("list the top level", constant, has("keys/"),
		web("GET /kv?prefix=k&separator=/"), cli("kv list k --separator /"), cli("kv list k --separator / --values")),
	op("list a deleted prefix", constant, has("[]"), web("GET /kv?prefix=gone/")),
	op("search names", linear, has("0001/07"),
		pages("GET /kv?contains=0001/07"), cli("kv list --contains 0001/07"), web("GET /ui/keys?q=0001/07")),
	op("export", linear, times(keys, value),
		web("GET /export"), cli("export"),
		goClient(func(n *node) answer {
			var document bytes.Buffer
			_, err := n.Backups().Export(n.ctx, &document, client.ExportOptions{})
			return plain(document.Bytes(), err)
		})),
	op("pull", linear, has("{many}"), cli("kv pull --prefix config/ pulled-{new}")),
	op("pull again", linear, has("{many}"), cli("kv pull --prefix config/ pulled")),
	op("apply without a change", linear, has("{many}"),
		web("POST /apply?prefix=config/ @apply.json"), cli("kv apply --prefix config/ config.yaml"),
		goClient(func(n *node) answer {
			return of(n.Changes().Apply(n.ctx, client.ApplyOptions{Prefix: "config/", Items: n.config}))
		})),

	// Reads of the history.
	op("get a past value", constant, has("first"),
		web("GET /kv/edited?at={first}"), cli("kv get edited --at {first}"),
		web("GET /ui/keys/key?key=edited&at={first}"),
		goClient(func(n *node) answer { return of(n.Get(n.ctx, "edited", client.At(n.number("first")))) })),
	op("list past keys", linear, times(changed, "gone/"),
		pages("GET /kv?prefix=gone/&at={full}"), cli("kv list gone/ --at {full}"),
		goClient(func(n *node) answer {
			return collect(n.Keys(n.ctx, client.ListOptions{Prefix: "gone/"}, client.At(n.number("full"))), nil)
		})),
	op("list one past folder", constant, has("gone/0000/79"),
		web("GET /kv?prefix=gone/0000/&at={full}"), web("GET /ui/keys?prefix=gone/0000/&at={full}").has("0000%2F79")),
	op("log", constant, has("newest"),
		web("GET /changes?limit=20&condense=true"), cli("kv log"), web("GET /ui/activity"),
		goClient(func(n *node) answer { return of(n.Changes().Log(n.ctx, client.LogOptions{Limit: 20})) })),
	op("log of an old prefix", constant, has("old/setting"),
		web("GET /changes?prefix=old/"), cli("kv log old/"), web("GET /ui/activity?prefix=old/").has("old%2Fsetting")),
	op("log of a large change", linear, has("gone/"), cli("kv log gone/ -n 1")),
	op("log of an author without changes", constant, has(`"changes":[]`), web("GET /changes?author=nobody")),
	op("versions of a key", constant, has("edited"),
		web("GET /changes?key=edited&limit=20"), cli("kv log --key edited --diff"),
		web("GET /ui/keys/history?key=edited")),
	op("show a large deletion", linear, times(changed, "gone/"), cli("kv show {deletion}")),
	op("show a page of a large deletion", constant, has("0000%2F07"), web("GET /ui/activity/change?index={deletion}")),
	op("show an edit of a large value", linear, has("7 an edit"),
		cli("kv show {edit}"), web("GET /ui/activity/change?index={edit}&values=1").has("<ins")),
	op("diff", linear, times(changed, "gone/"),
		pages("GET /diff?prefix=gone/&from={full}&to={deletion}&values=true"), cli("kv diff gone/ --from {full}"),
		goClient(func(n *node) answer {
			var all []client.DiffPage
			o := client.DiffOptions{Prefix: "gone/", From: n.point("full"), Values: true}
			err := n.Changes().Diff(n.ctx, o, func(p client.DiffPage) error { all = append(all, p); return nil })
			return of(all, err)
		})),
	op("diff of an old prefix", constant, has("old/setting"),
		web("GET /diff?prefix=old/&from={first}"), cli("kv diff old/ --from {first}")),
	op("plan a rollback", linear, has("{changed}"),
		web("POST /rollback?prefix=gone/&to={full}&dry_run=true"),
		cli("kv rollback --prefix gone/ --to {full} --dry-run")),

	// Watches and blocking reads.
	op("watch from the state", linear, times(keys, value),
		stream("GET /watch?prefix=keys/&state=true"),
		goClient(func(n *node) answer {
			return collect(n.WatchPrefix(n.ctx, "keys/"), func(client.PrefixState) bool { return true })
		})),
	op("resume a watch", linear, times(changed, "gone/"),
		stream("GET /watch?prefix=gone/&from={full}"), cliStream("kv watch gone/ --from {full}"),
		goClient(func(n *node) answer {
			changes := n.Watch(n.ctx, client.WatchOptions{Prefix: "gone/", From: n.number("full")})
			return collect(changes, func(c client.Change) bool { return c.Index == n.number("deletion") })
		})),
	op("resume a watch of an old key", constant, has("second"),
		web("GET /watch?key=old/setting&from={first}&wait=0s")),
	op("blocking read that is due", constant, has("second"),
		web("GET /kv/old/setting?index={first}"), web("GET /v1/kv/old/setting?raw&index={first}"),
		goClient(func(n *node) answer {
			return of(n.Get(n.ctx, "old/setting", client.Wait(n.number("first"), time.Minute)))
		})),
	op("wake watches", linear, has("done"), web("PUT /kv/signal {new}").then(woken)).after(waiting(watchSignal)),
	op("wake blocking reads", linear, has("done"), web("PUT /kv/signal {new}").then(woken)).
		after(waiting("GET /kv/signal?index={start}&wait=5m")),
	op("wake blocking queries", linear, has("done"), web("PUT /v1/kv/signal {new}").then(woken)).
		after(waiting("GET /v1/kv/signal?index={start}&wait=5m")),
	op("put beside watches", constant, has("key set"), web("PUT /kv/one {new}")).beside(waiting(watchSignal)),

	// Services, checks and nodes.
	op("find a small service", constant, has("10.0.0.7"),
		web("GET /services/db?healthy=true"), web("GET /v1/health/service/db?passing"), cli("service get db"),
		web("GET /ui/services/service?name=db"), lookup("udp A db.service"),
		goClient(func(n *node) answer { return of(n.Service(n.ctx, "db", client.Healthy())) })),
	op("find a large service", linear, times(many, "10.0."),
		web("GET /services/web?healthy=true"), web("GET /v1/health/service/web?passing"), cli("service get web"),
		web("GET /ui/services/service?name=web").has("10.0."), lookup("tcp SRV web.service").has(".addr."),
		goClient(func(n *node) answer { return of(n.Service(n.ctx, "web", client.Healthy())) })),
	op("find some instances of a large service", constant, has("10.0."), lookup("udp A web.service")),
	op("find one instance by its tag", constant, has("10.0.0.7"),
		web("GET /services/web?tag=tag-7"), web("GET /v1/catalog/service/web?tag=tag-7"),
		lookup("udp A tag-7.web.service")),
	op("filter instances", linear, has("web-7"), web("GET /v1/health/service/web?filter=Service.ID==%22web-7%22")),
	op("list services", linear, times(many, "app-"),
		web("GET /services"), web("GET /v1/catalog/services"), cli("service list"),
		web("GET /ui/services").has("app-"), goClient(func(n *node) answer { return of(n.Services(n.ctx)) })),
	op("list services after a new tag", linear, times(many, "tag-"), web("GET /v1/catalog/services")).
		after(web(`PUT /services/web {"id":"web-x","address":"10.0.9.9","port":80,"tags":["new-{new}"]}`)),
	op("list all instances", linear, times(many, "app-"),
		web("GET /services?detail=true"), cli("service list --detail"),
		goClient(func(n *node) answer { return of(n.Instances(n.ctx)) })),
	op("list checks", linear, times(many, "passing"),
		web("GET /services/web/checks"), web("GET /v1/health/state/any"),
		goClient(func(n *node) answer { return of(n.ServiceChecks(n.ctx, "web")) })),
	op("list nodes", linear, times(few, "host-"),
		web("GET /checks"), web("GET /v1/catalog/nodes"), web("GET /ui/nodes").has("host-")),
	op("find a node", constant, has("192.0.2.1"),
		web("GET /v1/catalog/node/host-1"), web("GET /ui/nodes/node?name=host-1"), lookup("udp A host-1.node")),
	op("register and deregister", constant, has("deregistered"),
		web(`PUT /services/web {"id":"x","address":"192.0.2.1","port":80}`, "DELETE /services/web?id=x"),
		web(`PUT /v1/agent/service/register {"Name":"web","ID":"x"}`, "GET /v1/agent/service/x",
			"PUT /v1/agent/service/deregister/x").has(`"web"`),
		cli("service register web --id x --address 192.0.2.1 --port 80", "service deregister web --id x"),
		goClient(func(n *node) answer {
			return of(n.Register(n.ctx, client.Service{Name: "web", ID: "x", Address: "192.0.2.1", Port: 80})).
				and(done(n.Deregister(n.ctx, "web", "x")))
		}).has("done")),
	op("register many tags", linear, has("registered"),
		web("DELETE /services/tagged", "PUT /services/tagged @tagged.json")),
	op("heartbeat", constant, has("web-7"),
		web("PUT /services/web/heartbeat?id=web-7"), cli("service heartbeat web --id web-7"),
		goClient(func(n *node) answer { return done(n.Heartbeat(n.ctx, "web", "web-7")) }).has("done")),
	op("fail and pass a check", constant, has("passing"),
		web(`PUT /services/web/checks/ok?id=web-7 {"status":"critical"}`,
			`PUT /services/web/checks/ok?id=web-7 {"status":"passing"}`),
		cli("service check web ok --id web-7 --status critical", "service check web ok --id web-7")),

	// Sessions and locks.
	op("create and end a session", constant, has(`"id"`),
		web(`POST /sessions {"ttl":"1h"}`, "DELETE /sessions/{id}"),
		web(`PUT /v1/session/create {"TTL":"1h"}`, "PUT /v1/session/destroy/{id}").has("true"),
		cli("session create --ttl 1h --json", "session destroy {id}")),
	op("renew a session", constant, has("{session}"),
		web("PUT /sessions/{session}/renew"), web("PUT /v1/session/renew/{session}"), cli("session renew {session}"),
		goClient(func(n *node) answer { return done(n.RenewSession(n.ctx, n.variables["session"])) }).has("done")),
	op("list sessions", linear, times(many, "worker"),
		web("GET /sessions"), web("GET /v1/session/list"), cli("session list"), web("GET /ui/sessions").has("worker"),
		goClient(func(n *node) answer { return of(n.Sessions(n.ctx)) })),
	op("lock and unlock", constant, has("released"),
		web("PUT /kv/lock?acquire={session}", "PUT /kv/lock?release={session}"),
		web("PUT /v1/kv/lock?acquire={session}", "PUT /v1/kv/lock?release={session}").has("true"),
		cli("lock lock -- echo held").has("held"),
		goClient(func(n *node) answer {
			lock, err := n.Lock(n.ctx, "lock", client.LockOptions{})
			if err != nil {
				return done(err)
			}
			return done(lock.Unlock(n.ctx))
		}).has("done")),
	op("end a session with locks", linear, has("session"),
		web("DELETE /sessions/{id}"), web("POST /ui/sessions/end id={id}")).
		after(web(`POST /sessions {"lock_delay":"0s"}`, "POST /txn @locks.json")),

	// Tokens and policies.
	op("explain a permission", linear, has("common"),
		web(`POST /acl/check {"token":"program-7","resource":"keys","name":"signal","level":"read"}`),
		cli("acl check keys signal read --id program-7"),
		web("POST /ui/access/check token=program-7&resource=keys&name=signal&level=read")),
	op("list tokens", linear, times(many, "program-"),
		web("GET /acl/tokens"), cli("acl token list"), web("GET /ui/access").has("program-"),
		goClient(func(n *node) answer { return of(n.ACL().Tokens(n.ctx)) })),
	op("list policies", linear, times(policies, "team-"), web("GET /acl/policies"), cli("acl policy list")),
	op("create and delete a token", constant, has("visitor"),
		web(`POST /acl/tokens {"id":"visitor","policies":["team-1"]}`, "DELETE /acl/tokens/visitor"),
		cli("acl token create --id visitor --policy team-1", "acl token delete visitor"),
		goClient(func(n *node) answer {
			return of(n.ACL().CreateToken(n.ctx, client.TokenSpec{ID: "visitor", Policies: []string{"team-1"}})).
				and(done(n.ACL().DeleteToken(n.ctx, "visitor")))
		})),
	op("log in", constant, has("fleet/pod"),
		web(`POST /acl/login {"rule":"fleet","jwt":"{jwt}"}`),
		goClient(func(n *node) answer { return of(n.ACL().Login(n.ctx, "fleet", n.variables["jwt"])) })),
	op("rotate a token beside watches", constant, has("secret"), web("POST /acl/tokens/{id}/rotate")).
		beside(web(`POST /acl/tokens {"policies":["team-1"]}`).then(waiting(watchSignal))),
	op("set a small policy", constant, has("small"),
		web(`PUT /acl/policies/small {"rules":{"keys":{"{new}/":"read"}}}`)),
	op("set a large policy", linear, has("large"),
		web("PUT /acl/policies/large @policy.json"), cli("acl policy set large rules.json")),

	// The state of the node.
	op("health", constant, has("healthy"), web("GET /health"), cli("health").has("ready")),
	op("status", constant, has("eader"),
		web("GET /cluster/status"), web("GET /v1/operator/raft/configuration"), cli("cluster status"), web("GET /ui/"),
		goClient(func(n *node) answer { return of(n.Cluster().Status(n.ctx)) })),
	op("metrics", constant, has("konsul_"), web("GET /metrics"), web("GET /v1/agent/metrics?format=prometheus")),
	op("digest", linear, has("digest"), web("GET /cluster/digest")),

	// Writes of keys. Each also writes the audit log.
	op("put", constant, has("one"),
		web("PUT /kv/one {new}"), web("PUT /v1/kv/one {new}").has("true"), cli("kv put one {new}"),
		goClient(func(n *node) answer { return of(n.Put(n.ctx, "one", []byte(value))) }).has("modify_index")),
	op("put with a TTL", constant, has("one"), web("PUT /kv/one?ttl=1h {new}"), cli("kv put one {new} --ttl 1h")),
	op("put a large value", linear, has("copy"),
		web("PUT /kv/copy @large.txt"), web("PUT /v1/kv/copy @large.txt").has("true"), cli("kv put copy @large.txt"),
		goClient(func(n *node) answer { return of(n.Put(n.ctx, "copy", []byte(n.files["large.txt"]))) }).has("index")),
	op("compare-and-set, and delete", constant, has("deleted"),
		web("PUT /kv/new?cas=0 v", "DELETE /kv/new"), web("PUT /v1/kv/new?cas=0 v", "DELETE /v1/kv/new").has("true"),
		cli("kv put new v --cas 0", "kv delete new"),
		web("POST /ui/keys/save key=new&value=v&cas=0", "DELETE /kv/new"),
		goClient(func(n *node) answer {
			return of(n.Put(n.ctx, "new", nil, client.CAS(0))).and(of(n.Delete(n.ctx, "new")))
		}).has("true")),
	op("edit", constant, has("one is set"), cli("kv edit one --yes")),
	op("add", constant, has("sum"),
		web("POST /add?key=counter&delta=1"), cli("kv add counter 1 --json"),
		goClient(func(n *node) answer { return of(n.Add(n.ctx, "sum", 0)) }).has("0")),
	op("small transaction", constant, has("one"),
		web(`POST /txn {"then":[{"op":"set","key":"one","value":"v"}]}`),
		web(`PUT /v1/txn [{"KV":{"Verb":"set","Key":"one","Value":"dg=="}}]`)),
	op("large transaction", linear, times(few, "batch/"),
		web("POST /txn @txn.json"), cli("txn txn.json --json"),
		goClient(func(n *node) answer {
			txn := n.Txn()
			for k, v := range n.batch {
				txn.Then(client.OpSet(k, v))
			}
			return of(txn.Commit(n.ctx))
		})),
	op("bulk", linear, times(few, `"status":200`), web("POST /bulk @bulk.json")),
	op("set a batch", linear, has(`"count":{few}`), web("POST /batch/set @batch.json")),
	op("write keys that expire", linear, times(few, "event: delete"),
		web("POST /txn @expiring.json").then(stream("GET /watch?prefix=batch/&from={start}"))).after(way{}),
	op("undo a put", constant, has("undone"),
		web("POST /undo?index={given}"), cli("kv undo {given}"), web("POST /ui/activity/undo index={given}"),
		goClient(func(n *node) answer {
			return of(n.Changes().Undo(n.ctx, client.UndoOptions{Index: n.number("given")}))
		})).after(web("PUT /kv/undone {new}")),
	op("apply new keys", linear, has("{many}"),
		web("POST /apply?prefix=config/ @apply.json"), cli("kv apply --prefix config/ config.yaml")).
		after(web("DELETE /kv?prefix=config/")),
	op("copy a folder", linear, has("{changed}"),
		web("POST /copy?source=scratch/&destination=copied/"), cli("kv copy scratch/ copied/")).
		after(web(importScratch, "DELETE /kv?prefix=copied/")),
	op("move a folder", linear, has("{changed}"), cli("kv move scratch/ copied/")).
		after(web(importScratch, "DELETE /kv?prefix=copied/")),
	op("import", linear, has("{changed}"),
		web(importScratch), cli("import import.json"), cli("import utf16.json"), cli("import etcd.json"),
		goClient(func(n *node) answer {
			return of(n.Backups().Import(n.ctx, strings.NewReader(n.files["import.json"]), client.ImportOptions{}))
		})).after(web(deleteScratch)),
	op("delete a prefix", linear, has("{changed}"),
		web(deleteScratch), web("DELETE /v1/kv/scratch/?recurse").has("true"), cli("kv delete --prefix scratch/"),
		web("POST /ui/keys/delete-folder prefix=scratch/&confirm=scratch/").has("deleted"),
		goClient(func(n *node) answer { return of(n.DeletePrefix(n.ctx, "scratch/")) })).after(web(importScratch)),
	op("undo a large deletion", linear, has("{changed}"), web("POST /undo?index={given}"), cli("kv undo {given}")).
		after(web(importScratch, deleteScratch)),
	op("roll back an import", linear, has("{changed}"),
		web("POST /rollback?prefix=scratch/&to={start}"), cli("kv rollback --prefix scratch/ --to {start}")).
		after(web(deleteScratch, importScratch)),

	// Backups.
	op("save an increment", constant, has("sha256"),
		web(`POST /backup {"path":"part.snap","since":{start},"overwrite":true}`),
		cli("backup save part.snap --since {start} --force --json")).beside(web("PUT /kv/one {new}")),
	op("save a backup", linear, has("sha256"),
		web(`POST /backup {"path":"full.snap","overwrite":true}`), cli("backup save full.snap --force --json")),
	op("inspect a backup", linear, has("index"), cli("backup inspect full.snap --json")).
		beside(cli("backup save full.snap --force")),
	op("take a snapshot", linear, has("index"), web("POST /cluster/snapshot")).after(web("PUT /kv/one {new}")),
	op("restore", linear, has("index"),
		web(`POST /restore {"path":"full.snap"}`), cli("backup restore full.snap --yes --json")).
		after(web(`POST /backup {"path":"full.snap","overwrite":true}`).then(cli("backup save full.snap --force"))),
}
