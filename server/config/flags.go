package config

import (
	"github.com/spf13/pflag"
)

// Flags are the options given on a command line, as text. [Load] parses and checks them
// together with the other sources, so that it reports all problems at once.
type Flags struct {
	given []givenFlag
}

type givenFlag struct {
	*flagValue
	text string
}

// Register defines a flag for every option, and its alias, on fs. The returned Flags have the
// values after fs has been parsed.
func Register(fs *pflag.FlagSet) *Flags {
	flags := &Flags{}
	defaults := Default()
	for _, o := range Options() {
		usage := o.Doc + " [" + o.Env + "]"
		shown := format(o.Get(&defaults))
		flags.define(fs, o, o.Flag, usage, shown)
		if o.Alias != "" {
			flags.define(fs, o, o.Alias, usage+", short for --"+o.Flag, shown)
		}
	}
	return flags
}

func (f *Flags) define(fs *pflag.FlagSet, o Option, name, usage, shown string) {
	flag := fs.VarPF(&flagValue{flags: f, option: o, name: name, shown: shown}, name, "", usage)
	if o.Kind == KindBool {
		flag.NoOptDefVal = "true" // --leave-on-terminate needs no value
	}
}

// layer returns the options of the command line. Lists may be given several times and are
// joined. Any other option given twice is a problem, because it is ambiguous.
func (f *Flags) layer(problems *problems) layer {
	if f == nil {
		return nil
	}
	l := layer{}
	for _, g := range f.given {
		key := g.option.Key
		source := "flag --" + g.name
		switch before, twice := l[key]; {
		case !twice:
			l[key] = entry{g.text, source}
		case g.option.Kind == KindList:
			l[key] = entry{before.raw.(string) + "," + g.text, before.source}
		default:
			problems.add(source, key, "given twice (also as %s)", before.source)
		}
	}
	return l
}

// flagValue records the text of a flag.
type flagValue struct {
	flags  *Flags
	option Option
	name   string // as written, alias or not
	shown  string // default in the help
}

// String returns the default, for the help.
func (v *flagValue) String() string { return v.shown }

// Type returns the kind of the value, for the help.
func (v *flagValue) Type() string { return string(v.option.Kind) }

// Set records the text; Load checks it.
func (v *flagValue) Set(text string) error {
	v.flags.given = append(v.flags.given, givenFlag{v, text})
	return nil
}
