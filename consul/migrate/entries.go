package migrate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path"
	"strings"
	"unicode/utf8"
)

// Entry is a key in Consul.
type Entry struct {
	Key         string
	Value       []byte
	Flags       uint64
	Session     string
	ModifyIndex uint64
}

// isClean reports whether a name reaches its own keys in a path below /v1/kv/. From 1.21.5 on,
// Consul silently replaces "a//b" by "a/b" and "a/." by "a", also if they are encoded.
func isClean(name string) bool {
	short := path.Clean(name)
	return name == "" || name == short || (name == short+"/" && short != "/")
}

// read calls fn for the entries of a piece, in order, each once, even if the connection breaks in
// between. If it finds no entry for a single key and returns nil, that key does not exist.
//
// A name that a path cannot carry goes into a transaction, which no version shortens. The path
// comes first, because its response has an index, and some agents accept only GET.
func (s *Source) read(ctx context.Context, p piece, fn func(*Entry) error) error {
	last := ""
	visit := func(e *Entry) error {
		if !p.has(e.Key) || e.Key <= last || strings.ContainsRune(e.Key, utf8.RuneError) {
			return nil
		}
		last = e.Key
		return fn(e)
	}
	query, verb := "recurse=&consistent=", "get-tree"
	if p.single {
		query, verb = "consistent=", "get-or-empty"
	}
	var err error
	if isClean(p.name) {
		err = s.get(ctx, "/v1/kv/"+p.name, query, func(in io.Reader) error { return eachElement(in, visit) })
	}
	if errors.Is(err, errNotFound) {
		return nil // deleted since its name was read
	}
	if !isClean(p.name) || refusesName(err) {
		err = s.readInTxn(ctx, verb, p.name, func(e *Entry) error {
			if p.single && e.Key == p.name && e.ModifyIndex == 0 { // the key does not exist
				last = e.Key
				return nil
			}
			return visit(e)
		})
	}
	if err == nil && p.single && last == "" {
		return refusedError{errors.New("the response omits the key, so the token may lack the permission to read it")}
	}
	return err
}

// readInTxn calls fn for the results of a transaction with one read. Every refusal is a
// refusedError, because requests to /v1/kv/ may still work.
func (s *Source) readInTxn(ctx context.Context, verb, name string, fn func(*Entry) error) error {
	ops, err := json.Marshal([]map[string]map[string]string{{"KV": {"Verb": verb, "Key": name}}})
	if err != nil {
		return err
	}
	probe := s.probe() // fn may send requests, which change the status of s
	err = probe.do(ctx, http.MethodPut, "/v1/txn", "consistent=", ops, func(in io.Reader) error {
		d := newDecoder(in)
		for _, want := range []json.Token{json.Delim('{'), "Results"} {
			token, err := d.Token()
			if err != nil {
				return err
			}
			if token != want {
				return finalError{refusedError{errors.New("the response does not begin with its results")}}
			}
		}
		return d.each(func(result *struct{ KV Entry }) error { return fn(&result.KV) })
	})
	if probe.status == http.StatusForbidden || probe.status == http.StatusNotFound {
		return refusedError{fmt.Errorf("PUT /v1/txn: %w", err)}
	}
	return err
}
