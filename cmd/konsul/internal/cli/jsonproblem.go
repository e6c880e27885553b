package cli

import (
	"cmp"
	"encoding/json/v2"
	"errors"
	"fmt"
	"strings"
)

// jsonProblem describes an error of json.Unmarshal without the names of Go types.
func jsonProblem(err error) string {
	e, ok := errors.AsType[*json.SemanticError](err)
	switch {
	case !ok:
		return strings.TrimPrefix(err.Error(), "jsontext: ")
	case errors.Is(e.Err, json.ErrUnknownName):
		return fmt.Sprintf("unknown field %q", e.JSONPointer.LastToken())
	case e.Err != nil:
		return fmt.Sprintf("%v (field %q)", e.Err, e.JSONPointer.LastToken())
	}
	return cmp.Or(e.JSONPointer.LastToken(), "it") + " has the wrong form"
}
