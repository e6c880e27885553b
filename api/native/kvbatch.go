package native

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"maps"
	"net/http"
	"slices"
	"unicode/utf8"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/internal/kvjson"
	"github.com/neogan74/konsul/api/jsonbody"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/jsonwire"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/kv"
)

// batchItem is a value of POST /batch/set: a string, or an object that can have an encoding.
type batchItem wire.EncodedValue

// UnmarshalJSONFrom implements json.UnmarshalerFrom.
func (b *batchItem) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	if d.PeekKind() == '{' {
		return json.UnmarshalDecode(d, (*wire.EncodedValue)(b))
	}
	return json.UnmarshalDecode(d, &b.Value)
}

// batchSet handles POST /batch/set.
func (h kvHandlers) batchSet(r *api.Request) error {
	var in wire.BatchItems[batchItem]
	if err := readBody(r, txnLimits, &in); err != nil {
		return err
	}
	// A request that is repeated with its idempotency key must result in the same command.
	names := slices.Sorted(maps.Keys(in.Items))
	all, err := decodeKeys("items", names, in.KeysEncoding)
	if err != nil {
		return err
	}
	txn := txnOfEach(kv.OpSet, all)
	for i, op := range txn.Then {
		op.Value, err = decodeValue(wire.EncodedValue(in.Items[names[i]]))
		if err != nil {
			return err
		}
	}
	res, err := h.keys.Txn(r.Context(), r.Caller(), txn)
	if err != nil {
		return err
	}
	return jsonbody.Send(r, http.StatusOK, wire.BatchSet{Message: "keys set", Count: len(all), ModifyIndex: res.Index})
}

// batchDelete handles POST /batch/delete.
func (h kvHandlers) batchDelete(r *api.Request) error {
	all, err := readKeys(r)
	if err != nil {
		return err
	}
	res, err := h.keys.Txn(r.Context(), r.Caller(), txnOfEach(kv.OpDelete, all))
	if err != nil {
		return err
	}
	out := wire.BatchDeleted{Message: "keys deleted", Count: len(all)}
	for _, one := range res.Results {
		out.Deleted += int(one.GetDeleted())
	}
	return jsonbody.Send(r, http.StatusOK, out)
}

// txnOfEach returns a transaction with one operation for each key.
func txnOfEach(kind kv.OpKind, all [][]byte) *kv.Txn {
	txn := &kv.Txn{Then: make([]*kv.Op, len(all))}
	for i, key := range all {
		txn.Then[i] = &kv.Op{Kind: kind, Key: key}
	}
	return txn
}

func readKeys(r *api.Request) ([][]byte, error) {
	var in wire.BatchKeys
	if err := readBody(r, txnLimits, &in); err != nil {
		return nil, err
	}
	return decodeKeys("keys", in.Keys, in.KeysEncoding)
}

// decodeKeys returns the keys of a field, which must have at least one.
func decodeKeys(field string, names []string, encoding string) (all [][]byte, err error) {
	if len(names) == 0 {
		return nil, apierror.BadRequest("%s is missing or empty", field)
	}
	all = make([][]byte, len(names))
	for i, name := range names {
		all[i], err = decodeKey(wire.EncodedKey{Key: wire.Text(name), KeyEncoding: encoding})
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

// batchGet handles POST /batch/get.
func (h kvHandlers) batchGet(r *api.Request) error {
	o := readOptions(r)
	all, err := readKeys(r)
	if err != nil {
		return err
	}
	res, err := h.keys.GetMany(r.Context(), r.Caller(), o, all)
	if err != nil {
		return err
	}
	defer res.Close()
	text := !slices.ContainsFunc(all, func(key []byte) bool { return !utf8.Valid(key) })
	r.Out = append(r.Out, `{"found":{`...)
	for i, key := range res.Found {
		value, err := res.Value(i)
		if err != nil {
			return err
		}
		r.Out = append(appendName(append(r.Out, jsonwire.Comma(i)...), key, text), ':')
		if err := kvjson.Item(r, value); err != nil {
			return err
		}
	}
	r.Out = append(r.Out, `},"not_found":[`...)
	for i, key := range res.Missing {
		r.Out = appendName(append(r.Out, jsonwire.Comma(i)...), key, text)
		if err := r.Push(); err != nil {
			return err
		}
	}
	r.Out = jsonwire.Close(append(r.Out, ']'), struct {
		KeysEncoding string `json:"keys_encoding,omitzero"`
		Index        uint64 `json:"index"`
	}{encodingOfNames(text), res.Index()})
	return r.End()
}
