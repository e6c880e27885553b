package cli

import (
	"cmp"
	"encoding/json/v2"
	"errors"
	"fmt"
	"strings"
)

// jsonProblem describes an error of json.Unmarshal without the names of Go types. It is short,
// although the error can quote names and values of any length.
func jsonProblem(err error) string {
	e, ok := errors.AsType[*json.SemanticError](err)
	switch {
	case !ok:
		return fmt.Sprintf("%.300s", strings.TrimPrefix(err.Error(), "jsontext: "))
	case errors.Is(e.Err, json.ErrUnknownName):
		return fmt.Sprintf("unknown field %.100q", e.JSONPointer.LastToken())
	case e.Err != nil:
		return fmt.Sprintf("%.200v (field %.100q)", e.Err, e.JSONPointer.LastToken())
	}
	return fmt.Sprintf("%.100s has the wrong form", cmp.Or(e.JSONPointer.LastToken(), "it"))
}
