package config

import (
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/neogan74/konsul/internal/setting"
)

// Option is one setting and its three names.
//
// The YAML key follows the struct and the environment variable is in the tag. The flag is "--"
// and the key, with every dot and underscore replaced by a dash: persistence.data_dir is
// --persistence-data-dir. Options in daily use also have a short alias (--data-dir).
type Option struct {
	Key   string // persistence.data_dir
	Env   string // KONSUL_DATA_DIR
	Flag  string // persistence-data-dir
	Alias string // data-dir, or empty
	Doc   string
	Kind  Kind

	field []int // path of the field in Config
}

// Kind determines how an option's text is parsed.
type Kind string

// The kinds of options. The help shows the text as the flag's value.
const (
	KindString   Kind = "string"
	KindBool     Kind = "bool"
	KindInt      Kind = "int"
	KindUint     Kind = "uint"
	KindDuration Kind = "duration"
	KindSize     Kind = "size"
	KindList     Kind = "list"
)

// Options lists every option in the order of the struct.
func Options() []Option {
	return collect(reflect.TypeFor[Config](), "", nil)
}

func collect(t reflect.Type, prefix string, path []int) []Option {
	var all []Option
	for f := range t.Fields() {
		if f.Tag.Get("key") == "-" { // only programs set it
			continue
		}
		key := prefix + f.Tag.Get("key")
		at := slices.Concat(path, f.Index)
		if f.Type.Kind() == reflect.Struct {
			all = append(all, collect(f.Type, key+".", at)...)
			continue
		}
		all = append(all, Option{
			Key:   key,
			Env:   f.Tag.Get("env"),
			Flag:  strings.NewReplacer(".", "-", "_", "-").Replace(key),
			Alias: f.Tag.Get("alias"),
			Doc:   f.Tag.Get("doc"),
			Kind:  kinds[f.Type],
			field: at,
		})
	}
	return all
}

// kinds has the types that the field of an option may have.
var kinds = map[reflect.Type]Kind{
	reflect.TypeFor[string]():        KindString,
	reflect.TypeFor[bool]():          KindBool,
	reflect.TypeFor[int]():           KindInt,
	reflect.TypeFor[uint64]():        KindUint,
	reflect.TypeFor[time.Duration](): KindDuration,
	reflect.TypeFor[Size]():          KindSize,
	reflect.TypeFor[[]string]():      KindList,
}

// strays returns how the option treats stray characters.
func (o Option) strays() setting.Kind {
	switch {
	case strings.HasSuffix(o.Key, "file"), strings.HasSuffix(o.Key, "_dir"), o.Key == "backup.destination":
		return setting.Path
	case o.Key == "node.name":
		return setting.Name
	case o.Key == "persistence.history_exclude": // two prefixes in one item would exclude nothing
		return setting.Word
	}
	return setting.Plain
}

// value returns the option's field in c, settable.
func (o Option) value(c *Config) reflect.Value {
	return reflect.ValueOf(c).Elem().FieldByIndex(o.field)
}

// Get returns the option's value in c.
func (o Option) Get(c *Config) any { return o.value(c).Interface() }
