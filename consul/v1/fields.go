package v1

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// unusedFields are the fields of Consul's bodies that the types here lack, by their foldedName.
// None is a check or a condition. convert.Extra stores some of them.
var unusedFields = strings.Fields(`
	kind socketpath enabletagoverride taggedaddresses ports locality connect proxy ai
	token datacenter createindex contenthash locallyregisteredassidecar
	shell h2pingusetls outputmaxsize proxyhttp proxygrpc servicetags interval timeout exposedport`)

// foldedName returns the name of a field in lower case and without underscores.
func foldedName(name string) string { return strings.ToLower(strings.ReplaceAll(name, "_", "")) }

// isEmpty reports whether a value of readValue is what clients send for a field that is not set.
func isEmpty(v any) bool {
	switch v := v.(type) {
	case []any:
		return len(v) == 0
	case map[string]any:
		return len(v) == 0
	}
	return v == nil || v == "" || v == false || v == json.Number("0")
}

// checkFields returns an error if a value of readValue sets a field that the type t lacks. Consul
// refuses it, too: an instance would be healthy without its misspelt or misplaced check.
func checkFields(v any, t reflect.Type) error {
	if t.Kind() == reflect.Pointer {
		return checkFields(v, t.Elem())
	}
	if list, ok := v.([]any); ok && t.Kind() == reflect.Slice {
		for _, element := range list {
			if err := checkFields(element, t.Elem()); err != nil {
				return err
			}
		}
	}
	members, ok := v.(map[string]any)
	if !ok || t.Kind() != reflect.Struct || slices.Contains(openTypes, t) {
		return nil
	}
	fields := reflect.VisibleFields(t)
	for _, name := range slices.Sorted(maps.Keys(members)) {
		i := slices.IndexFunc(fields, func(f reflect.StructField) bool {
			return f.IsExported() && strings.EqualFold(f.Name, name)
		})
		switch {
		case i >= 0:
			if err := checkFields(members[name], fields[i].Type); err != nil {
				return err
			}
		case !isEmpty(members[name]) && !slices.Contains(unusedFields, foldedName(name)):
			return fmt.Errorf("unknown field %.100q", name)
		}
	}
	return nil
}

// openTypes may have any further fields. Consul accepts them in a session, and a definition only
// describes a check that a client runs.
var openTypes = []reflect.Type{reflect.TypeFor[sessionRequest](), reflect.TypeFor[definition]()}
