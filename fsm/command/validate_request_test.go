package command

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/neogan74/konsul/internal/persistence/record"
)

// A new text field of a check fails this test until it is listed as sent or as not restricted.
func TestNoFieldOfACheckSendsLines(t *testing.T) {
	target := func(kind record.Check_Kind, pattern string) func(*record.Check, string) {
		return func(c *record.Check, s string) { c.Kind, c.Target = kind, strings.Replace(pattern, "$", s, 1) }
	}
	const lines, words = "\r\n\x00\x7f\u0085", "\r\n\x00\x7f\u0085 \t"
	sent := []struct {
		field, refused string
		set            func(c *record.Check, s string)
	}{
		{"target", words, target(record.Check_HTTP, "https://$.bücher.example/")},
		{"target", words, target(record.Check_HTTP, "https://$:%0a@h/")},
		{"target", lines, target(record.Check_HTTP, "https://h/a b/$")},
		{"target", words, target(record.Check_HTTP, "https://h/?q=%20$")},
		{"target", lines, target(record.Check_HTTP, "https://h/#$")},
		{"target", words, target(record.Check_TCP, "my_$.example.:1")},
		{"target", words, target(record.Check_TCP, "[fe80::1%$]:1")},
		{"target", words, target(record.Check_GRPC, "$:1")},
		{"target", words, target(record.Check_GRPC, "h:1/shop.v1/$")},
		{"tls_server_name", words, func(c *record.Check, s string) { c.TlsServerName = s }},
		{"method", words, func(c *record.Check, s string) { c.Method = s }},
		{"headers.name", words + ":", func(c *record.Check, s string) { c.Headers = []*record.Header{{Name: s}} }},
		{
			"headers.values", lines,
			func(c *record.Check, s string) { c.Headers = []*record.Header{{Name: "A", Values: []string{"a b", s}}} },
		},
	}
	listed := []string{
		"id", "name", "output", "extra", "notes", "member", // not sent
		"body", // needs checks: write
		"args", // no command has them
	}
	for _, f := range sent {
		listed = append(listed, f.field)
		validate := func(s string) error {
			c := &record.Check{
				Id:       "c",
				Kind:     record.Check_HTTP,
				Target:   "https://h/",
				Interval: int64(time.Second),
				Timeout:  int64(time.Second),
			}
			f.set(c, s)
			return Validate(Type_TYPE_CHECK_SET, &CheckSet{Node: "n", Check: c})
		}
		require.NoError(t, validate("ab"), f.field)
		for _, r := range f.refused {
			require.Error(t, validate("a"+string(r)+"b"), "%s with %q", f.field, r)
		}
	}
	require.Subset(t, listed, textFields("", new(record.Check).ProtoReflect().Descriptor()))
}

func textFields(prefix string, m protoreflect.MessageDescriptor) (names []string) {
	for i := range m.Fields().Len() {
		f := m.Fields().Get(i)
		name := prefix + string(f.Name())
		if f.Message() != nil {
			names = append(names, textFields(name+".", f.Message())...)
		} else if f.Kind() == protoreflect.StringKind || f.Kind() == protoreflect.BytesKind {
			names = append(names, name)
		}
	}
	return names
}
