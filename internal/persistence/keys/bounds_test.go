package keys

import (
	"errors"
	"strings"
	"testing"
)

func TestCheckService(t *testing.T) {
	if err := CheckService("web", nil, 0); err != nil {
		t.Fatal(err)
	}
	for want, err := range map[error]error{
		ErrBadName:       CheckService("a/b", nil, 0),
		ErrBadTTL:        CheckService("a", nil, 1),
		ErrValueTooLarge: CheckService("a", make([]byte, MaxServiceBytes), 0),
	} {
		if !errors.Is(err, want) {
			t.Errorf("%v, want %v", err, want)
		}
	}
	if err := CheckName(strings.Repeat("x", MaxNameLen+1)); !errors.Is(err, ErrBadName) {
		t.Error(err)
	}
}
