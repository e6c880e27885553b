package api_test

import (
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/test/api/frontendtest"
)

func TestUnreadResponsesStayInTheBudget(t *testing.T) {
	testkit.Long(t)
	frontendtest.UnreadResponsesStayInTheBudget(t, "/kv", []frontendtest.Request{
		{"GET", "/kv?prefix=k/&values=true"},
		{"GET", "/kv/k/0?index=1"},
		{"POST", "/txn", `{"then":[{"op":"get","key":"k/0"}]}`},
	})
}

func TestResponsesEndWithTheirToken(t *testing.T) {
	frontendtest.ResponsesEndWithTheirToken(t, []string{"/kv/k/0?raw", "/kv?values=true", "/services/s", "/export"})
}

// A slow client loses a large state of the past when another read needs its place.
func TestSlowClientsReleaseOldStates(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := apitest.NewLocal(t)
		s := secureNode(t, apitest.Config{Service: service.Config{ReadTimeout: 5 * time.Second}}, l)
		s.HTTP2.Transport.(*http.Transport).HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10}
		frontendtest.SetLargeInstances(t, l, 6, 0)
		past := fmt.Sprint("/services/s?at=", l.Published())
		frontendtest.SetLargeInstances(t, l, 8, 0)
		slow := frontendtest.Unread(t, s.HTTP2, "https://"+s.Addr+past, "")
		s.want(s.HTTP1, http.MethodGet, past, "")
		_, err := io.Copy(io.Discard, slow)
		require.Error(t, err)
	})
}
