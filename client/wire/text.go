package wire

import (
	"encoding/base64"
	"errors"
	"fmt"
	"unicode/utf8"
)

// Text is a JSON string as bytes. It is nil if the field is absent.
type Text []byte

// MarshalText implements encoding.TextMarshaler.
func (t Text) MarshalText() ([]byte, error) { return t, nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (t *Text) UnmarshalText(text []byte) error {
	*t = append(Text{}, text...)
	return nil
}

// Base64 is the encoding of bytes that are not UTF-8.
const Base64 = "base64"

// Encode returns bytes for a JSON string: unchanged if they are UTF-8, and otherwise in base64.
func Encode(b []byte) (t Text, encoding string) {
	if utf8.Valid(b) {
		return b, ""
	}
	return base64.StdEncoding.AppendEncode(nil, b), Base64
}

// Decode returns the bytes of a text with an encoding.
func (t Text) Decode(encoding string) ([]byte, error) {
	switch encoding {
	case "", "utf-8":
		return t, nil
	case Base64:
		b, err := base64.StdEncoding.AppendDecode([]byte{}, t)
		if err != nil {
			return nil, fmt.Errorf("invalid base64: %w", err)
		}
		return b, nil
	}
	return nil, errors.New("the encoding must be base64 or absent")
}

// EncodedKey has the fields of a key in an object.
type EncodedKey struct {
	Key         Text   `json:"key"`
	KeyEncoding string `json:"key_encoding,omitempty"`
}

// KeyOf encodes a key.
func KeyOf(key []byte) EncodedKey {
	text, encoding := Encode(key)
	return EncodedKey{text, encoding}
}

// DecodeKey returns the key.
func (k EncodedKey) DecodeKey() ([]byte, error) { return k.Key.Decode(k.KeyEncoding) }

// EncodedValue has the fields of a value in an object.
type EncodedValue struct {
	Value    Text   `json:"value,omitzero"`
	Encoding string `json:"encoding,omitempty"`
}

// ValueOf encodes a value; nil means that there is none.
func ValueOf(value []byte) EncodedValue {
	text, encoding := Encode(value)
	return EncodedValue{text, encoding}
}

// DecodeValue returns the value.
func (v EncodedValue) DecodeValue() ([]byte, error) { return v.Value.Decode(v.Encoding) }
