package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// streams is a server whose handler reads the body itself.
func streams(t *testing.T, fn http.HandlerFunc) string {
	t.Helper()
	return bubble.NewServer(t, fn).URL
}

func transferClient(t *testing.T, timeout time.Duration, addresses ...string) *client.Client {
	t.Helper()
	return newClient(t, client.Config{Addresses: addresses, Timeout: timeout, RetryTimeout: time.Second})
}

// A node reports a destination that hangs after 20 s.
func TestBackupsWaitsForTheDestination(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		url := streams(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/backups" {
				time.Sleep(20 * time.Second)
			}
			io.WriteString(w, `{"destination":{"error":"it hangs"}}`)
		})
		list, err := transferClient(t, client.DefaultTimeout, url).Backups().List(t.Context())
		if err != nil || list.Destination == nil {
			t.Errorf("%+v, %v", list, err)
		}
	})
}

func TestExportIsWhole(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		doc := `{"kv":{"a":"` + strings.Repeat("x", 1<<20) + `"}}`
		tries := 0
		url := streams(t, func(w http.ResponseWriter, r *http.Request) {
			tries++
			if tries == 1 {
				http.Error(w, `{"error":"no leader","code":"no_leader"}`, http.StatusServiceUnavailable)
				return
			}
			if r.RequestURI != "/export?consistency=stale&prefix=a%2F" {
				t.Errorf("asked %s", r.RequestURI)
			}
			w.Header().Set("X-Konsul-Index", "42")
			io.WriteString(w, doc)
		})
		var out bytes.Buffer
		var meta client.Meta
		n, err := transferClient(t, 5*time.Second, url).Backups().Export(context.Background(), &out,
			client.ExportOptions{Prefix: "a/"}, client.Stale(), client.WithMeta(&meta))
		if err != nil || n != int64(len(doc)) || out.String() != doc || meta.Index != 42 || tries != 2 {
			t.Errorf("%d bytes, %v, %+v, %d tries", n, err, meta, tries)
		}
	})
}

// An incomplete export is an error, and is not repeated into the same writer.
func TestExportThatBreaksOff(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		tries := 0
		url := streams(t, func(w http.ResponseWriter, _ *http.Request) {
			tries++
			io.WriteString(w, strings.Repeat("x", 100000))
			w.(http.Flusher).Flush()
			panic(http.ErrAbortHandler)
		})
		var out bytes.Buffer
		n, err := transferClient(t, 5*time.Second, url).Backups().Export(context.Background(), &out,
			client.ExportOptions{})
		if err == nil || tries != 1 || n != int64(out.Len()) || !strings.Contains(err.Error(), "was cut off") {
			t.Errorf("%d bytes, %v, %d tries", n, err, tries)
		}
		_, err = transferClient(t, 5*time.Second,
			streams(t, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "{}") })).
			Backups().Export(context.Background(), &full{}, client.ExportOptions{})
		if err == nil || !strings.Contains(err.Error(), "no space") {
			t.Errorf("%v", err)
		}
	})
}

type full struct{}

func (*full) Write([]byte) (int, error) { return 0, errors.New("no space") }

func TestTransfersThatStandStillEnd(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		hang := make(chan struct{})
		url := streams(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet {
				io.WriteString(w, "{")
				w.(http.Flusher).Flush()
			}
			select {
			case <-hang:
			case <-r.Context().Done():
			}
		})
		defer close(hang)
		c := transferClient(t, 100*time.Millisecond, url)
		_, err := c.Backups().Export(context.Background(), io.Discard, client.ExportOptions{})
		if err == nil || !strings.Contains(err.Error(), "no data was sent or received for 100ms") {
			t.Errorf("export: %v", err)
		}
		err = c.Backups().Download(context.Background(), io.Discard, client.BackupOptions{})
		if err == nil || !strings.Contains(err.Error(), "no data was sent or received for 100ms") {
			t.Errorf("backup: %v", err)
		}
		_, err = c.Backups().Import(context.Background(), endless{}, client.ImportOptions{})
		if !client.IsUnknownOutcome(err) || !strings.Contains(err.Error(), "no data was sent or received for 100ms") {
			t.Errorf("import: %v", err)
		}
	})
}

// pipeOf returns a reader that cannot seek, so that an import has no dry run.
func pipeOf(text string) io.Reader { return io.MultiReader(strings.NewReader(text)) }

type endless struct{}

func (endless) Read(p []byte) (int, error) { return len(p), nil }

func TestImportSendsOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var asked []string
		respond := func(status int, body string) string {
			return streams(t, func(w http.ResponseWriter, r *http.Request) {
				text, _ := io.ReadAll(r.Body)
				asked = append(asked, r.Method+" "+r.RequestURI+" "+string(text))
				w.WriteHeader(status)
				io.WriteString(w, body)
			})
		}
		down := bubble.Addr(t)
		ok := respond(200, `{"message":"m","kv":3,"services":2,"skipped":1}`)
		result, err := transferClient(t, 5*time.Second, down, ok).Backups().Import(context.Background(),
			strings.NewReader(`{"kv":{}}`),
			client.ImportOptions{DryRun: true, OnConflict: client.Skip, Prefix: "a b"})
		if err != nil || result.Keys != 3 || result.Services != 2 || result.Skipped != 1 {
			t.Errorf("%+v, %v", result, err)
		}
		if want := `[POST /import?dry_run=true&on_conflict=skip&prefix=a+b {"kv":{}}]`; fmt.Sprint(asked) != want {
			t.Errorf("asked %v, want %s", asked, want)
		}

		// A part was imported, although the code alone means "not applied".
		asked = nil
		part := respond(503, `{"error":"no leader","code":"no_leader","kv":2048,"services":0,"skipped":0}`)
		result, err = transferClient(t, 5*time.Second, part, ok).Backups().Import(context.Background(),
			pipeOf("{}"), client.ImportOptions{})
		sentOnce := fmt.Sprint(asked) == "[GET /health/live  POST /import {}]"
		if result.Keys != 2048 || !errors.Is(err, client.ErrNoLeader) || client.IsNotApplied(err) || !sentOnce {
			t.Errorf("%+v, %v, %v", result, err, asked)
		}
		bad := respond(400, `{"error":"line 3","code":"bad_request","kv":7}`)
		result, err = transferClient(t, 5*time.Second, bad).Backups().Import(context.Background(),
			pipeOf("{}"), client.ImportOptions{})
		if result.Keys != 7 || !errors.Is(err, client.ErrBadRequest) {
			t.Errorf("%+v, %v", result, err)
		}
		broken := errors.New("the disk is broken")
		_, err = transferClient(t, 5*time.Second, ok).Backups().Import(context.Background(), iotest.ErrReader(broken),
			client.ImportOptions{})
		if !errors.Is(err, broken) {
			t.Errorf("%v", err)
		}
	})
}

// A restore is sent once, to the first reachable node, and has no timeout for the response. If the
// upload is incomplete, nothing was restored.
func TestRestoreFromSendsOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		down := bubble.Addr(t)
		const timeout = 500 * time.Millisecond
		var bodies []string
		works := streams(t, func(w http.ResponseWriter, r *http.Request) {
			body, err := io.ReadAll(r.Body)
			if err != nil {
				return
			}
			bodies = append(bodies, r.Method+" "+r.RequestURI+" "+r.Header.Get("Content-Type")+" "+string(body))
			time.Sleep(3 * timeout) // restores
			io.WriteString(w, `{"index":7}`)
		})
		result, err := transferClient(t, timeout, down, works).Backups().RestoreFrom(t.Context(),
			strings.NewReader("all of it"), client.RestoreOptions{})
		if err != nil || result.Index != 7 {
			t.Errorf("%+v, %v", result, err)
		}
		if want := "[POST /snapshot?method=PUT application/octet-stream all of it]"; fmt.Sprint(bodies) != want {
			t.Errorf("got %v, want %s", bodies, want)
		}
		_, err = transferClient(t, timeout, down).Backups().RestoreFrom(t.Context(), strings.NewReader("all of it"),
			client.RestoreOptions{})
		if !client.IsUnreachable(err) || client.IsUnknownOutcome(err) {
			t.Errorf("no node: %v", err)
		}
		broken := errors.New("the disk is broken")
		_, err = transferClient(t, 10*time.Second, works).Backups().RestoreFrom(t.Context(),
			io.MultiReader(strings.NewReader("a part"), iotest.ErrReader(broken)), client.RestoreOptions{})
		if !errors.Is(err, broken) || client.IsUnknownOutcome(err) {
			t.Errorf("what was to be sent cannot be read: %v", err)
		}
		cut := fmt.Errorf("the source is not complete: %w", io.EOF)
		_, err = transferClient(t, 10*time.Second, works).Backups().RestoreFrom(t.Context(),
			io.MultiReader(strings.NewReader("a part"), iotest.ErrReader(cut)), client.RestoreOptions{})
		if err == nil || !strings.Contains(err.Error(), "reading the data to send") {
			t.Errorf("an error that wraps io.EOF: %v", err)
		}
		hang := make(chan struct{})
		stands := streams(t, func(http.ResponseWriter, *http.Request) { <-hang })
		defer close(hang)
		_, err = transferClient(t, timeout, stands).Backups().RestoreFrom(t.Context(), endless{},
			client.RestoreOptions{})
		if err == nil || !strings.Contains(err.Error(), "no data was sent or received for 500ms") {
			t.Errorf("a node that takes nothing: %v", err)
		}
		lost := streams(t, func(_ http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			panic(http.ErrAbortHandler)
		})
		_, err = transferClient(t, timeout, lost, works).Backups().RestoreFrom(t.Context(),
			strings.NewReader("all of it"), client.RestoreOptions{})
		if !client.IsUnknownOutcome(err) || len(bodies) != 1 {
			t.Errorf("no response: %v, sent %d times", err, len(bodies))
		}
	})
}

// A response during the upload is returned.
func TestImportReadsAnEarlyResponse(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		url := streams(t, func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.CopyN(io.Discard, r.Body, 1000)
			w.WriteHeader(http.StatusBadRequest)
			io.WriteString(w, `{"error":"line 1: it is no JSON","code":"bad_request"}`)
		})
		_, err := transferClient(t, 5*time.Second, url).Backups().Import(context.Background(),
			io.LimitReader(endless{}, 1<<30), client.ImportOptions{})
		if !errors.Is(err, client.ErrBadRequest) || !strings.Contains(err.Error(), "line 1") {
			t.Errorf("%v", err)
		}
	})
}
