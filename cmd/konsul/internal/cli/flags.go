package cli

import (
	"errors"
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
	case errors.As(err, &unknown) && unknown.GetSpecifiedShortnames() != "":
		name, _, _ := strings.Cut(unknown.GetSpecifiedShortnames(), "=")
		if hint := flagHint(cmd, name); hint != "" {
			return usage(cmd, "%w; %s", err, hint)
		}
		if near := nearestFlag(cmd.Flags(), name); len(name) > 1 && near != "" {
			return usage(cmd, "%w, did you mean --%s?", err, near)
		}
		if cmd.Name() == "put" {
			return usage(cmd, "%w; a value that begins with - comes after --, as in: %s KEY -- -5",
				err, cmd.CommandPath())
		}
	case errors.As(err, &unknown):
		if hint := flagHint(cmd, unknown.GetSpecifiedName()); hint != "" {
			return usage(cmd, "%w; %s", err, hint)
		}
		if near := nearestFlag(cmd.Flags(), unknown.GetSpecifiedName()); near != "" {
			return usage(cmd, "%w, did you mean --%s?", err, near)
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
	best := ""
	least := 3 // a word with more than two differences is not a typo
	if len(typed) < 4 {
		least = 2
	}
	flags.VisitAll(func(f *pflag.Flag) {
		d := spelling.Distance(typed, f.Name)
		winsTie := d == least && best != "" && f.Name < best
		if d < least || winsTie {
			best = f.Name
			least = d
		}
	})
	return best
}
