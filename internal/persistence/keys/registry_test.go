package keys

import (
	"bytes"
	"strings"
	"testing"
)

func FuzzIDsKeepTheirTextAndOrder(f *testing.F) {
	ids := []string{"a", "a.", "a.é", "a./", "a/", "a//", "a/b", "a0", "/"}
	for _, a := range ids {
		for _, b := range ids {
			f.Add(a, b)
		}
	}
	f.Fuzz(func(t *testing.T, a, b string) {
		if CheckID(a) != nil || CheckID(b) != nil {
			return
		}
		if got, want := bytes.Compare(ServiceKey("s", a), ServiceKey("s", b)), strings.Compare(a, b); got != want {
			t.Errorf("the keys of %q and %q compare as %d, want %d", a, b, got, want)
		}
		for subject, want := range map[string][4]string{
			string(ServiceKey("s", a)):              {"s", a, "", ""},
			string(InstanceCheckSubject("s", a, b)): {"s", a, "", b},
			string(NodeCheckKey("n", b)):            {"", "", "n", b},
		} {
			s, ok := ParseSubject([]byte(subject))
			if !ok || [4]string{s.Service, s.Instance, s.Node, s.Check} != want {
				t.Errorf("%q is parsed as %+v, want %q", subject, s, want)
			}
		}
	})
}
