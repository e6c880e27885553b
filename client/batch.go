package client

import (
	"context"
	"encoding/base64"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"unicode/utf8"

	"github.com/neogan74/konsul/client/wire"
)

// BatchSet writes all items atomically and returns the index of the write. It takes 1 to 1,024
// items and at most 1 MiB. Options: Message, IdempotencyKey, WithMeta. For a CAS or a TTL, use
// [Client.Txn].
func (c *Client) BatchSet(ctx context.Context, items map[string][]byte, options ...WriteOption) (uint64, error) {
	doc, err := batchItems(items)
	if err != nil {
		return 0, err
	}
	req := &request{Method: http.MethodPost, Path: "/batch/set", Document: doc}
	result, err := c.fetch[wire.BatchSet](ctx, req.applyWrite(options))
	return result.ModifyIndex, err
}

func batchItems(items map[string][]byte) (*wire.BatchItems[textValue], error) {
	keys := slices.Collect(maps.Keys(items))
	names, encoding, err := jsonKeys(keys)
	if err != nil {
		return nil, err
	}
	doc := &wire.BatchItems[textValue]{Items: make(map[string]textValue, len(items)), KeysEncoding: encoding}
	for i, key := range keys {
		doc.Items[names[i]] = items[key]
	}
	return doc, nil
}

// BatchDelete removes all keys atomically and returns how many existed. It takes 1 to 1,024 keys.
func (c *Client) BatchDelete(ctx context.Context, keys []string, options ...WriteOption) (int, error) {
	req, err := keysRequest("/batch/delete", keys)
	if err != nil {
		return 0, err
	}
	result, err := c.fetch[wire.BatchDeleted](ctx, req.applyWrite(options))
	return result.Deleted, err
}

// BatchGet reads one or more keys at one index. notFound has the keys that do not exist.
func (c *Client) BatchGet(
	ctx context.Context, keys []string, options ...ReadOption,
) (found map[string][]byte, notFound []string, err error) {
	req, err := keysRequest("/batch/get", keys)
	if err != nil {
		return nil, nil, err
	}
	var result struct {
		Found        map[string]wire.EncodedValue `json:"found"`
		NotFound     []string                     `json:"not_found"`
		KeysEncoding string                       `json:"keys_encoding"`
	}
	if err := c.call(ctx, req.applyRead(options), &result); err != nil {
		return nil, nil, err
	}
	found = make(map[string][]byte, len(result.Found))
	for name, value := range result.Found {
		key, err := wire.Text(name).Decode(result.KeysEncoding)
		if err != nil {
			return nil, nil, fmt.Errorf("decoding the keys found: %w", err)
		}
		found[string(key)], err = value.DecodeValue()
		if err != nil {
			return nil, nil, fmt.Errorf("decoding the value of %q: %w", key, err)
		}
	}
	if err := decodeKeys(result.NotFound, result.KeysEncoding); err != nil {
		return nil, nil, err
	}
	return found, result.NotFound, nil
}

func keysRequest(path string, keys []string) (*request, error) {
	names, encoding, err := jsonKeys(keys)
	if err != nil {
		return nil, err
	}
	if names == nil {
		names = []string{} // null would get an error about malformed JSON
	}
	return &request{
		Method:   http.MethodPost,
		Path:     path,
		Document: wire.BatchKeys{Keys: names, KeysEncoding: encoding},
	}, nil
}

// jsonKeys returns the keys as text, or all of them in base64 if one is not UTF-8, because names in
// JSON are text.
func jsonKeys(keys []string) ([]string, string, error) {
	encoding := ""
	for _, key := range keys {
		if err := checkKey(key); err != nil {
			return nil, "", err
		}
		if !utf8.ValidString(key) {
			encoding = wire.Base64
		}
	}
	if encoding == "" {
		return keys, "", nil
	}
	names := make([]string, len(keys))
	for i, key := range keys {
		names[i] = base64.StdEncoding.EncodeToString([]byte(key))
	}
	return names, encoding, nil
}

// decodeKeys undoes jsonKeys in place.
func decodeKeys(names []string, encoding string) error {
	if encoding == "" {
		return nil
	}
	for i, name := range names {
		key, err := wire.Text(name).Decode(encoding)
		if err != nil {
			return fmt.Errorf("decoding a key: %w", err)
		}
		names[i] = string(key)
	}
	return nil
}
