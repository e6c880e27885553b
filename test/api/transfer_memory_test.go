package api_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit"
)

// heapProbe measures the heap when it is first read or written. It has no data.
type heapProbe struct {
	http.ResponseWriter
	live int64
}

func (p *heapProbe) Read([]byte) (int, error) {
	_, _ = p.Write(nil)
	return 0, io.EOF
}

func (p *heapProbe) Write(b []byte) (int, error) {
	if p.live == 0 {
		p.live = apitest.LiveBytes()
	}
	return len(b), nil
}

func TestADryRunDoesNotKeepItsRecords(t *testing.T) {
	testkit.Long(t)
	s, _ := apitest.StartLocal(t)
	for _, c := range []struct{ begin, record, end string }{
		{`{"nodes":{`, `"%0100d":{"address":"h"},`, `"last":{}}}`},
		{
			`{"services":{"s":{"instances":[`, `{"id":"%0100d","address":"h","port":1,"node":"n"},`,
			`{"address":"h","port":1}]}}}`,
		},
	} {
		var records strings.Builder
		for i := range 50_000 {
			fmt.Fprintf(&records, c.record, i)
		}
		probe, w := new(heapProbe), httptest.NewRecorder()
		body := io.MultiReader(strings.NewReader(c.begin), strings.NewReader(records.String()), probe,
			strings.NewReader(c.end))
		before := apitest.LiveBytes()
		s.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/import?dry_run", body))
		runtime.KeepAlive(&records)
		require.Equal(t, 200, w.Code, w.Body)
		require.Less(t, probe.live-before, int64(4<<20), c.begin)
	}
}

func TestAnExportEncodesOneInstanceAtATime(t *testing.T) {
	s, node := apitest.StartLocal(t)
	const instances, size = 64, 60 << 10
	for i := range instances { // JSON has six bytes for each byte of this data
		node.Apply0(&record.Service{Name: "s", Id: fmt.Sprint(i), Data: make([]byte, size)},
			command.Type_TYPE_SERVICE_SET)
	}
	probe, before := &heapProbe{ResponseWriter: httptest.NewRecorder()}, apitest.LiveBytes()
	s.ServeHTTP(probe, httptest.NewRequest(http.MethodGet, "/export", nil))
	require.NotZero(t, probe.live)
	require.Less(t, probe.live-before, int64(instances*size/2))
}
