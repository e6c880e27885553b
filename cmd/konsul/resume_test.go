package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"regexp"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/service/apierror"
)

var keepAfter = regexp.MustCompile(`--keep-after \d+`)

func TestPartialFinishesAnImportOfWhichAKeyHasChanged(t *testing.T) {
	t.Parallel()
	i := newImportTest(t)
	i.Post("/import", flagsDocument(0, 100, "old")).Want(200)
	line := "import " + i.file(flagsDocument(0, 3000, "new"))
	i.failIn.Store(2)
	failed := i.exits(line, 1, "is unfinished")
	line += " " + keepAfter.FindString(failed)
	i.Put("/kv/flags/00500", "theirs").Want(200) // in the written part
	i.Put("/kv/flags/02500", "theirs").Want(200)

	i.exits(line, 1, "--partial")
	i.wantValues(map[string]int{"new": 1023, "theirs": 2})
	done := i.exits(line+" --partial", 1, "2 keys have changed")
	i.wantValues(map[string]int{"new": 2998, "theirs": 2})
	undo := regexp.MustCompile(`kv undo \d+`)
	require.Equal(t, undo.FindString(failed), undo.FindString(done))
	require.NotContains(t, i.exits("kv log", 0, ""), "unfinished")
}

func TestAnInterruptedApplyOfAPullStaysOneChange(t *testing.T) {
	t.Parallel()
	for name, prune := range map[string]bool{"edits": false, "edits and a deletion": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			i, p := newImportTest(t), &pullTest{T: t, dir: t.TempDir()}
			i.Post("/import", flagsDocument(0, 3, "old")).Want(200)
			i.Put("/kv/flags/lease?ttl=1h", "old").Want(200)
			i.Put("/kv/flags/z?ttl=1h", "old").Want(200)
			i.exits("kv pull --prefix flags/ "+p.dir, 0, "5 files written")
			edits, want := files{"z": "new"}, map[string]int{"new": 1101, "old": 3}
			for n := range 1100 {
				edits[fmt.Sprintf("%05d", n+2)] = "new"
			}
			p.edit(edits)
			if prune {
				p.remove("00000")
				want["old"]--
			}
			line := "kv apply --prefix flags/ --prune --keys-only " + p.dir
			i.failure = apierror.New("forbidden", "revoked") // the client would retry an unknown outcome
			i.failIn.Store(2)
			failed := i.exits(line, 1, "is unfinished")
			done := i.exits(line+" "+keepAfter.FindString(failed), 0, "1099 keys created, 2 updated")
			require.NotContains(t, i.exits("kv log", 0, ""), "unfinished")
			for _, key := range []string{"lease", "z"} {
				require.Contains(t, string(i.Get("/export?prefix=flags/"+key).Body), `"ttl"`)
			}
			i.Put("/kv/flags/z", "new").Want(200) // without a TTL, as wantValues needs
			i.Put("/kv/flags/lease", "old").Want(200)
			i.wantValues(want)
			i.Put("/kv/flags/00002", "later").Want(200)
			i.exits(line, 0, "0 keys created, 0 updated") // the edits are the base now
			i.exits(regexp.MustCompile(`kv undo \d+`).FindString(done)+" --partial", 0, "changed later")
			i.wantValues(map[string]int{"old": 3, "later": 1, "new": 1})
		})
	}
}

func TestApplyOfAPullIgnoresWritesOfOtherKeysWhileItRuns(t *testing.T) {
	t.Parallel()
	p := newPullTest(t)
	p.put(files{"mine": "1", "heartbeat": "0", "removed": "1"})
	p.kv("pull", 0)
	var beats atomic.Int32
	var busyKey atomic.Pointer[string]
	node := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: p.node.Addr()})
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/apply" {
			value := fmt.Append(nil, "beat ", beats.Add(1))
			_, err := p.node.Client().Put(r.Context(), *busyKey.Load(), value, client.TTL(time.Hour))
			assert.NoError(t, err)
		}
		node.ServeHTTP(w, r)
	}))
	defer proxy.Close()
	address := "--http-addr=" + proxy.URL

	busyKey.Store(new("app/heartbeat"))
	require.Contains(t, p.kv("apply", 0, address, "--prune"), "0 updated, 0 deleted, 3 unchanged")
	p.edit(files{"mine": "2"})
	p.remove("removed")
	out := p.kv("apply", 0, address)
	require.Contains(t, out, "1 updated, 0 deleted, 1 unchanged")
	require.Contains(t, out, "stay without --prune: app/removed\n")
	require.Equal(t, files{"mine": "2", "heartbeat": "beat 2", "removed": "1"}, p.stored("app/"))

	busyKey.Store(new("app/mine"))
	p.edit(files{"mine": "3"})
	require.Contains(t, p.kv("apply", 1, address), "keeps the later changes, and names the files that conflict")
	require.Contains(t, p.kv("apply", 1), "have both changed since the pull")
}
