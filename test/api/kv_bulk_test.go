package api_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
)

type bulkResult struct {
	Status     int
	Index      uint64
	RetryAfter int `json:"retry_after"`
	Body       json.RawMessage
}

func bulkOf(ops ...string) string { return `{"ops":[` + strings.Join(ops, ",") + `]}` }
func setOp(key string) string     { return fmt.Sprintf(`{"op":"set","key":%q,"value":"v"}`, key) }
func getOp(key string) string     { return fmt.Sprintf(`{"op":"get","key":%q}`, key) }
func txnOp(then string) string    { return `{"op":"txn","txn":{"then":[` + then + `]}}` }

func addOp(key string) string { return fmt.Sprintf(`{"op":"add","key":%q,"delta":1}`, key) }

func keyedBulkOf(key string, ops ...string) string {
	return fmt.Sprintf(`{"idempotency_key":%q,"ops":[%s]}`, key, strings.Join(ops, ","))
}

func entryOf(p raftstore.Proposal) []byte {
	return command.MustEncode(command.TypeOf(p.Command), p.Command)
}

// grows reports whether a full disk refuses a proposal.
func grows(p raftstore.Proposal) bool { return command.Grows(entryOf(p)) }

func wantStatuses(t *testing.T, r *apitest.Response, want ...int) []bulkResult {
	t.Helper()
	var body struct{ Results []bulkResult }
	apitest.Parse(t, r.Want(200).Body, &body)
	var got []int
	for _, result := range body.Results {
		got = append(got, result.Status)
	}
	require.Equal(t, want, got, "%.2000s", r.Body)
	return body.Results
}

func TestBulkWritesShareAnEntryUnlessTheyConflict(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	res := wantStatuses(t, s.Post("/bulk", bulkOf(
		setOp("a"), setOp("b"), setOp("a"), `{"op":"set","key":"c","value":"","cas":9}`, setOp(""),
		`{"op":"add","key":"n"}`,
	)), 200, 200, 200, 409, 400, 400)
	require.Equal(t, res[0].Index, res[1].Index)
	require.NotEqual(t, res[0].Index, res[2].Index)

	huge := `{"op":"set","key":"huge","value":"` + strings.Repeat("x", command.MaxValueLen+1) + `"}`
	wantStatuses(t, s.Post("/bulk", bulkOf(
		setOp("d"), `{"op":"set","key":"e","value":"","ttl":"999999h"}`, huge,
		`{"op":"delete","key":"b","idempotency_key":""}`,
	)), 200, s.Put("/kv/e?ttl=999999h", "").Status, 413, 400)

	res = wantStatuses(t, s.Post("/bulk", bulkOf(getOp("b"), getOp("c"), `{"op":"get","key":"a","cas":1}`)),
		200, 404, 400)
	require.JSONEq(t, string(s.Get("/kv/b").Body), string(res[0].Body))
	require.JSONEq(t, string(s.Get("/kv/c").Body), string(res[1].Body))
}

func TestWhichWritesOfABulkShareAnIndex(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	unless := func(key, op string) string {
		return `{"op":"txn","txn":{"compare":[{"key":"` + key +
			`","target":"modify_index","op":"!=","value":999}],"then":[` + op + `]}}`
	}
	shared := []string{
		setOp("a"), addOp("n"), `{"op":"delete","key":"b","cas":0}`, unless("guard", setOp("c")),
		unless("guard", setOp("d")),
	}
	others := []string{
		setOp("guard"), unless("a", setOp("e")), txnOp(`{"op":"delete_prefix","key":"p/"}`),
		`{"op":"set","key":"f","value":"","idempotency_key":"own"}`,
		`{"op":"txn","txn":{"message":"why","then":[` + setOp("g") + `]}}`,
	}
	request := keyedBulkOf(strings.Repeat("k", command.MaxIdempotencyKeyLen), slices.Concat(shared, others)...)
	allOK := slices.Repeat([]int{200}, len(shared)+len(others))
	s.Put("/kv/first", "").Want(200)
	res := wantStatuses(t, s.Post("/bulk", request), allOK...)
	for i := range res {
		require.Equal(t, i < len(shared), res[i].Index == res[0].Index, i)
	}
	require.Equal(t, res, wantStatuses(t, s.Post("/bulk", request), allOK...))
}

func TestAnUndoSelectsAmongTransactionsWithOneIndex(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	s.Put("/kv/text", "x").Want(200)
	res := wantStatuses(t, s.Post("/bulk",
		bulkOf(txnOp(setOp("a")), txnOp(setOp("undone")+","+addOp("text")), txnOp(setOp("b")))), 200, 409, 200)
	require.NotContains(t, string(s.Get("/changes").Want(200).Body), "undone")
	s.Post(undoIndex(res[0].Index), `{"keys":["a"]}`).Want(200)
	s.Get("/kv/a").Want(404)
	s.Get("/kv/b").Want(200)
}

func TestAnUndoNeedsKeysIfSeveralWritesOfItsIndexHadAnEffect(t *testing.T) {
	t.Parallel()
	s, local := apitest.StartLocal(t)
	now := time.Now()
	local.Wall = func() time.Time { return now } // entries with one time can share an annotation
	for _, test := range []struct {
		second      string
		independent bool
	}{
		{setOp("b"), true},
		{`{"op":"set","key":"b","value":"","cas":0}`, false},
		{addOp("n"), true},
		{`{"op":"delete","key":"missing"}`, false},
		{`{"op":"delete","key":"b"}`, true},
		{txnOp(setOp("c") + "," + addOp("text")), false},
	} {
		s.Put("/kv/text", "x").Want(200)
		index := s.Post("/bulk", bulkOf(txnOp(addOp("a1")+","+addOp("a2")), test.second)).Want(200).Index()
		log := string(s.Get("/changes?key=a1&limit=1").Want(200).Body)
		require.Equal(t, test.independent, strings.Contains(log, `"independent":true`), test.second)
		if !test.independent {
			s.Post(undoIndex(index), "").Want(200)
			continue
		}
		for _, query := range []string{"", "&partial", "&dry_run"} {
			s.Post(undoIndex(index)+query, "").Want(400, "bad_request")
		}
		require.Equal(t, index, local.Published())
	}
}

// viewWithoutAnnotations is a state beside a gap in the history.
type viewWithoutAnnotations struct{ service.StateView }

func (viewWithoutAnnotations) Annotation(uint64) (*record.Annotation, error) { return nil, nil }

func TestAnUndoNeedsKeysIfItsAnnotationIsLost(t *testing.T) {
	t.Parallel()
	local := apitest.NewLocal(t)
	node := &apitest.Node{
		Node: local,
		ViewFunc: func(ctx context.Context, o raftstore.ReadOptions) (service.StateView, raftstore.ReadInfo, error) {
			v, info, err := local.View(ctx, o)
			return viewWithoutAnnotations{v}, info, err
		},
	}
	s := apitest.Start(t, apitest.Config{}, node, apitest.SomeCluster())
	s.Put("/kv/first", "").Want(200)
	index := s.Post("/bulk", bulkOf(setOp("a"), setOp("b"))).Want(200).Index()
	require.Contains(t, s.Post(undoIndex(index), "").Want(400).String("error"), "does not say")
	s.Post(undoIndex(index), `{"keys":["a"]}`).Want(200)
}

// Otherwise the result would offer the undo of an index that also has unrelated writes.
func TestARollbackDoesNotTakeIndependentWritesForItsEarlierAttempt(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	good := s.Put("/kv/a", "v").Want(200).Index()
	bad := s.Put("/kv/a", "bad").Want(200).Index()
	wantStatuses(t, s.Post("/bulk", bulkOf(setOp("a"), setOp("order"))), 200, 200)
	result := s.Post(fmt.Sprintf("/rollback?key=a&to=%d&from=%d", good, bad), "").Want(200)
	require.Zero(t, rolledBack(t, result.Body).LastIndex)
}

func TestABulkBeyondTheLimitsOfOneEntrySucceeds(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	s.Put("/kv/large", strings.Repeat("x", command.MaxValueLen)).Want(200)
	for name, op := range map[string]string{
		"bytes":      `{"op":"set","key":"KEY","value":"` + strings.Repeat("x", 64<<10) + `"}`,
		"operations": txnOp(strings.Repeat(addOp("KEY")+",", 100) + addOp("KEY")),
		"compared": `{"op":"txn","txn":{"compare":[{"key":"large","target":"value","op":">","value":""}],"then":[` +
			addOp("KEY") + `]}}`,
	} {
		var ops []string
		for i := range 20 {
			ops = append(ops, strings.ReplaceAll(op, "KEY", fmt.Sprint(name, i)))
		}
		allOK := slices.Repeat([]int{200}, len(ops))
		first := wantStatuses(t, s.Post("/bulk", keyedBulkOf(name, ops...)), allOK...)
		require.Equal(t, first, wantStatuses(t, s.Post("/bulk", keyedBulkOf(name, ops...)), allOK...), name)
	}
}

// Each attempt goes to a node that admits other writes.
func TestARepeatedBulkAppliesEachWriteOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		local := apitest.NewLocal(t)
		refusing := func(err error, refuses func(raftstore.Proposal) bool) service.Node {
			return &apitest.Node{
				Node: local,
				ApplyFunc: func(ctx context.Context, p raftstore.Proposal) (*command.Result, error) {
					if refuses(p) {
						return nil, err
					}
					return local.Apply(ctx, p)
				},
			}
		}
		writesHot := func(p raftstore.Proposal) bool {
			return command.Overwrites(entryOf(p), func(key []byte) bool {
				return strings.HasSuffix(string(key), "hot")
			})
		}
		healthy := apitest.Start(t, apitest.Config{}, local, apitest.SomeCluster())
		for name, c := range map[string]struct {
			node   service.Node
			config api.Config
			want   []int
		}{
			"rate": {local, api.Config{ClientRate: 2}, []int{200, 200, 429}},
			"disk": {refusing(raftstore.ErrDiskFull, grows), api.Config{}, []int{503, 200, 503}},
			"key":  {refusing(raftstore.ErrOverloaded, writesHot), api.Config{}, []int{200, 200, 429}},
		} {
			limited := apitest.Start(t, apitest.Config{HTTP: c.config}, c.node, apitest.SomeCluster())
			ops := []string{addOp(name), `{"op":"delete","key":"old"}`, addOp(name + "/hot")}

			request := keyedBulkOf(name+" first", ops...)
			wantStatuses(t, limited.Post("/bulk", request), c.want...)
			wantStatuses(t, healthy.Post("/bulk", request), 200, 200, 200)
			wantStatuses(t, healthy.Post("/bulk", request), 200, 200, 200)

			time.Sleep(time.Second)
			request = keyedBulkOf(name+" last", ops...)
			first := wantStatuses(t, healthy.Post("/bulk", request), 200, 200, 200)
			require.Equal(t, first, wantStatuses(t, limited.Post("/bulk", request), 200, 200, 200))

			wantStatuses(t, healthy.Post("/bulk", keyedBulkOf(name+" last", ops[1:]...)), 400, 400)
			wantStatuses(t, healthy.Post("/bulk", keyedBulkOf(name+" last", ops[2:]...)), 400)
			require.Equal(t, "2", string(healthy.Get("/kv/"+name+"?raw=true").Body), name)
			require.Equal(t, "2", string(healthy.Get("/kv/"+name+"/hot?raw=true").Body), name)
		}
	})
}

func TestAnotherBulkWithAUsedKeyChangesNothing(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	a, b := addOp("a"), addOp("b")
	requests := [][]string{{a}, {a, a}, {a, b}, {b, a}, {a, b, a, b}}
	for i, first := range requests {
		key := fmt.Sprint(i)
		wantStatuses(t, s.Post("/bulk", keyedBulkOf(key, first...)), slices.Repeat([]int{200}, len(first))...)
		for _, other := range slices.Concat(requests[:i], requests[i+1:]) {
			wantStatuses(t, s.Post("/bulk", keyedBulkOf(key, other...)), slices.Repeat([]int{400}, len(other))...)
		}
	}
	require.Equal(t, "7", string(s.Get("/kv/a?raw=true").Body))
}

func TestARefusedWriteWithItsOwnKeyDoesNotChangeTheGroups(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		healthy, local := apitest.StartLocal(t)
		limited := apitest.Start(t, apitest.Config{HTTP: api.Config{ClientRate: 1}}, local, apitest.SomeCluster())
		request := keyedBulkOf("k", addOp("a"), `{"op":"delete","key":"b","idempotency_key":"own"}`)
		first := wantStatuses(t, limited.Post("/bulk", request), 200, 429)
		require.Equal(t, first[0], wantStatuses(t, healthy.Post("/bulk", request), 200, 200)[0])
	})
}

func TestARepeatedBulkSurvivesAChangeOfPermissions(t *testing.T) {
	t.Parallel()
	local := apitest.NewLocal(t)
	secret, policy := local.Token(t, `{"keys":{"a":"write","b":"write"}}`, 0)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, local, apitest.SomeCluster())
	request := keyedBulkOf("k", addOp("a"), addOp("b"), addOp("c"))
	first := wantStatuses(t, s.Post("/bulk", request, "X-Konsul-Token", secret), 200, 200, 403)
	local.SetPolicy(t, policy, `{"keys":{"b":"write","c":"write"}}`)
	second := wantStatuses(t, s.Post("/bulk", request, "X-Konsul-Token", secret), 403, 200, 200)
	require.Equal(t, first[1], second[1])
	local.SetPolicy(t, policy, `{"keys":{"":"write"}}`)
	third := wantStatuses(t, s.Post("/bulk", request, "X-Konsul-Token", secret), 200, 200, 200)
	require.Equal(t, []bulkResult{first[0], first[1], second[2]}, third)
}

func TestAWeakerTokenWithTheSameNameGetsNoStoredResult(t *testing.T) {
	t.Parallel()
	local := apitest.NewLocal(t)
	admin, _ := local.Token(t, `{"acl":"write"}`, 0)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, local, apitest.SomeCluster())
	tokenWith := func(rules string) string {
		_, policy := local.Token(t, rules, 0)
		spec := fmt.Sprintf(`{"name":"shop","policies":[%q]}`, policy)
		return s.Post("/acl/tokens", spec, "X-Konsul-Token", admin).String("secret")
	}
	strong := tokenWith(`{"keys":{"":"write"}}`)
	weak := tokenWith(`{"keys":{"open/":"write"}}`)

	compare := `{"op":"txn","txn":{"compare":[{"key":"pin","target":"value","op":"=","value":"1"}],"then":[` +
		setOp("open/a") + `]}}`
	conflict := `{"op":"delete","key":"vault","cas":9}`
	bulk := keyedBulkOf("k", addOp("open/n"), addOp("income"), compare, conflict)
	first := wantStatuses(t, s.Post("/bulk", bulk, "X-Konsul-Token", strong), 200, 200, 200, 409)
	second := wantStatuses(t, s.Post("/bulk", bulk, "X-Konsul-Token", weak), 200, 403, 403, 403)
	require.Equal(t, first[0], second[0])

	for target, body := range map[string]string{
		"/add?key=income&delta=1": "",
		"/txn":                    `{"then":[` + setOp("open/a") + "," + getOp("income") + `]}`,
		"/batch/delete":           `{"keys":["open/a","vault"]}`,
	} {
		s.Post(target, body, "Idempotency-Key", target, "X-Konsul-Token", strong).Want(200)
		s.Post(target, body, "Idempotency-Key", target, "X-Konsul-Token", weak).Want(403)
	}
}

func TestAPermissionThatEndsDuringARetryHidesTheStoredResult(t *testing.T) {
	t.Parallel()
	local := apitest.NewLocal(t)
	secret, policy := local.Token(t, `{"keys":{"a":"write","b":"write"}}`, 0)
	var proposals atomic.Int64
	node := &apitest.Node{
		Node: local,
		ApplyFunc: func(ctx context.Context, p raftstore.Proposal) (*command.Result, error) {
			n := proposals.Add(1)
			if n == 2 {
				local.SetPolicy(t, policy, `{"keys":{"b":"write"}}`)
			}
			return local.Apply(ctx, p)
		},
	}
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, node, apitest.SomeCluster())
	request := keyedBulkOf("k", addOp("a"), addOp("b"))
	wantStatuses(t, s.Post("/bulk", request, "X-Konsul-Token", secret), 200, 200)
	wantStatuses(t, s.Post("/bulk", request, "X-Konsul-Token", secret), 403, 200)
}

func TestAPermissionThatEndsBeforeTheEntryRefusesOnlyItsWrite(t *testing.T) {
	t.Parallel()
	local := apitest.NewLocal(t)
	secret, policy := local.Token(t, `{"keys":{"a":"write","b":"write"}}`, 0)
	revoke := sync.OnceFunc(func() { local.SetPolicy(t, policy, `{"keys":{"b":"write"}}`) })
	node := &apitest.Node{
		Node: local,
		ApplyFunc: func(ctx context.Context, p raftstore.Proposal) (*command.Result, error) {
			revoke()
			return local.Apply(ctx, p)
		},
	}
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, node, apitest.SomeCluster())
	wantStatuses(t, s.Post("/bulk", keyedBulkOf("k", addOp("a"), addOp("b")), "X-Konsul-Token", secret), 403, 200)
}

func TestAMalformedBulkChangesNothing(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	for _, second := range []string{
		getOp("a"), `{"op":"acquire","key":"b"}`, `{"op":"delete","key":"b","cas":null}`,
		`{"op":"delete","key":"b","CAS":1}`, `{`,
		`{"op":"txn"}`, `{"op":"delete","key":"b","txn":{}}`,
	} {
		s.Post("/bulk", bulkOf(setOp("a"), second)).Want(400, "bad_request")
	}
	s.Post("/bulk", bulkOf()).Want(400)
	s.Post("/bulk", keyedBulkOf("", setOp("a"))).Want(400)
	s.Post("/bulk", keyedBulkOf("k", getOp("a"))).Want(400)
	s.Post("/bulk", bulkOf(setOp("a")), "Idempotency-Key", "k").Want(400)
	s.Post("/bulk?consistency=linearizable", bulkOf(setOp("a"))).Want(400)
	s.Post("/bulk", bulkOf(slices.Repeat([]string{setOp("a")}, 1025)...)).Want(413, "too_large")
	s.Get("/kv/a").Want(404)
}

func TestInvalidTransactionsOfABulkFailAlone(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	misplacedCAS := `{"op":"txn","cas":9,"txn":{"then":[` + setOp("b") + `]}}`
	wantStatuses(t,
		s.Post("/bulk", bulkOf(txnOp(setOp("a")), txnOp(""), txnOp(getOp("a")), txnOp(setOp("")), misplacedCAS)),
		200, 400, 400, 400, 400)
}

func TestEachBulkOperationNeedsItsPermission(t *testing.T) {
	t.Parallel()
	local := apitest.NewLocal(t)
	secret, _ := local.Token(t, `{"keys":{"w":"write","r":"read"}}`, 0)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, local, apitest.SomeCluster())
	wantStatuses(t, s.Post("/bulk", bulkOf(setOp("r"), setOp("w"), setOp("x")), "X-Konsul-Token", secret),
		403, 200, 403)
	wantStatuses(t, s.Post("/bulk", bulkOf(getOp("r"), getOp("w"), getOp("x")), "X-Konsul-Token", secret),
		404, 200, 403)
	comparesHidden := `{"op":"txn","txn":{"compare":[{"key":"x","target":"exists","op":"=","value":true}]}}`
	wantStatuses(t, s.Post("/bulk", bulkOf(txnOp(setOp("r")), txnOp(setOp("w")), comparesHidden), "X-Konsul-Token",
		secret), 403, 200, 403)
}

func TestARefusedEntryIsSplitOnlyIfItHadNoEffect(t *testing.T) {
	t.Parallel()
	errPanic := errors.New("panic")
	for _, c := range []struct {
		err       error
		proposals int32
		statuses  []int
	}{
		{raftstore.ErrDiskFull, 3, []int{503, 200}},
		{raftstore.ErrOverloaded, 3, []int{429, 200}},
		{errors.Join(raftstore.ErrOverloaded, context.DeadlineExceeded), 1, []int{429, 429}},
		{errPanic, 1, []int{500, 500}},
		{raftstore.ErrNoLeader, 1, []int{503, 503}},
		{raftstore.Unknown(raftstore.ErrDiskFull), 1, []int{504, 504}},
	} {
		local := apitest.NewLocal(t)
		var proposals atomic.Int32
		node := &apitest.Node{
			Node: local,
			ApplyFunc: func(ctx context.Context, p raftstore.Proposal) (*command.Result, error) {
				proposals.Add(1)
				if errors.Is(c.err, errPanic) {
					panic(c.err)
				}
				if grows(p) {
					return nil, c.err
				}
				return local.Apply(ctx, p)
			},
		}
		s := apitest.Start(t, apitest.Config{}, node, apitest.SomeCluster())
		invalid := setOp("") // keeps the request from failing as a whole
		wantStatuses(t, s.Post("/bulk", bulkOf(setOp("a"), `{"op":"delete","key":"b"}`, invalid)),
			append(c.statuses, 400)...)
		require.Equal(t, c.proposals, proposals.Load(), c.err)
	}
}

func TestTheRateAndTheMetricsCountBulkOperations(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := apitest.Start(t, apitest.Config{HTTP: api.Config{ClientRate: 4}}, apitest.NewLocal(t),
			apitest.SomeCluster())
		wantStatuses(t, s.Post("/bulk", bulkOf(getOp("a"), getOp("b"))), 404, 404)
		res := wantStatuses(t, s.Post("/bulk", bulkOf(setOp("a"), setOp("b"), setOp("c"))), 200, 200, 429)
		require.Positive(t, res[2].RetryAfter)
		require.Contains(t, string(s.Get("/metrics").Body), `_count{method="PUT",route="/kv/{key}",status="200"} 2`)
	})
}

func TestBulkOperationsCountAsRequestsInProgress(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		node := &apitest.Node{
			Node: apitest.NewLocal(t),
			ApplyFunc: func(ctx context.Context, _ raftstore.Proposal) (*command.Result, error) {
				<-ctx.Done()
				return nil, ctx.Err()
			},
		}
		s := apitest.Start(t, apitest.Config{HTTP: api.Config{MaxInFlight: 3}}, node, apitest.SomeCluster())
		response := make(chan *apitest.Response)
		go func() { response <- s.Post("/bulk", bulkOf(setOp("a"), setOp("b"), setOp("c"))) }()
		synctest.Wait()
		s.Get("/kv/a").Want(429)
		(<-response).Want(504, "outcome_unknown")
		s.Get("/kv/a").Want(404)
	})
}

func TestBulkGetsEndWhenTheClientLeaves(t *testing.T) {
	t.Parallel()
	local := apitest.NewLocal(t)
	ctx, leave := context.WithCancel(t.Context())
	node := &apitest.Node{
		Node: local,
		ViewFunc: func(ctx context.Context, o raftstore.ReadOptions) (service.StateView, raftstore.ReadInfo, error) {
			defer leave()
			return local.View(ctx, o)
		},
	}
	request := httptest.NewRequestWithContext(ctx, "POST", "http://localhost/bulk",
		strings.NewReader(bulkOf(getOp("a"))))
	request.Header.Set("Content-Type", "application/json")
	response := httptest.NewRecorder()
	apitest.New(apitest.Config{}, node, apitest.SomeCluster()).ServeHTTP(response, request)
	require.Contains(t, response.Body.String(), "client_gone")
}
