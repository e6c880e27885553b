package main

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
)

// etcdKey returns an element of a dump. Like etcd, it omits an empty value.
func etcdKey(key, value, more string) string {
	encode := base64.StdEncoding.EncodeToString
	if value != "" {
		more = `,"value":"` + encode([]byte(value)) + `"` + more
	}
	return `{"key":"` + encode([]byte(key)) + `","create_revision":2,"mod_revision":3,"version":2` + more + `}`
}

func etcdDump(keys ...string) string {
	return fmt.Sprintf(`{"header":{"cluster_id":14841639068965178418,"member_id":10276657743932975437,"revision":9,`+
		`"raft_term":2},"kvs":[%s],"count":%d}`+"\n", strings.Join(keys, ","), len(keys))
}

func TestAnImportReadsTheDumpOfEtcd(t *testing.T) {
	t.Parallel()
	i := newImportTest(t)
	const lease = `,"lease":7587848875317438000`
	file := i.file(etcdDump(etcdKey("/app/empty", "", ""), etcdKey("/app/lock", "", lease),
		etcdKey("/app/\xff", "\x00\xfe", ""), etcdKey("leader", "a", lease), etcdKey("other", "é", `,"lease":"0"`)))
	i.exits("import --dry-run "+file, 0, plan3)
	i.exits("import --dry-run --json "+file, 0, `"leased":2`)
	i.exits("import --dry-run --prefix /app/ "+file, 0, "1 key with a lease is left out")
	output := i.exits("import "+file, 0, "2 keys with a lease are left out, because a dump does not say when a lease "+
		"ends:\n  /app/lock\n  leader\n")
	require.Equal(t, 1, strings.Count(output, "left out"))
	require.JSONEq(t, `{"kv":{"/app/empty":"","other":"é"},"services":{},
		"kv_base64":{"L2FwcC//":{"value":"AP4=","encoding":"base64"}}}`, i.exits("export", 0, ""))
	i.undoes(output)
	i.exits("import "+i.file(`{"header":{"revision":1}}`), 0, "imported 0 keys")
	i.exits("import "+i.file(`{"count":1,"kvs":[{"key":"YQ==","value":""}]}`), 0, "imported 1 key")
}

func TestADumpOfEtcdThatLacksDataChangesNothing(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	i := newImportTest(t)
	i.exits("kv put a old", 0, "")
	whole := etcdDump(etcdKey("a", "new", ""), etcdKey("b", "new", ""))
	large := etcdKey("b", strings.Repeat("x", 1<<20), "")
	for dump, cause := range map[string]string{
		etcdDump(etcdKey("a", "", ""), etcdKey("b", "", "")):               "--keys-only",
		`{"header":{},"count":7}`:                                          "--count-only",
		strings.Replace(whole, `"count"`, `"more":true,"count"`, 1):        "without --limit",
		strings.Replace(whole, `"count"`, `"kv"`, 1):                       `unknown field "kv"`,
		strings.Replace(whole, `"value"`, `"valeu"`, 1):                    `key 1 of the array: unknown field "valeu"`,
		whole[:strings.Index(whole, "]")]:                                  "is not complete",
		whole[:len(whole)-2]:                                               "is not complete",
		whole + whole:                                                      "unexpected data",
		`{"kvs":{"a":"new"}}`:                                              "kvs is not an array",
		etcdDump(etcdKey("a", "new", ""), `{"key":"YQ==","value":"eA=="}`): "twice",
		etcdDump(etcdKey("a", "new", `,"lease":1`), large):                 `line 2`,
	} {
		i.exits("import "+i.file(dump), exitUsage, cause)
		i.wantValues(map[string]int{"old": 1})
	}
	// A pipe is written while it is read, and these keys would fill several parts.
	keys := []string{etcdKey("a", "", "")}
	for n := range 4000 {
		keys = append(keys, etcdKey(fmt.Sprint("k", n), "", ""))
	}
	exitsWithInput(t, etcdDump(keys...), "import - --http-addr "+i.URL, exitUsage, "--keys-only")
	i.wantValues(map[string]int{"old": 1})
}
