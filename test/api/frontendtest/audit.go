package frontendtest

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/audit"
)

// OpenAudit opens an audit log, which the caller closes.
func OpenAudit(path string, required bool) *audit.Log {
	return audit.Open(audit.Config{
		Path:       path,
		Required:   required,
		Logger:     hclog.NewNullLogger(),
		Registerer: prometheus.NewRegistry(),
	})
}

// AuditLine has all fields of a line of the audit log.
type AuditLine struct {
	Time, Token, Name, Client, Method, Route, Reason string
	Grant                                            json.RawMessage
	RequestID                                        string `json:"request_id"`
	What, Proposed, Else                             []string
	Branch                                           string
	Omitted, Status                                  int
	Index                                            uint64
}

// AuditLines returns the last line of each request by its id, once the file has n lines.
func AuditLines(t *testing.T, path string, n int) (lines map[string]AuditLine, text string) {
	t.Helper()
	testkit.Until(t, "all lines of the audit log", func() bool {
		b, _ := os.ReadFile(path)
		text = string(b)
		return strings.Count(text, "\n") >= n
	})
	lines = map[string]AuditLine{}
	for line := range strings.Lines(text) {
		var l AuditLine
		d := json.NewDecoder(strings.NewReader(line))
		d.DisallowUnknownFields()
		if err := d.Decode(&l); err != nil || (len(line) > audit.MaxLine && l.Status != 0) {
			t.Fatalf("a line of %d bytes: %v\n%s", len(line), err, line)
		}
		if l.Status != 0 {
			lines[l.RequestID] = l
		}
	}
	return lines, text
}

// Padded is a request in which "PAD" stands for a long name.
type Padded struct {
	Method, Target, Body string
	// Want is a regular expression for a line of the request in the audit log.
	Want string
}

// PaddingKeepsNoChangeOutOfTheAuditLog checks that long names do not hide what a request changes.
// It runs in a bubble.
func PaddingKeepsNoChangeOutOfTheAuditLog(t *testing.T, requests []Padded, frontends ...apitest.Frontend) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "audit.log")
		log := OpenAudit(path, true)
		s := apitest.StartMember(t, service.Config{Audit: log}, frontends...)
		pad := strings.Repeat("p", 1020)
		for i, r := range requests {
			s.Do(r.Method, strings.ReplaceAll(r.Target, "PAD", pad), strings.ReplaceAll(r.Body, "PAD", pad),
				"X-Request-Id", fmt.Sprint(i)).Want(200)
		}
		s.HTTP.Close()
		log.Close()
		_, text := AuditLines(t, path, len(requests))
		for i, r := range requests {
			require.Regexp(t, fmt.Sprintf(`"request_id":"%d".*%s`, i, r.Want), text, r.Target)
		}
	})
}
