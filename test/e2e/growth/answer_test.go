//go:build e2e && linux

package growth_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"iter"
)

// answer is the result of one run. Its text is made after the measurement.
type answer struct {
	text func() []byte
	err  error
}

func plain(text []byte, err error) answer { return answer{func() []byte { return text }, err} }

// of returns the result of a call of the Go client as JSON.
func of[T any](result T, err error) answer {
	return answer{func() []byte {
		text, _ := json.Marshal(result) // without a text, the check fails
		return text
	}, err}
}

// done is of for a call without a result.
func done(err error) answer { return plain([]byte("done"), err) }

// and joins the answers of two calls.
func (a answer) and(b answer) answer {
	return answer{func() []byte { return append(a.text(), b.text()...) }, cmp.Or(a.err, b.err)}
}

// collect returns the results of an iterator, up to the one for which last is true.
func collect[T any](results iter.Seq2[T, error], last func(T) bool) answer {
	var all []T
	for result, err := range results {
		all = append(all, result)
		if err != nil || (last != nil && last(result)) {
			return of(all, err)
		}
	}
	return of(all, nil)
}

// want is a text that an answer must contain, once or as often as an amount says.
type want struct {
	text  string
	times amount
}

func has(text string) want                 { return want{text: text} }
func times(count amount, text string) want { return want{text, count} }

func (n *node) wanted() (text []byte, count int) {
	return []byte(n.expand(n.want.text)), max(n.count(n.want.times), 1)
}

func (n *node) check(answer []byte) error {
	text, count := n.wanted()
	if found := bytes.Count(answer, text); len(text) == 0 || found < count {
		return fmt.Errorf("the answer has %q %d times instead of %d: %.400q", text, found, count, answer)
	}
	return nil
}

// follower keeps the output of a stream, and calls stop when it is complete.
type follower struct {
	output, text []byte
	missing      int
	stop         func()
}

func (n *node) follow(stop func()) *follower {
	text, count := n.wanted()
	return &follower{text: text, missing: count, stop: stop}
}

func (f *follower) Write(b []byte) (int, error) {
	from := max(len(f.output)-len(f.text)+1, 0)
	f.output = append(f.output, b...)
	f.missing -= bytes.Count(f.output[from:], f.text)
	if f.missing <= 0 {
		f.stop()
	}
	return len(b), nil
}
