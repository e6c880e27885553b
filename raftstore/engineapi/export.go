package engineapi

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
)

// ExportData implements persistence.Exporter.
func (e *Engine) ExportData() (map[string]any, error) { return e.read(export) }

func export(v *mvcc.View) (map[string]any, error) {
	kv, odd := map[string]any{}, map[string]any{}
	err := v.Scan([]byte(keys.KVPrefix), nil, func(stored, value []byte) error {
		key, _ := keys.UserKey(stored)
		var r record.KV
		if err := keys.DecodeRecord(value, &r); err != nil {
			return fmt.Errorf("key %q: %w", key, err)
		}
		if utf8.Valid(key) {
			kv[string(key)] = textOrBase64(r.Value)
		} else {
			odd[base64.StdEncoding.EncodeToString(key)] = textOrBase64(r.Value)
		}
		return nil
	})
	if err == nil {
		err = v.VerifyTables(context.Background(), nil)
	}
	if err != nil {
		return nil, err
	}
	services, err := exportServices(registry.Of(v))
	if err != nil {
		return nil, err
	}
	data := map[string]any{"kv": kv, "services": services}
	if len(odd) > 0 {
		data["kv_base64"] = odd
	}
	return data, nil
}

func exportServices(v registry.View) (map[string]any, error) {
	names, err := v.ServiceNames()
	if err != nil {
		return nil, err
	}
	services := map[string]any{}
	for _, name := range names {
		data, err := v.GetService(name)
		if err != nil {
			return nil, err
		}
		var doc map[string]any
		decoder := json.NewDecoder(bytes.NewReader(data))
		decoder.UseNumber() // a float64 would round a large integer
		err = decoder.Decode(&doc)
		if err == nil && doc != nil && json.Valid(data) {
			services[name] = doc
		} else {
			services[name] = textOrBase64(data)
		}
	}
	return services, nil
}

func textOrBase64(b []byte) any {
	if utf8.Valid(b) {
		return string(b)
	}
	return map[string]any{"encoding": "base64", "value": base64.StdEncoding.EncodeToString(b)}
}

// ImportData implements persistence.Exporter. Each batch is an entry of the log.
func (e *Engine) ImportData(data map[string]any) error {
	items, services := map[string][]byte{}, map[string][]byte{}
	for section, content := range data {
		members, ok := content.(map[string]any)
		if !ok && content != nil {
			return fmt.Errorf("%w: %s is a %T, it must be a map[string]any", ErrBadData, section, content)
		}
		for name, value := range members {
			if err := importOne(section, name, value, items, services); err != nil {
				return err
			}
		}
		if section != "kv" && section != "kv_base64" && section != "services" {
			return fmt.Errorf("%w: there is no section %q", ErrBadData, section)
		}
	}
	if err := e.importKeys(items); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(services)) {
		if err := e.SetService(name, services[name], 0); err != nil {
			return fmt.Errorf("service %q: %w", name, err)
		}
	}
	return nil
}

// importOne checks one key or service, and adds it to items or services.
func importOne(section, name string, value any, items, services map[string][]byte) error {
	if section == "services" {
		data, err := importBytes(value)
		if doc, ok := value.(map[string]any); ok && (err != nil || len(doc) == 0) {
			data, err = json.Marshal(doc)
		}
		if err == nil {
			err = keys.CheckName(name)
		}
		if err != nil {
			return fmt.Errorf("%w: service %q: %w", ErrBadData, name, err)
		}
		services[name] = data
		return nil
	}
	key := []byte(name)
	var err error
	if section == "kv_base64" {
		key, err = base64.StdEncoding.DecodeString(name)
	}
	b, verr := importBytes(value)
	err = errors.Join(err, verr)
	if err != nil {
		return fmt.Errorf("%w: key %q: %w", ErrBadData, name, err)
	}
	if err := errors.Join(keys.CheckKey(key), keys.CheckValue(b)); err != nil {
		return fmt.Errorf("key %q: %w", name, err)
	}
	items[string(key)] = b
	return nil
}

// importBytes is the inverse of textOrBase64.
func importBytes(value any) ([]byte, error) {
	switch v := value.(type) {
	case string:
		return []byte(v), nil
	case []byte:
		return v, nil
	case map[string]any:
		text, ok := v["value"].(string)
		if v["encoding"] == "base64" && ok && len(v) == 2 {
			return base64.StdEncoding.DecodeString(text)
		}
	}
	return nil, errors.New(`it must be a string or {"encoding":"base64","value":...}`)
}

// importKeys writes in batches, in the order of keys.
func (e *Engine) importKeys(items map[string][]byte) error {
	batch, size := map[string][]byte{}, 0
	flush := func() error {
		if len(batch) == 0 {
			return nil
		}
		err := e.BatchSet(batch)
		batch, size = map[string][]byte{}, 0
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(items)) {
		more := len(key) + len(items[key])
		if len(batch) == keys.MaxOps || size+more > keys.MaxEntryBytes-64*keys.MaxOps { // 64 bytes around each
			if err := flush(); err != nil {
				return err
			}
		}
		batch[key] = items[key]
		size += more
	}
	return flush()
}
