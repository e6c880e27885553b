package client_test

import (
	"os"
	"reflect"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
)

// go doc does not show the fields of an alias.
func TestTheCommentOfErrorListsItsFields(t *testing.T) {
	source, err := os.ReadFile("errors.go")
	require.NoError(t, err)
	for field := range reflect.TypeFor[client.Error]().Fields() {
		if field.IsExported() {
			assert.Regexp(t, "//\t"+field.Name+" +"+field.Type.String(), string(source))
		}
	}
}
