package wire_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/neogan74/konsul/client/wire"
)

func TestFirstLine(t *testing.T) {
	for text, want := range map[string]string{
		"":                        "",
		" \r\n\t\n":               "",
		"two  spaces":             "two  spaces",
		"subject\n\nbody\n":       "subject",
		"subject \r\n\r\nbody":    "subject",
		"subject\rbody":           "subject",
		"\n \n\tdb:\tgrößer\t\nx": "db: größer",
	} {
		assert.Equal(t, want, wire.FirstLine(text), "%q", text)
	}
}
