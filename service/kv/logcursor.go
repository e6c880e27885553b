package kv

import (
	"encoding/base64"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/service/apierror"
)

// A cursor is an index, optionally with a dot and a key in base64. In a grouped log, each large
// change that has had its row and has older parts follows with a tilde: "900~412~870".

// maxShownChanges bounds the large changes in a cursor. Any others appear again on the next page.
const maxShownChanges = 100

// LogCursor returns the LogOptions.After that continues after the change of a key at an index.
// Without a key it continues after all changes of the index.
func LogCursor(index uint64, key []byte) string {
	cursor := strconv.FormatUint(index, 10)
	if len(key) == 0 {
		return cursor
	}
	return cursor + "." + base64.RawURLEncoding.EncodeToString(key)
}

func formatShown(changes []uint64) string {
	var text []byte
	for _, change := range changes[:min(len(changes), maxShownChanges)] {
		text = strconv.AppendUint(append(text, '~'), change, 10)
	}
	return string(text)
}

func parseLogCursor(cursor string) (after history.LogPosition, shown []uint64, err error) {
	if cursor == "" {
		return after, nil, nil
	}
	fields := strings.SplitN(cursor, "~", 1+maxShownChanges)
	number, encoded, _ := strings.Cut(fields[0], ".")
	index, indexErr := strconv.ParseUint(number, 10, 64)
	key, keyErr := base64.RawURLEncoding.DecodeString(encoded)
	err = errors.Join(indexErr, keyErr)
	for _, field := range fields[1:] {
		change, changeErr := strconv.ParseUint(field, 10, 64)
		shown, err = append(shown, change), errors.Join(err, changeErr)
	}
	if err != nil || index == 0 || slices.Contains(shown, 0) || len(key) > keys.MaxKeyLen {
		return after, nil, apierror.BadRequest("after must be an index, or the value of next in the previous page")
	}
	return history.LogPosition{Index: index, Key: key}, shown, nil
}
