package document

import (
	"cmp"
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/jsonbody"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/transfer"
)

// maxElements bounds each array and object within a record, and so the memory for decoding it.
const maxElements = 4096

// importData handles POST /import.
func (h handlers) importData(r *api.Request) error {
	o := importOptions(r)
	if err := cmp.Or(r.Query.Done(), jsonbody.CheckType(r), r.CheckEncoding()); err != nil {
		return err
	}
	parse := func(ctx context.Context, im *transfer.Importer) error {
		d, err := newDecoder(r.LongBody(ctx))
		if err != nil {
			return err
		}
		p := parser{decoder: d, im: im}
		return p.locate(r.Context(), p.document())
	}
	out, err := h.svc.Transfer.Import(r.Context(), r.Caller(), o, parse)
	if err != nil {
		return err
	}
	switch {
	case o.DryRun:
		out.Message = "Dry run: nothing was imported"
	case out.WroteNothing():
		out.Message = "Nothing was imported"
		return jsonbody.SendWithheld(r, out)
	case out.Conflicts > 0:
		out.Message = "Import completed, except for keys that have changed since"
	default:
		out.Message = "Import completed successfully"
	}
	return jsonbody.Send(r, http.StatusOK, out)
}

func importOptions(r *api.Request) transfer.ImportOptions {
	conflict, given := r.Query.Lookup("on_conflict")
	if !given {
		conflict = string(wire.Overwrite)
	}
	return transfer.ImportOptions{
		DryRun:     r.Query.Flag("dry_run"),
		Partial:    r.Query.Flag("partial"),
		From:       r.Query.Point("from"),
		Prefix:     []byte(r.Query.Text("prefix")),
		OnConflict: wire.Conflict(conflict),
		// An earlier release would refuse a parameter.
		Brief: r.HTTP().Header.Get("Prefer") == "return=minimal",
	}
}

// parser passes the records of a document to an import.
type parser struct {
	*decoder
	im *transfer.Importer
	// record is the name of the current record, and at is its position. record is nil between
	// records.
	record []byte
	at     position
	value  []byte // a buffer
}

func (p *parser) document() error {
	sections := map[string]func() error{
		sectionKeys:       p.key,
		sectionBinaryKeys: p.binaryKey,
		sectionNodes:      p.node,
		sectionServices:   p.service,
	}
	seen := map[string]bool{}
	err := p.object(func(section string) error {
		switch {
		case sections[section] == nil:
			return apierror.BadRequest("unknown field %.64q: the fields are kv, kv_base64, nodes and services", section)
		case seen[section]:
			return apierror.BadRequest("field %q is given twice", section)
		case section == sectionNodes && seen[sectionServices]:
			return apierror.BadRequest("nodes must precede services")
		}
		seen[section] = true
		return p.section(sections[section])
	})
	if err != nil {
		return err
	}
	return p.end()
}

// section calls read for each record, with its name in p.record.
func (p *parser) section(read func() error) error {
	return p.object(func(name string) error {
		p.record, p.at = []byte(name), p.position(p.InputOffset()+1) // after the colon
		if err := read(); err != nil {
			return err
		}
		p.record = nil
		return nil
	})
}

// decode reads the next value into v, as strictly as any request.
func (p *parser) decode(v any) error {
	raw, err := p.ReadValue()
	if err != nil {
		return err
	}
	return jsonbody.Unmarshal(raw, maxElements, v)
}

func (p *parser) binaryKey() error {
	key, err := decodeBytes("key", p.record, wire.Base64)
	if err != nil {
		return err
	}
	p.record = key
	return p.key()
}

func (p *parser) key() error {
	if p.PeekKind() == '{' {
		return p.entry()
	}
	raw, err := p.ReadValue()
	if err != nil {
		return err
	}
	p.value, err = jsontext.AppendUnquote(p.value[:0], raw)
	if err != nil {
		return apierror.BadRequest("malformed JSON: the value must be a string or an object")
	}
	return p.im.Key(transfer.ExportedKey{Key: p.record, Value: p.value})
}

func (p *parser) entry() error {
	var e entry
	if err := p.decode(&e); err != nil {
		return err
	}
	if e.Value == nil {
		return apierror.BadRequest("value is missing")
	}
	value, err := decodeBytes("the value", e.Value, e.Encoding)
	if err != nil {
		return err
	}
	return p.im.Key(transfer.ExportedKey{Key: p.record, Value: value, Flags: e.Flags, TTL: time.Duration(e.TTL)})
}

func (p *parser) node() error {
	var n node
	if err := p.decode(&n); err != nil {
		return err
	}
	exported, err := n.record(string(p.record))
	if err != nil {
		return err
	}
	return p.im.Node(exported)
}

func (p *parser) service() error {
	name := string(p.record)
	if err := apierror.CheckName("service name", name); err != nil {
		return err
	}
	return p.im.Service(name, func(add func(*record.Service) error) error {
		return p.instances(name, func(in *instance) error {
			s, err := in.record(name)
			if err != nil {
				return err
			}
			return add(s)
		})
	})
}

// instances calls add for each instance of a service. The array "instances" can have any length, so
// it is read one element at a time. The other fields are collected and decoded together.
func (p *parser) instances(name string, add func(*instance) error) error {
	others := []byte{'{'}
	listed := false
	err := p.object(func(field string) error {
		if field == "instances" && !listed {
			listed = true
			return p.array(func() error {
				var in instance
				if err := p.decode(&in); err != nil {
					return err
				}
				return add(&in)
			})
		}
		raw, err := p.ReadValue()
		if len(others) > 1 {
			others = append(others, ',')
		}
		others, _ = jsontext.AppendQuote(others, field) // the decoder has validated it
		others = append(append(others, ':'), raw...)
		if len(others) > wire.MaxImportRecordBytes {
			return apierror.TooLarge("service", wire.MaxImportRecordBytes)
		}
		return err
	})
	if err != nil {
		return err
	}
	first := namedInstance{Name: name}
	switch err := jsonbody.Unmarshal(append(others, '}'), maxElements, &first); {
	case err != nil:
		return err
	case !keys.SameName(first.Name, name):
		return apierror.BadRequest("its field name is %.64q", first.Name)
	case listed:
		return nil
	}
	return add(&first.instance)
}

// locate adds the position and the record to an error in the document.
func (p *parser) locate(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	at := p.at
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		at, err = p.position(syntax.ByteOffset), apierror.BadRequest("malformed JSON: %v", syntax.Err)
	} else if p.record == nil {
		at = p.position(p.InputOffset())
	}
	e := *apierror.Of(ctx, err)
	if e.Code != "bad_request" && e.Code != "too_large" {
		return err
	}
	where := fmt.Sprintf("line %d (byte %d)", at.line, at.offset)
	if p.record != nil {
		if len(p.record) <= 2*keys.MaxKeyLen { // a longer name may have megabytes
			e.Key = p.record
		}
		where += fmt.Sprintf(", %q", apierror.ClipName(p.record))
	}
	e.Text = where + ": " + e.Text
	e.Line = new(uint64(at.line))
	e.Offset = new(uint64(at.offset))
	return &e
}
