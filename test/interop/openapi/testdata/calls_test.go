// TestGeneratedGoClient compiles this file together with the client that oapi-codegen generates.
package konsul

import (
	"bytes"
	"context"
	"encoding/base64"
	"math"
	"net/http"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const octetStream = "application/octet-stream"

// must stops the test if the client could not send a request or decode its response.
func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}

func connect(secret string) *ClientWithResponses {
	authorize := func(_ context.Context, r *http.Request) error {
		r.Header.Set("Authorization", "Bearer "+secret)
		return nil
	}
	return must(NewClientWithResponses(os.Getenv("KONSUL_HTTP_ADDR"), WithRequestEditorFn(authorize)))
}

func indexOf(r *http.Response) *Index {
	return new(must(strconv.ParseInt(r.Header.Get("X-Konsul-Index"), 10, 64)))
}

func TestCalls(t *testing.T) {
	ctx := t.Context()
	admin := connect(*must(connect("").CreateFirstTokenWithResponse(ctx)).JSON201.Secret)
	rules := Rules{
		Keys:     &map[string]Level{"app/": "write"},
		Services: &map[string]Level{"web": "write"},
		Sessions: new(Level("write")),
	}
	must(admin.PutPolicyWithResponse(ctx, "app", nil, PolicyDefinition{Rules: &rules}))
	c := connect(*must(admin.CreateTokenWithResponse(ctx, NewToken{Policies: &[]string{"app"}})).JSON201.Secret)
	get := func(key string, params *GetKeyParams) Entry {
		return *must(c.GetKeyWithResponse(ctx, key, params)).JSON200
	}

	t.Run("tokens", func(t *testing.T) {
		require.EqualValues(t, "unauthenticated",
			must(connect("").GetKeyWithResponse(ctx, "app/a", nil)).JSONDefault.Code)
		require.EqualValues(t, "forbidden", must(c.GetKeyWithResponse(ctx, "other", nil)).JSONDefault.Code)
	})

	t.Run("parameters beside a JSON body", func(t *testing.T) {
		const key = "app/a b?%+ü"
		params := &PutKeyParams{Cas: new(Index(0)), Ttl: new("1h"), Flags: new(Flags(math.MaxUint64))}
		put := must(c.PutKeyWithResponse(ctx, key, params, Put{Value: "1"}))
		require.NotNil(t, put.JSON200, "%s", put.Body)
		require.NotNil(t, must(c.PutKeyWithResponse(ctx, key, params, Put{Value: "2"})).JSON409)
		entry := get(key, nil)
		require.Equal(t, key, entry.Key)
		require.Equal(t, "1", entry.Value)
		require.Equal(t, *params.Flags, entry.Flags)
		require.NotNil(t, entry.ExpiresIn)
	})

	t.Run("put, get, list, transaction and delete", func(t *testing.T) {
		put := must(c.PutKeyWithResponse(ctx, "app/db/host", nil, Put{Value: "a"})).JSON200
		must(c.PutKeyWithResponse(ctx, "app/db/pool/size", nil, Put{Value: "5"}))
		require.Equal(t, "a", get("app/db/host", nil).Value)

		list := &ListKeysParams{Prefix: new("app/db/"), Values: new(true), Separator: new("/")}
		entries := *must(c.ListKeysWithResponse(ctx, list)).JSON200.Entries
		require.Len(t, entries, 2)
		require.Equal(t, "a", *entries[0].Value)
		require.Equal(t, put.ModifyIndex, *entries[0].ModifyIndex)
		require.Equal(t, PageEntry{Key: "app/db/pool/", Prefix: new(true)}, entries[1])

		txn := Txn{Then: &[]Operation{
			{Op: "set", Key: "app/db/host", Value: new("b")}, {Op: "get", Key: "app/db/host"},
			{Op: "delete", Key: "app/db/host"}, {Op: "delete_prefix", Key: "app/db/"},
		}}
		results := must(c.TransactionWithResponse(ctx, nil, txn)).JSON200.Results
		require.Equal(t, "b", *results[1].Value)
		require.True(t, *results[2].Deleted)
		require.EqualValues(t, 1, *results[3].Count)

		require.False(t, must(c.DeleteKeyWithResponse(ctx, "app/db/host", nil)).JSON200.Deleted)
		require.Zero(t,
			*must(c.DeletePrefixWithResponse(ctx, &DeletePrefixParams{Prefix: list.Prefix})).JSON200.Deleted)
	})

	t.Run("batches and bulk requests", func(t *testing.T) {
		must(c.PutKeyWithResponse(ctx, "app/batch", nil, Put{Value: "1"}))
		found := must(c.BatchGetWithResponse(ctx, nil, BatchKeys{Keys: []string{"app/batch"}})).JSON200.Found
		require.Equal(t, "1", found["app/batch"].Value)

		gets := Bulk{Ops: []BulkOperation{{Op: "get", Key: new("app/batch")}, {Op: "get", Key: new("app/none")}}}
		results := must(c.BulkWithResponse(ctx, nil, gets)).JSON200.Results
		require.Equal(t, "1", *results[0].Body.Value)
		require.Equal(t, "key_not_found", *results[1].Body.Code)
	})

	t.Run("bytes", func(t *testing.T) {
		must(c.PutKeyWithBodyWithResponse(ctx, "app/bytes", nil, octetStream, strings.NewReader("\x00\xff")))
		require.Equal(t, []byte("\x00\xff"), must(base64.StdEncoding.DecodeString(get("app/bytes", nil).Value)))
	})

	t.Run("blocking reads and watches", func(t *testing.T) {
		absent := must(c.GetKeyWithResponse(ctx, "app/new", &GetKeyParams{Wait: new("10m")}))
		require.NotNil(t, absent.JSON404)
		list := &ListKeysParams{Prefix: new("app/new"), Wait: new("10m")}
		list.Index = indexOf(must(c.ListKeysWithResponse(ctx, list)).HTTPResponse)

		changed := make(chan Entry)
		go func() { changed <- get("app/new", &GetKeyParams{Index: indexOf(absent.HTTPResponse)}) }()
		must(c.PutKeyWithResponse(ctx, "app/new", nil, Put{Value: "1"}))
		require.Equal(t, "1", (<-changed).Value)
		require.Equal(t, &[]string{"app/new"}, must(c.ListKeysWithResponse(ctx, list)).JSON200.Keys)

		watch := must(c.WatchWithResponse(ctx, &WatchParams{Prefix: list.Prefix, Wait: "10ms"}))
		require.Equal(t, http.StatusOK, watch.StatusCode())
	})

	t.Run("a transaction under a lock", func(t *testing.T) {
		session := must(c.CreateSessionWithResponse(ctx, nil, NewSession{})).JSON201.Id
		lock := must(c.PutKeyWithResponse(ctx, "app/lock", &PutKeyParams{Acquire: &session, Wait: new("1m")},
			Put{Value: "me"})).JSON200
		guard := Comparison{Key: "app/lock", Target: "lock_index", Op: "="}
		require.NoError(t, guard.Value.FromIndex(*lock.LockIndex))
		txn := Txn{Compare: &[]Comparison{guard}, Then: &[]Operation{{Op: "add", Key: "app/n", Delta: new(int64(5))}}}
		require.True(t, must(c.TransactionWithResponse(ctx, nil, txn)).JSON200.Succeeded)
		must(c.PutKeyWithBodyWithResponse(ctx, "app/lock", &PutKeyParams{Release: &session}, octetStream, nil))
		require.False(t, must(c.TransactionWithResponse(ctx, nil, txn)).JSON200.Succeeded)
		require.EqualValues(t, -2, must(c.AddWithResponse(ctx, &AddParams{Key: "app/n", Delta: -7})).JSON200.Sum)
	})

	t.Run("services", func(t *testing.T) {
		tags := &Tags{"a", "b"}
		must(c.RegisterInstanceWithResponse(ctx, "web", nil, Registration{Address: "127.0.0.1", Port: 80, Tags: tags}))
		service := must(c.GetServiceWithResponse(ctx, "web", &GetServiceParams{Tag: tags, Healthy: new(true)})).JSON200
		require.Len(t, service.Instances, 1)
		require.Equal(t, &[]string{"web"}, must(c.ListServicesWithResponse(ctx, nil)).JSON200.Services)
		details := *must(c.ListServicesWithResponse(ctx, &ListServicesParams{Detail: new(true)})).JSON200.Details
		require.Equal(t, 80, details[0].Instances[0].Port)
	})

	t.Run("export and backup", func(t *testing.T) {
		export := must(admin.ExportDataWithResponse(ctx, nil)).JSON200
		require.EqualValues(t, len(*export.Kv), must(admin.ImportDataWithResponse(ctx, nil, *export)).JSON200.Kv)
		backup := must(admin.DownloadBackupWithResponse(ctx, nil)).Body
		restored := must(admin.UploadBackupWithBodyWithResponse(ctx, nil, octetStream, bytes.NewReader(backup))).JSON200
		require.Greater(t, restored.Index, Index(math.MaxUint32))
	})
}
