package api_test

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
)

func TestAddAcceptsOnlyIntegers(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	for _, c := range []struct {
		value     string
		delta     int64
		sum, code string
	}{
		{value: "41\n", delta: 1, sum: "42"},
		{value: " +010\r\n", delta: -11, sum: "-1"},
		{value: strings.Repeat("0", 64), sum: "0"},
		{value: "9223372036854775806", delta: 1, sum: "9223372036854775807"},
		{value: "0", delta: math.MinInt64, sum: "-9223372036854775808"},
		{value: "9223372036854775807", delta: 1, code: "overflow"},
		{value: "-1", delta: math.MinInt64, code: "overflow"},
		{value: "9223372036854775808", delta: -1, code: "not_integer"},
		{value: strings.Repeat("0", 65), code: "not_integer"},
		{value: "", code: "not_integer"},
		{value: "1.0", code: "not_integer"},
		{value: "0x1", code: "not_integer"},
		{value: "1_000", code: "not_integer"},
	} {
		written := s.Put("/kv/n", c.value).Want(200).Index()
		a := s.Post(fmt.Sprint("/add?key=n&delta=", c.delta), "")
		if c.code != "" {
			a.Want(409, c.code)
			require.Equal(t, written, s.Get("/kv/n").Uint("modify_index"), "%q", c.value)
			continue
		}
		require.Contains(t, string(a.Want(200).Body), fmt.Sprintf(`"sum":%s,"value":%[1]q`, c.sum))
		require.Equal(t, c.sum, s.Get("/kv/n").String("value"))
	}
}

func TestAddRefusesInvalidRequests(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	for _, query := range []string{
		"delta=1", "key=n", "key=n&delta=1.5", "key=n&delta=9223372036854775808", "key=n&delta=1&flags=1",
		"key=n&delta=1&ttl=1ns",
	} {
		s.Post("/add?"+query, "").Want(400, "bad_request")
	}
	s.Post("/add?key=n&delta=1", `{"ttl":"1m"}`).Want(400, "bad_request")
	chunked := s.Request("POST", "/add?key=n&delta=1", strings.NewReader(`{"cas":7}`))
	chunked.ContentLength = -1
	resp, err := s.HTTP.Client().Do(chunked)
	require.NoError(t, err)
	require.NoError(t, resp.Body.Close())
	require.Equal(t, 400, resp.StatusCode)
	for _, op := range []string{
		`"add"`, `"add","delta":1.5`, `"add","delta":1,"value":"1"`, `"add","delta":1,"flags":1`,
		`"set","value":"1","delta":1`,
	} {
		s.Post("/txn", `{"then":[{"key":"n","op":`+op+`}]}`).Want(400, "bad_request")
	}
	s.Get("/kv/n").Want(404)
}

func TestAddKeepsFlagsLockAndTTL(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	id := session(t, s, "")
	s.Put("/kv/n?flags=7&acquire="+id, "0").Want(200)
	watch := s.Watch("/watch?key=n")
	s.Post("/add?key=n&delta=1&ttl=1m", "").Want(200)
	require.Contains(t, watch.Next().Data, `"value":"1"`)
	l.Advance(40 * time.Second)
	s.Post("/add?key=n&delta=1&ttl=1m", "").Want(200)
	s.Post("/add?key=n&delta=1", "").Want(200)
	require.Regexp(t, `"value":"3".*"flags":7.*"session":"`+id+`","expires_in":"20s"`, string(s.Get("/kv/n").Body))
	l.Advance(20 * time.Second)
	require.EqualValues(t, 1, s.Post("/add?key=n&delta=1&cas=0", "").Want(200).Uint("sum"))
	s.Post("/add?key=n&delta=1&cas=0", "").Want(409, "exists")
}

func TestARefusedAddUndoesItsTransaction(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	a := s.Post("/txn", `{"then":[{"op":"add","key":"n","delta":1},{"op":"set","key":"t","value":"secret"},`+
		`{"op":"add","key":"t","delta":1}]}`)
	require.EqualValues(t, 2, a.Want(409, "not_integer").Uint("op"))
	require.NotContains(t, string(a.Body), "secret")
	s.Get("/kv/n").Want(404)
}
