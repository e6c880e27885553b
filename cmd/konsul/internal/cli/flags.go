package cli

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/neogan74/konsul/internal/spelling"
)

// flagError explains the error of a flag.
func flagError(cmd *cobra.Command, err error) error {
	var unknown *pflag.NotExistError
	var invalid *pflag.InvalidValueError
	isGroup := cmd.HasSubCommands() && cmd.HasParent() && cmd.RunE != nil
	if words := cmd.Flags().Args(); isGroup && len(words) > 0 {
		return cmd.RunE(cmd, words) // the command does not exist, so its flags are not known
	}
	switch {
	case errors.As(err, &unknown):
		short := unknown.GetSpecifiedShortnames() // after a single dash
		name, _, _ := strings.Cut(cmp.Or(short, unknown.GetSpecifiedName()), "=")
		if hint := flagHint(cmd, name); hint != "" {
			return usage(cmd, "%w; %s", err, hint)
		}
		if near := nearestFlag(cmd.Flags(), name); len(name) > 1 && near != "" {
			return usage(cmd, "%w, did you mean --%s?", err, near)
		}
		if short != "" && cmd.Name() == "put" {
			return usage(cmd, "%w; a value that begins with - comes after --, as in: %s KEY -- -5",
				err, cmd.CommandPath())
		}
	case errors.As(err, &invalid) && invalid.GetFlag().Name == "since" && cmd.Name() == "save":
		return usage(cmd, "--since %q: it must be the index of a backup, which `konsul backup inspect FILE` shows",
			invalid.GetValue())
	case errors.As(err, &invalid):
		if wanted := kinds[invalid.GetFlag().Value.Type()]; wanted != "" {
			return usage(cmd, "--%s %q: it must be %s", invalid.GetFlag().Name, invalid.GetValue(), wanted)
		}
		switch invalid.GetFlag().Value.(type) {
		case *durationFlag, pointFlag:
			return usage(cmd, "--%s %q: it %w", invalid.GetFlag().Name, invalid.GetValue(), invalid.Unwrap())
		}
	}
	return usage(cmd, "%w", err)
}

// notEmpty refuses flags with an empty value. The usual cause is an unset variable in a script, and
// without the flag the command would do something else: write without the lock, or deregister all
// instances.
func notEmpty(cmd *cobra.Command, names ...string) error {
	for _, name := range names {
		if f := cmd.Flags().Lookup(name); f != nil && f.Changed && f.Value.String() == "" {
			return usage(cmd, "--%s is empty: is a variable not set?", name)
		}
	}
	return nil
}

// kinds describes the values of flag types whose own errors are unclear.
var kinds = map[string]string{
	"uint64": "a number, 0 or more",
	"int":    "a number",
	"int64":  "a number",
	"bool":   "true or false",
}

// nearestFlag returns the flag that was probably meant, or "".
func nearestFlag(flags *pflag.FlagSet, typed string) string {
	typed = strings.ReplaceAll(strings.ToLower(typed), "_", "-")
	most := 2 // a word with more differences is not a typo
	if len(typed) < 4 {
		most = 1
	}
	var names []string
	flags.VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
	slices.Sort(names)
	return spelling.Nearest(typed, names, most)
}
