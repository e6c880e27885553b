package ui

import (
	"bytes"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service/admission"
	"github.com/neogan74/konsul/service/kv"
)

const (
	// valuesPageSize is enough to show a usual configuration on one page.
	valuesPageSize = 500
	// previewSize is the number of bytes of a text that a list shows, and previewLead how many of
	// them come before a match.
	previewSize, previewLead = 160, 40
)

// preview is a key with a part of its value.
type preview struct {
	Name string
	// Text, Marked and Rest are the shown part. Marked is what the search has found.
	Text, Marked, Rest string
	Size               int64
	Binary, Shortened  bool
}

// listValues returns a page of the keys that the token may read. A search covers their values.
func listValues(c *call, o kv.ListOptions) (page []preview, next []byte, err error) {
	if err := c.Ticket().Take(admission.Planned, maxForm); err != nil {
		return nil, nil, err
	}
	o.Values, o.InValues, o.Limit = true, true, valuesPageSize
	next, err = c.ui.svc.KV.List(c.Context(), c.Caller(), c.readOptions(), o, func(name []byte, rec *record.KV) error {
		page = append(page, previewOf(string(name), rec.Value, o.Contains))
		return nil
	})
	return page, next, err
}

// previewOf returns the beginning of a value, or the surroundings of part if that comes later.
func previewOf(name string, value, part []byte) preview {
	p := preview{Name: name, Size: int64(len(value))}
	if !utf8.Valid(value) || bytes.IndexByte(value, 0) >= 0 {
		p.Binary = true
		p.Text = fmt.Sprintf("% .*x", hexWidth, value)
		if len(value) > hexWidth {
			p.Text += " …"
		}
		return p
	}
	start, end := kv.Find(value, part)
	from := 0
	if end > previewSize {
		from = runeStart(value, max(start-previewLead, 0))
	}
	to := runeStart(value, from+previewSize)
	end = min(end, to)
	p.Text, p.Marked, p.Rest = oneLine(value[from:start]), oneLine(value[start:end]), oneLine(value[end:to])
	if from > 0 {
		p.Text = "…" + p.Text
	}
	if to < len(value) {
		p.Rest += "…"
	}
	p.Shortened = to-from < len(value)
	return p
}

// runeStart returns the start of the character at an offset, or the end of the text.
func runeStart(text []byte, i int) int {
	if i >= len(text) {
		return len(text)
	}
	for !utf8.RuneStart(text[i]) {
		i--
	}
	return i
}

var lineBreaks = strings.NewReplacer("\r\n", " ↵ ", "\n", " ↵ ")

func oneLine(text []byte) string { return visible(lineBreaks.Replace(string(text))) }
