package kvjson

import (
	"strconv"

	"github.com/neogan74/konsul/internal/jsonwire"
	"github.com/neogan74/konsul/service/kv"
)

// AppendWritten appends the key and the result of a write to an open object, and ends that object.
// The JSON library would take a fifth of the time of a put's handler.
func AppendWritten(dst []byte, kind kv.OpKind, key []byte, res *kv.OpResult) []byte {
	dst = appendKey(dst, key)
	switch kind {
	case kv.OpDelete:
		return append(strconv.AppendBool(append(dst, `,"deleted":`...), res.GetFound()), '}')
	case kv.OpDeletePrefix:
		dst = jsonwire.AppendUintField(dst, `,"count":`, res.GetDeleted())
		if res.GetUncounted() {
			dst = append(dst, `,"at_least":true`...)
		}
		return append(dst, '}')
	case kv.OpAdd: // also as a string, because JavaScript rounds numbers above 2^53
		sum := strconv.FormatInt(res.GetSum(), 10)
		dst = jsonwire.AppendStringField(append(append(dst, `,"sum":`...), sum...), `,"value":`, sum)
	}
	dst = appendIndex(dst, `,"modify_index":`, res.GetModifyIndex())
	dst = appendIndex(dst, `,"create_index":`, res.GetCreateIndex())
	return append(appendLock(dst, res), '}')
}

// appendIndex appends a field unless its index is 0.
func appendIndex(dst []byte, before string, index uint64) []byte {
	if index == 0 {
		return dst
	}
	return jsonwire.AppendUintField(dst, before, index)
}
