package api_test

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/client/wire/kvproto"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
)

const protobuf = "application/protobuf"

// bulkInProtobuf encodes operations that are in protobuf's text format.
func bulkInProtobuf(t testing.TB, ops ...string) string {
	t.Helper()
	var bulk kvproto.Bulk
	require.NoError(t, prototext.Unmarshal([]byte("ops {"+strings.Join(ops, "} ops {")+"}"), &bulk))
	b, err := proto.Marshal(&bulk)
	require.NoError(t, err)
	return string(b)
}

type protobufResponse interface {
	proto.Message
	GetComplete() bool
}

func parseProtobuf[M protobufResponse](t *testing.T, r *apitest.Response, m M) M {
	t.Helper()
	require.Equal(t, protobuf, r.Want(200).Header.Get("Content-Type"))
	require.NoError(t, proto.Unmarshal(r.Body, m))
	require.True(t, m.GetComplete())
	return m
}

func requireSameEntry(t *testing.T, text []byte, got *kvproto.Entry) {
	t.Helper()
	var e client.Entry
	require.NoError(t, json.Unmarshal(text, &e))
	want := &kvproto.Entry{
		Key:         []byte(e.Key),
		Value:       e.Value,
		CreateIndex: e.CreateIndex,
		ModifyIndex: e.ModifyIndex,
		Flags:       e.Flags,
		LockIndex:   e.LockIndex,
		Session:     e.Session,
		Author:      e.Author,
		Prefix:      strings.Contains(string(text), `"prefix":true`),
	}
	if e.ExpiresIn > 0 {
		want.ExpiresInNanos = new(int64(e.ExpiresIn))
	}
	if !e.Time.IsZero() {
		want.TimeMicros = e.Time.Sub(time.Unix(0, 0)).Microseconds()
	}
	require.True(t, proto.Equal(want, got), "JSON: %.500s\nprotobuf: %.500s", text, got)
}

// startWithToken returns a node, and a header that may write all keys but ro and hidden.
func startWithToken(t *testing.T) (*apitest.Server, []string) {
	t.Helper()
	local := apitest.NewLocal(t)
	all, _ := local.Token(t, `{"keys":{"":"write"}}`, 0)
	secret, _ := local.Token(t, `{"keys":{"":"write","ro":"read","hidden":"deny"},"sessions":"write"}`, 0)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, local, apitest.SomeCluster())
	s.Put("/kv/hidden", "secret", "X-Konsul-Token", all).Want(200)
	return s, []string{"X-Konsul-Token", secret}
}

func TestReadsAgreeInBothEncodings(t *testing.T) {
	t.Parallel()
	s, token := startWithToken(t)
	accept := append([]string{"Accept", protobuf}, token...)
	session := s.Post("/sessions", `{"ttl":"1m"}`, token...).String("id")
	s.Put("/kv/a", "first", token...).Want(200)
	s.Put("/kv/a?flags=7&ttl=1h&acquire="+session, "text", token...).Want(200)
	s.Put("/kv/b%FF", "\x00\xff", token...).Want(200)
	s.Put("/kv/dir/large", strings.Repeat("abc", 100_000), token...).Want(200)
	s.Put("/kv/empty", "", token...).Want(200)

	for _, key := range []string{"a", "b%FF", "dir/large", "empty"} {
		got := parseProtobuf(t, s.Get("/kv/"+key, accept...), &kvproto.GetResponse{})
		requireSameEntry(t, s.Get("/kv/"+key, token...).Body, got.Entry)
	}
	results := parseProtobuf(t, s.Post("/bulk", bulkOf(getOp("a")), accept...), &kvproto.BulkResults{}).Results
	requireSameEntry(t, s.Get("/kv/a", token...).Body, results[0].GetEntry())

	for _, query := range []string{"", "limit=2", "separator=/", "prefix=none", "after=a&contains=e"} {
		var want struct {
			Entries []json.RawMessage
			Next    string
		}
		apitest.Parse(t, s.Get("/kv?values&"+query, token...).Want(200).Body, &want)
		entries := parseProtobuf(t, s.Get("/kv?values&"+query, accept...), &kvproto.Page{})
		keys := parseProtobuf(t, s.Get("/kv?"+query, accept...), &kvproto.Page{})
		require.Equal(t, []string{want.Next, want.Next}, []string{entries.Next, keys.Next}, query)
		require.Len(t, entries.Entries, len(want.Entries), query)
		require.Len(t, keys.Keys, len(want.Entries), query)
		for i, entry := range entries.Entries {
			requireSameEntry(t, want.Entries[i], entry)
			require.Equal(t, entry.Key, keys.Keys[i])
		}
	}
	for _, target := range []string{"/kv/none", "/kv/hidden", "/kv?limit=0", "/kv/a?raw"} {
		want := s.Get(target, token...)
		require.Equal(t, want.Body, s.Get(target, accept...).Want(want.Status).Body, target)
	}
}

func TestBulkOperationsAgreeInBothEncodings(t *testing.T) {
	t.Parallel()
	first, firstToken := startWithToken(t)
	second, secondToken := startWithToken(t)
	type operation struct {
		status         int
		json, protobuf string
	}
	set := func(status int, key, value string) operation {
		return operation{
			status, fmt.Sprintf(`"op":"set","key":%q,"value":%q`, key, value),
			fmt.Sprintf(`op:"set" key:%q value:%q`, key, value),
		}
	}
	get := func(status int, key string) operation {
		return operation{status, fmt.Sprintf(`"op":"get","key":%q`, key), fmt.Sprintf(`op:"get" key:%q`, key)}
	}
	compare := func(status int, target, value, operand string) operation {
		return operation{status,
			`"op":"txn","txn":{"compare":[{"key":"a","op":"=","target":"` + target + `","value":` + value + `}],` +
				`"then":[{"op":"add","key":"n","delta":1}],"else":[{"op":"delete","key":"e"}],"message":"why"}`,
			`op:"txn" txn {compare {key:"a" op:"=" target:"` + target + `" ` + operand + `}` +
				`then {op:"add" key:"n" delta:1} else {op:"delete" key:"e"} message:"why"}`}
	}
	tokenName := regexp.MustCompile(`token \w+`) // differs between the nodes
	once := operation{
		200, `"op":"add","key":"n","delta":-5,"idempotency_key":"k"`, `op:"add" key:"n" delta:-5 idempotency_key:"k"`,
	}
	for i, op := range []operation{
		set(200, "a", ""), set(403, "ro", "v"), set(400, "", "v"),
		set(413, "a", strings.Repeat("v", client.MaxValueLen+1)),
		set(200, "large", strings.Repeat("v", wire.MaxBulkValue+1)), get(413, "large"), get(404, "none"),
		get(403, "hidden"),
		once, once,
		{
			200, `"op":"set","key":"f","value":"/w==","encoding":"base64","flags":3,"ttl":"1s"`,
			`op:"set" key:"f" value:"\xff" flags:3 ttl_nanos:1000000000`,
		},
		{409, `"op":"set","key":"a","value":"v","cas":0`, `op:"set" key:"a" value:"v" cas:0`},
		{400, `"op":"set","key":"a"`, `op:"set" key:"a"`},
		{400, `"op":"add","key":"n"`, `op:"add" key:"n"`},
		{400, `"op":"get","key":"a","session":"s"`, `op:"get" key:"a" session:"s"`},
		{400, `"op":"delete","key":"a","value":""`, `op:"delete" key:"a" value:""`},
		{400, `"op":"delete","key":"a","idempotency_key":""`, `op:"delete" key:"a" idempotency_key:""`},
		{400, `"op":"txn","txn":{}`, `op:"txn" txn {}`},
		{400, `"op":"txn","txn":{"then":[{"op":"get","key":"a"}]}`, `op:"txn" txn {then {op:"get" key:"a"}}`},
		compare(200, "value", `""`, `value:""`), compare(200, "value", `"v"`, `value:"v"`),
		compare(400, "value", "1", "index:1"),
		compare(200, "exists", "true", "exists:true"), compare(200, "exists", "false", "exists:false"),
		compare(200, "lock_index", "0", "index:0"), compare(200, "lock_index", "1", "index:1"),
		compare(400, "modify_index", "true", "exists:true"),
	} {
		want := wantStatuses(t, first.Post("/bulk", bulkOf("{"+op.json+"}"), firstToken...), op.status)[0]
		resp := second.Post("/bulk", bulkInProtobuf(t, op.protobuf),
			append([]string{"Content-Type", protobuf}, secondToken...)...)
		got := parseProtobuf(t, resp, &kvproto.BulkResults{}).Results[0]
		require.Equal(t, []any{want.Status, want.Index}, []any{int(got.Status), got.Index}, i)
		require.Equal(t, tokenName.ReplaceAllString(string(want.Body), ""),
			tokenName.ReplaceAllString(got.GetJson(), ""), i)
	}
	require.Equal(t, first.Get("/export", firstToken...).Want(200).Body, second.Get("/export", secondToken...).Body)
}

func TestAResultInProtobufSaysWhenToRetry(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := apitest.Start(t, apitest.Config{HTTP: api.Config{ClientRate: 1}}, apitest.NewLocal(t),
			apitest.SomeCluster())
		resp := s.Post("/bulk", bulkOf(getOp("a"), getOp("b")), "Accept", protobuf)
		refused := parseProtobuf(t, resp, &kvproto.BulkResults{}).Results[1]
		require.EqualValues(t, 429, refused.Status)
		require.Positive(t, refused.RetryAfter)
	})
}

func TestAcceptSelectsTheEncoding(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	s.Put("/kv/a", "v").Want(200)
	for want, accepts := range map[string][]string{
		protobuf: {
			protobuf, "Application/Protobuf ; Q=0.1", "*/*, application/protobuf", "application/json;q=0, */*",
			"application/json;q=0.5,application/protobuf;q=0.6", "application/*;q=0.9,application/json;q=0.1",
		},
		"application/json": {
			"", "*/*", "text/html", "application/protobuf,application/json", "application/protobuf;q=0",
			"application/protobuf;q=0.5,*/*", "application/protobuf;q=NaN", "application/protobuf+json", ",;",
		},
	} {
		for _, accept := range accepts {
			for _, resp := range []*apitest.Response{
				s.Get("/kv", "Accept", accept), s.Get("/kv/a", "Accept", accept),
				s.Post("/bulk", bulkOf(getOp("a")), "Accept", accept),
			} {
				require.Equal(t, want, resp.Want(200).Header.Get("Content-Type"), accept)
				require.Equal(t, "Accept", resp.Header.Get("Vary"))
			}
		}
	}
	get := bulkInProtobuf(t, `op:"get" key:"a"`)
	wantStatuses(t, s.Post("/bulk", get, "Content-Type", protobuf, "Accept", "application/json"), 200)
}

// protobufField returns a length-delimited field.
func protobufField(number protowire.Number, content string) string {
	return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), content))
}

func TestHostileProtobufChangesNothing(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	field := protobufField
	set := field(1, "set") + field(2, "a") + field(3, "v")
	txn := func(content string) string { return field(1, field(1, "txn")+field(9, content)) }
	for _, c := range []struct {
		body, says string
		status     int
	}{
		{field(14, ""), "field 14 is unknown", 400},
		{field(1, set+field(1000, "")), "ops[1]: field 1000 is unknown", 400},
		{field(1, set+"\x20\x01\x20\x00"), "field 4 replaces an earlier field", 400},
		{field(1, set+field(4, "1")), "field 4 must be a varint", 400},
		{field(1, set+field(7, "\xff")), "must be UTF-8", 400},
		{bulkInProtobuf(t, "ttl_nanos:-1"), "negative TTL", 400},
		{txn(field(1, field(4, "")+"\x28\x01")), "compare[0]: field 5 replaces", 400},
		{txn(field(2, field(9, ""))), "then[0]: field 9 is unknown", 400},
		{"\x08\x01", "must be length-delimited", 400},
		{"\x0b", "must be length-delimited", 400},
		{"\x0a\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", "incomplete", 400},
		{field(1, set)[:5], "incomplete", 400},
		{strings.Repeat(field(1, set), 1024), `elements in "ops"`, 413},
		{txn(strings.Repeat(field(3, set), 1025)), `elements in "else"`, 413},
		{strings.Repeat(txn(strings.Repeat(field(2, ""), 1024)), 32), "number of fields", 413},
		{field(1, field(3, strings.Repeat("v", 8<<20))), "request", 413},
	} {
		resp := s.Post("/bulk", field(1, set)+c.body, "Content-Type", protobuf)
		require.Contains(t, resp.Want(c.status).String("error"), c.says)
	}
	s.Post("/txn", field(2, set)+field(5, ""), "Content-Type", protobuf).Want(400)
	s.Post("/txn?cas=1", field(2, set), "Content-Type", protobuf).Want(400)
	s.Get("/kv/a").Want(404)
}

// writeSizes records the size of each write of a response.
type writeSizes struct {
	*httptest.ResponseRecorder
	sizes []int
}

func (w *writeSizes) Write(b []byte) (int, error) {
	w.sizes = append(w.sizes, len(b))
	return len(b), nil
}

func TestProtobufIsStreamed(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	s.Put("/kv/large", strings.Repeat("v", client.MaxValueLen)).Want(200)
	s.Put("/kv/a", strings.Repeat("v", wire.MaxBulkValue)).Want(200)
	for i := range 40 {
		s.Put(fmt.Sprintf("/kv/%04000d", i), "").Want(200)
	}
	gets := bulkOf(slices.Repeat([]string{getOp("a")}, 10)...)
	for _, c := range [][3]string{
		{"GET", "/kv"},
		{"GET", "/kv?values"},
		{"GET", "/kv/large"},
		{"POST", "/bulk", gets},
	} {
		request := httptest.NewRequestWithContext(t.Context(), c[0], "http://localhost"+c[1], strings.NewReader(c[2]))
		request.Header.Set("Accept", protobuf)
		w := &writeSizes{ResponseRecorder: httptest.NewRecorder()}
		s.ServeHTTP(w, request)
		require.Equal(t, protobuf, w.Header().Get("Content-Type"))
		require.Less(t, slices.Max(w.sizes), 3*api.ChunkSize, c[1])
	}
}

func TestProtobufWorksOnEveryMember(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, servers := apitest.StartCluster(t, 3)
		for i, s := range servers {
			s.Post("/bulk", bulkInProtobuf(t, fmt.Sprintf(`op:"set" key:"%d" value:"\xff"`, i)), "Content-Type",
				protobuf).Want(200)
			page := parseProtobuf(t, s.Get("/kv?values", "Accept", protobuf), &kvproto.Page{})
			require.Len(t, page.Entries, i+1)
			require.Equal(t, "\xff", string(page.Entries[i].Value))
		}
	})
}
