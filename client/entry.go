package client

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/client/wire/kvproto"
)

// MaxKeyLen is the length of the longest key, in bytes.
const MaxKeyLen = 4096

// MaxValueLen is the length of the longest value, in bytes.
const MaxValueLen = 512 << 10

// Entry is a key with its value and metadata.
type Entry struct {
	Key   string
	Value []byte
	// CreateIndex and ModifyIndex are the Raft indexes of the entries that created the
	// key and that wrote it last.
	CreateIndex, ModifyIndex uint64
	// Flags is a number for the client's own use.
	Flags uint64
	// LockIndex is the Raft index at which a session last acquired the key: a fencing token.
	// Session is the session that holds the key; "" = none.
	LockIndex uint64
	Session   string
	// ExpiresIn is the rest of the key's TTL; 0 = it has none.
	ExpiresIn time.Duration
	// Time is when the key was last changed, in UTC by the leader's clock. Clocks can step back, so
	// order changes by ModifyIndex.
	Time time.Time
	// Author is the name of the token that made the change. Without a token it is "", or the
	// writer's Config.Author followed by " (unverified)". The cluster's own changes have
	// "konsul/expiry", "konsul/check" or "konsul/revocation".
	Author string
	// Folder is set in a list with ListOptions.Separator if Key stands for all keys that start with
	// it. The other fields are empty then.
	Folder bool
}

// entryJSON is an entry in the HTTP API.
type entryJSON struct {
	wire.EncodedKey
	Value       wire.Text     `json:"value"`
	Encoding    string        `json:"encoding,omitempty"`
	CreateIndex uint64        `json:"create_index"`
	ModifyIndex uint64        `json:"modify_index"`
	Flags       uint64        `json:"flags"`
	LockIndex   uint64        `json:"lock_index,omitempty"`
	Session     string        `json:"session,omitempty"`
	ExpiresIn   wire.Duration `json:"expires_in,omitempty"`
	Time        time.Time     `json:"time,omitzero"`
	Author      string        `json:"author,omitempty"`
	Prefix      bool          `json:"prefix,omitzero"`
}

// MarshalJSON encodes the entry as the HTTP API does: a value that is not UTF-8 is in base64, and
// "encoding" says so.
func (e Entry) MarshalJSON() ([]byte, error) {
	if e.Folder {
		return marshalPlain(struct {
			wire.EncodedKey
			Prefix bool `json:"prefix"`
		}{wire.KeyOf([]byte(e.Key)), true})
	}
	return marshalPlain(e.toJSON())
}

// toJSON returns nil for nil.
func (e *Entry) toJSON() *entryJSON {
	if e == nil {
		return nil
	}
	value, encoding := wire.Encode(e.Value)
	return &entryJSON{wire.KeyOf([]byte(e.Key)), value, encoding,
		e.CreateIndex, e.ModifyIndex, e.Flags, e.LockIndex, e.Session, wire.Duration(e.ExpiresIn), e.Time, e.Author,
		e.Folder}
}

// marshalPlain does not escape <, > and &. The encoder that calls MarshalJSON does, if configured.
func marshalPlain(v any) ([]byte, error) {
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(v)
	return out.Bytes(), err
}

// UnmarshalJSON reads what MarshalJSON writes.
func (e *Entry) UnmarshalJSON(b []byte) error {
	var j entryJSON
	if err := json.Unmarshal(b, &j); err != nil {
		return err
	}
	return e.fromJSON(&j)
}

// entry returns nil for nil.
func (j *entryJSON) entry() (*Entry, error) {
	if j == nil {
		return nil, nil
	}
	e := new(Entry)
	return e, e.fromJSON(j)
}

func (e *Entry) fromJSON(j *entryJSON) error {
	key, err := j.DecodeKey()
	if err != nil {
		return fmt.Errorf("decoding the key: %w", err)
	}
	value, err := j.Value.Decode(j.Encoding)
	if err != nil {
		return fmt.Errorf("decoding the value of %q: %w", key, err)
	}
	if value == nil {
		value = []byte{}
	}
	*e = Entry{
		Key:         string(key),
		Value:       value,
		CreateIndex: j.CreateIndex,
		ModifyIndex: j.ModifyIndex,
		Flags:       j.Flags,
		LockIndex:   j.LockIndex,
		Session:     j.Session,
		ExpiresIn:   time.Duration(j.ExpiresIn),
		Time:        j.Time,
		Author:      j.Author,
		Folder:      j.Prefix,
	}
	return nil
}

func entryFromProtobuf(m *kvproto.Entry) Entry {
	e := Entry{
		Key:         string(m.Key),
		Value:       m.Value,
		CreateIndex: m.CreateIndex,
		ModifyIndex: m.ModifyIndex,
		Flags:       m.Flags,
		LockIndex:   m.LockIndex,
		Session:     m.Session,
		ExpiresIn:   time.Duration(m.GetExpiresInNanos()),
		Author:      m.Author,
		Folder:      m.Prefix,
	}
	if e.Value == nil {
		e.Value = []byte{}
	}
	if m.TimeMicros != 0 {
		e.Time = time.UnixMicro(m.TimeMicros).UTC()
	}
	return e
}

// getResponse is the response to GET /kv/{key}.
type getResponse struct{ Entry }

// NewProtobuf implements apicall.ProtobufResult.
func (*getResponse) NewProtobuf() kvproto.Response { return new(kvproto.GetResponse) }

// FromProtobuf implements apicall.ProtobufResult.
func (g *getResponse) FromProtobuf(resp kvproto.Response) error {
	entry := resp.(*kvproto.GetResponse).Entry
	if entry == nil {
		return errors.New("it has no entry")
	}
	g.Entry = entryFromProtobuf(entry)
	return nil
}

// textValue is a value in the items of a request: a string, or {"encoding":"base64","value":...}.
type textValue []byte

func (v textValue) MarshalJSON() ([]byte, error) {
	encoded := wire.ValueOf(v)
	if encoded.Encoding == "" {
		return json.Marshal(encoded.Value)
	}
	return json.Marshal(encoded)
}

// checkKey returns an error for an invalid key, because the request could have another meaning: an
// empty key would be the complete collection.
func checkKey(key string) error {
	if key == "" {
		return apicall.BadRequest("the key is empty")
	}
	if len(key) > MaxKeyLen {
		return apicall.BadRequest("the key has %d bytes, at most %d are allowed", len(key), MaxKeyLen)
	}
	return nil
}

// keyPath returns the path of a key, with every byte percent-encoded that is neither unreserved nor
// '/'.
func keyPath(key string) string {
	return "/kv/" + escape(key, true)
}

// escape percent-encodes; slash says whether '/' stays.
func escape(s string, slash bool) string {
	const hex = "0123456789ABCDEF"
	out := make([]byte, 0, len(s)+len(s)/4)
	for i := range len(s) {
		b := s[i]
		if unreserved(b) || (slash && b == '/') {
			out = append(out, b)
			continue
		}
		out = append(out, '%', hex[b>>4], hex[b&15])
	}
	return string(out)
}

// unreserved is RFC 3986, section 2.3.
func unreserved(b byte) bool {
	return ('a' <= b && b <= 'z') || ('A' <= b && b <= 'Z') || ('0' <= b && b <= '9') ||
		b == '-' || b == '.' || b == '_' || b == '~'
}
