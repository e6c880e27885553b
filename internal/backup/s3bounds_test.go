package backup

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/backup/s3test"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/outbound"
	"github.com/neogan74/konsul/internal/testkit"
)

func TestTheResponsesOfABucketAreBounded(t *testing.T) {
	testkit.Long(t)
	server, s := bucket(t)
	long := strings.Repeat(" ", maxDocument+1)
	server.Inject(respond(http.StatusOK, long))
	require.ErrorIs(t, s.Put(t.Context(), "a.snap", strings.NewReader("x")), outbound.ErrTooMuch)

	server.Inject(respond(http.StatusForbidden, long))
	_, err := s.Open(t.Context(), "a.snap")
	require.ErrorContains(t, err, outbound.ErrTooMuch.Error())

	tags := strings.Repeat("<Contents/>", maxTags)
	server.Inject(respond(http.StatusOK, "<ListBucketResult>"+tags+"</ListBucketResult>"))
	_, err = s.List(t.Context(), "")
	require.ErrorIs(t, err, outbound.ErrTooMuch)

	server.Inject(func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		w.Header().Set("Padding", strings.Repeat("x", 32<<10))
	})
	require.ErrorContains(t, s.Remove(t.Context(), "a.snap"), "headers exceeded")
}

func TestAnEndlessListingEnds(t *testing.T) {
	inBubble(t, func(t *testing.T, server *s3test.Server, s Store) {
		s.(*s3Store).maxFiles = 20
		var pages atomic.Int64
		server.Inject(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			page := pages.Add(1)
			if page%10 > 7 { // a retry must not start a new count
				s3test.Fail(w, r, next)
				return
			}
			fmt.Fprintf(w,
				"<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>x</NextContinuationToken>"+
					"<Contents><Key>a/b/%09d.snap</Key></Contents></ListBucketResult>", page)
		})
		_, err := s.List(t.Context(), "")
		require.ErrorIs(t, err, errLongListing)
	})
}

func TestATricklingResponseEnds(t *testing.T) {
	inBubble(t, func(t *testing.T, server *s3test.Server, s Store) {
		server.Inject(func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
			_, _ = io.Copy(io.Discard, r.Body)
			for i := 0; i < 1000 && sleep.For(r.Context(), stallTimeout-time.Second) == nil; i++ {
				_, _ = io.WriteString(w, " ")
				w.(http.Flusher).Flush()
			}
		})
		require.ErrorIs(t, s.Put(t.Context(), "a.snap", strings.NewReader("x")), context.DeadlineExceeded)
	})
}
