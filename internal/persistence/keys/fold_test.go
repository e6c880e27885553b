package keys

import (
	"bytes"
	"testing"
	"unicode"
)

func TestFold(t *testing.T) {
	for name, want := range map[string]string{
		"":           "",
		"Web-1":      "web-1",
		"ZÜRICH":     "zürich",
		"Платежи":    "платежи",
		"\u212aafka": "\u212aafka",
	} {
		if got := Fold(name); got != want {
			t.Errorf("Fold(%q) = %q, want %q", name, got, want)
		}
		if n := testing.AllocsPerRun(1, func() { _ = Fold(want) }); n != 0 {
			t.Errorf("Fold(%q) allocates %v times", want, n)
		}
	}
	for r := range rune(2 * foldEnd) {
		got := Fold(string(r))
		if len(got) > len(string(r)) || Fold(got) != got || (unicode.IsPrint(r) && r != '/' && CheckName(got) != nil) {
			t.Errorf("Fold(%q) = %q, which is longer, not folded or not a name", r, got)
		}
	}
}

func TestStoredKeysFoldNamesAndNotIDs(t *testing.T) {
	for _, key := range []func(name, id string) []byte{
		ServiceKey, GoneKey, NodeCheckKey,
		func(name, id string) []byte { return InstanceCheckSubject(name, "i", id) },
		func(name, id string) []byte { return append(ServiceInstances(name), id...) },
		func(name, id string) []byte { return append(GoneInstances(name), id...) },
		func(name, id string) []byte { return append(NodeChecks(name), id...) },
		func(name, id string) []byte { return append(NodeKey(name), id...) },
	} {
		if got := key("Web", "a"); !bytes.Equal(got, key("web", "a")) || bytes.Equal(got, key("Web", "A")) {
			t.Errorf("%q must fold the name and only the name", got)
		}
	}
}

// Package unicode decides which characters a name may have, and each version of Unicode adds some.
// A node that lacks a character refuses a snapshot with it as damaged. So before a release moves
// to a newer version, names must keep the characters of this one, or a rolling upgrade can fail.
func TestNamesHaveTheCharactersOfUnicode17(t *testing.T) {
	if unicode.Version != "17.0.0" {
		t.Errorf("this Go has Unicode %s, so CheckName accepts names that release 0.1.0 refuses", unicode.Version)
	}
}
