package snapshot

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// TestMergeIsTheState makes random changes, backs them up in increments and compares the merged
// backups with the final state. Some increments have a scope, and some are merged beforehand.
func TestMergeIsTheState(t *testing.T) {
	for seed := range uint64(50) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		state, touched := map[string]Record{}, map[string]Record{}
		var files [][]byte
		version, since := uint64(0), uint64(0)
		for range 1 + rnd.IntN(5) {
			for range rnd.IntN(60) {
				version++
				key := fmt.Sprintf("key-%02d", rnd.IntN(40))
				r := Record{Key: []byte(key), Version: version, Value: fmt.Appendf(nil, "v%d", version)}
				if rnd.IntN(3) == 0 {
					r.Deleted, r.Value = true, nil
					delete(state, key)
				} else {
					state[key] = r
				}
				touched[key] = r
			}
			version++ // an index without effect
			from := touched
			if since == 0 {
				from = state
			}
			scope := ""
			if since > 0 && rnd.IntN(2) == 0 {
				scope = "key-1"
				maps.DeleteFunc(from, func(key string, _ Record) bool { return !strings.HasPrefix(key, scope) })
				for key, r := range state {
					if !strings.HasPrefix(key, scope) {
						from[key] = r
					}
				}
			}
			var records []Record
			for _, key := range slices.Sorted(maps.Keys(from)) {
				records = append(records, from[key])
			}
			file, _ := encode(t, Header{ClusterID: "c", Index: version, Since: since, Scope: scope}, records)
			files = append(files, file)
			since, touched = version, map[string]Record{}
		}
		if len(files) > 2 && seed%2 == 0 {
			first := 1 + rnd.IntN(len(files)-2)
			end := first + 2 + rnd.IntN(len(files)-first-1)
			files = slices.Replace(files, first, end, mergeFiles(t, files[first:end]))
		}
		h, got, _, err := decode(bytes.NewReader(mergeFiles(t, files)))
		var want []Record
		for _, key := range slices.Sorted(maps.Keys(state)) {
			want = append(want, state[key])
		}
		if err != nil || h.Index != version || h.Since != 0 || h.Scope != "" || !equalRecords(got, want) {
			t.Fatalf("seed %d: %v, header %+v, %d records, want %d", seed, err, h, len(got), len(want))
		}
	}
}

func mergeFiles(t *testing.T, files [][]byte) []byte {
	t.Helper()
	var sources []Source
	for _, f := range files {
		r, err := NewReader(bytes.NewReader(f))
		if err != nil {
			t.Fatal(err)
		}
		sources = append(sources, r)
	}
	var merged bytes.Buffer
	if _, err := Copy(&merged, NewMerge(sources)); err != nil {
		t.Fatal(err)
	}
	return merged.Bytes()
}

func TestAnIncrementHasOldVersionsOnlyOutsideOfItsScope(t *testing.T) {
	for key, allowed := range map[string]bool{"a": true, "kv:a": false, "z": true} {
		w, err := NewWriter(io.Discard, Header{Index: 9, Since: 5, Scope: "kv:"})
		if err != nil {
			t.Fatal(err)
		}
		if err := w.Write(Record{Key: []byte(key), Version: 5}); (err == nil) != allowed {
			t.Errorf("%s: %v", key, err)
		}
	}
}

func TestMergePassesErrorsOn(t *testing.T) {
	full, _ := encode(t, Header{Index: 1000}, randomRecords(1, 50, 100))
	inc, _ := encode(t, Header{Index: 1001, Since: 1000}, []Record{{Key: []byte{0}, Version: 1001}})
	inc[len(inc)-1] ^= 1
	var sources []Source
	for _, f := range [][]byte{full, inc} {
		r, err := NewReader(bytes.NewReader(f))
		if err != nil {
			t.Fatal(err)
		}
		sources = append(sources, r)
	}
	if _, err := Copy(io.Discard, NewMerge(sources)); !errors.Is(err, ErrCorrupt) {
		t.Fatalf("a damaged increment: %v", err)
	}
}

func TestCheckChain(t *testing.T) {
	full := Header{ClusterID: "a", Index: 10}
	for name, c := range map[string]struct {
		headers []Header
		want    string // "" = fits
	}{
		"none":       {nil, "no backup was given"},
		"a full one": {[]Header{full}, ""},
		"with increments": {
			[]Header{full, {ClusterID: "a", Since: 10, Index: 10}, {ClusterID: "a", Since: 10, Index: 12}},
			"",
		},
		"without the first": {[]Header{{ClusterID: "a", Since: 10, Index: 12}}, "f0 is an increment since index 10"},
		"overlapping":       {[]Header{full, {ClusterID: "a", Since: 8, Index: 12}}, "f1 begins after index 8"},
		"of a copy": {
			[]Header{full, {ClusterID: "a", Since: 10, SinceMarker: 7, Index: 12}},
			"different copies",
		},
		"an older increment": {[]Header{full, {ClusterID: "a", Since: 8, Index: 9}}, "f1 begins after index 8"},
		"with a gap": {
			[]Header{full, {ClusterID: "a", Since: 11, Index: 12}},
			"f1 begins after index 11, but f0 ends at 10",
		},
		"of two clusters": {[]Header{full, {ClusterID: "b", Since: 10, Index: 12}}, `f1 belongs to cluster "b"`},
		"two full ones":   {[]Header{full, {ClusterID: "a", Index: 12}}, "f1 is a full backup"},
	} {
		names := []string{"f0", "f1", "f2"}[:len(c.headers)]
		err := CheckChain(c.headers, names)
		switch {
		case c.want == "" && err != nil:
			t.Errorf("%s: %v", name, err)
		case c.want != "" && (!errors.Is(err, ErrChain) || !strings.Contains(err.Error(), c.want)):
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}

func TestVerify(t *testing.T) {
	file, footer := encode(t, testHeader, randomRecords(7, 100, 100))
	h, f, err := Verify(bytes.NewReader(file))
	if err != nil || h != testHeader || f != footer {
		t.Fatalf("%+v %+v %v", h, f, err)
	}
	if _, _, err := Verify(bytes.NewReader(file[:len(file)-1])); !errors.Is(err, ErrCorrupt) {
		t.Fatal(err)
	}
}
