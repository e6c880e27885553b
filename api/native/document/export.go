package document

import (
	"cmp"
	"encoding/base64"
	"iter"
	"slices"
	"unicode/utf8"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/jsonbody"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service/transfer"
)

// exportData handles GET /export.
func (h handlers) exportData(r *api.Request) error {
	o := h.readOptions(r)
	prefix := r.Query.Text("prefix")
	if err := r.Query.Done(); err != nil {
		return err
	}
	e := encoder{r: r}
	if err := h.svc.Transfer.Export(r.Context(), r.Caller(), o, []byte(prefix), e.document); err != nil {
		return err
	}
	r.Out = append(r.Out, "\n}}"...) // only a complete export is valid JSON
	return r.End()
}

// encoder writes a document, one record on each line.
type encoder struct {
	r       *api.Request
	section string
	empty   bool // the section has no record yet
	buf     []byte
}

// document writes all but the closing braces. It omits empty sections, except for kv and services.
func (e *encoder) document(x *transfer.Exporter) error {
	e.r.Out = append(e.r.Out[:0], `{"`+sectionKeys+`":{`...)
	e.section = sectionKeys
	e.empty = true
	if err := e.keys(x); err != nil {
		return err
	}
	err := x.Nodes(func(n transfer.ExportedNode) error { return e.record(sectionNodes, n.Name, nodeOf(n)) })
	if err != nil {
		return err
	}
	e.enter(sectionServices)
	return x.Services(func(n int, all iter.Seq[*record.Service]) error { return e.service(x, n, all) })
}

// keys reads the keys a second time if some are not UTF-8.
func (e *encoder) keys(x *transfer.Exporter) error {
	binary := false
	err := x.Keys(func(k transfer.ExportedKey) error {
		if !utf8.Valid(k.Key) {
			binary = true
			return nil
		}
		return e.record(sectionKeys, string(k.Key), valueOf(k))
	})
	if err != nil || !binary {
		return err
	}
	return x.Keys(func(k transfer.ExportedKey) error {
		if utf8.Valid(k.Key) {
			return nil
		}
		return e.record(sectionBinaryKeys, base64.StdEncoding.EncodeToString(k.Key), valueOf(k))
	})
}

func valueOf(k transfer.ExportedKey) any {
	text, encoding := wire.Encode(k.Value)
	if encoding == "" && k.Flags == 0 && k.TTL == 0 {
		return text
	}
	return entry{text, encoding, k.Flags, wire.Duration(k.TTL)}
}

// service writes one instance at a time, because a service can have any number of them.
func (e *encoder) service(x *transfer.Exporter, n int, all iter.Seq[*record.Service]) (err error) {
	var first namedInstance
	for s := range all {
		first = namedInstance{s.Name, instanceOf(s)}
		break
	}
	if n == 1 && first.ID == nil {
		return e.record(sectionServices, first.Name, first)
	}
	if err := e.encodeRecord(sectionServices, first.Name, first); err != nil {
		return err
	}
	e.buf = append(e.buf[:len(e.buf)-1], `,"instances":[`...) // instead of the closing brace
	for s := range all {
		if err := cmp.Or(e.send(), x.Err()); err != nil {
			return err
		}
		e.buf, err = jsonbody.Append(e.buf, instanceOf(s))
		if err != nil {
			return err
		}
		e.buf = append(e.buf, ',')
	}
	e.buf = append(e.buf[:len(e.buf)-1], "]}"...) // instead of the last comma
	return e.send()
}

// enter ends the current section, unless it has the name.
func (e *encoder) enter(section string) {
	if section != e.section {
		e.r.Out = append(e.r.Out, "\n},\""+section+`":{`...)
		e.section = section
		e.empty = true
	}
}

// record writes a member of a section.
func (e *encoder) record(section, name string, value any) error {
	if err := e.encodeRecord(section, name, value); err != nil {
		return err
	}
	return e.send()
}

// encodeRecord puts a member of a section into e.buf.
func (e *encoder) encodeRecord(section, name string, value any) (err error) {
	e.enter(section)
	if !e.empty {
		e.r.Out = append(e.r.Out, ',')
	}
	e.empty = false
	e.buf, err = jsonbody.Append(append(e.buf[:0], '\n'), name)
	if err != nil {
		return err
	}
	e.buf, err = jsonbody.Append(append(e.buf, ':'), value)
	return err
}

// send writes and empties e.buf. Each write has a deadline, so a slow client gets a large record in
// pieces.
func (e *encoder) send() error {
	for piece := range slices.Chunk(e.buf, api.ChunkSize) {
		e.r.Out = append(e.r.Out, piece...)
		if err := e.r.Push(); err != nil {
			return err
		}
	}
	e.buf = e.buf[:0]
	return nil
}
