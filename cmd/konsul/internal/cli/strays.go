package cli

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/neogan74/konsul/internal/setting"
)

// The names of the flags that are settings. Other flags, such as --value, have the user's data.
var (
	pathFlag  = regexp.MustCompile(`-(file|dir)$|^(config|cacert|client-cert|client-key|out|state)$`)
	plainFlag = regexp.MustCompile(`^(dns|https?|log|login|raft|tls|advertise)-|^(servers|node-id|from-consul)$`)
)

// strayInPrefix matches a CR, white space or quotes after the last slash, and a pair of quotes
// around the whole prefix. Other spaces and quotes may be part of a folder's name.
var strayInPrefix = regexp.MustCompile("\r|/[\\s\"'`”’]+$|^[\"'`“„‘].*[\"'`”“’]$")

// createsOperand has the commands that create their last operand: a file, a directory or keys. In
// a script from Windows, that word gets the CR of its line.
var createsOperand = []string{"copy", "debug", "export", "keygen", "move", "pull", "save"}

// cleanFlags removes or refuses the stray characters in the settings of a command. Cobra skips it
// for a command with a persistent hook of its own, so no command may have one.
func cleanFlags(cmd *cobra.Command, args []string) (failure error) {
	if slices.Contains(createsOperand, cmd.Name()) && len(args) > 0 && strings.HasSuffix(args[len(args)-1], "\r") {
		return usage(cmd, "%q ends with a carriage return, as in a file from Windows: remove it", args[len(args)-1])
	}
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if err := cleanFlag(cmd, f); err != nil {
			failure = usage(cmd, "--%s %w", f.Name, err)
		}
	})
	return failure
}

// hasStrays also refuses white space at either end if the command adds a slash, and so takes the
// prefix for a folder: "app " would be "app /".
func hasStrays(cmd *cobra.Command, prefix string) bool {
	addsSlash := cmd.Name() == "apply" || cmd.Name() == "pull"
	return strayInPrefix.MatchString(prefix) || (addsSlash && prefix != strings.TrimSpace(prefix))
}

func cleanFlag(cmd *cobra.Command, f *pflag.Flag) error {
	kind := setting.Plain
	switch {
	case f.Name == "prefix" && hasStrays(cmd, f.Value.String()):
		return fmt.Errorf("%q has a carriage return, or stray quotes or spaces: remove them; "+
			"if a folder has such quotes or spaces in its name, end the prefix with a slash", f.Value)
	case pathFlag.MatchString(f.Name):
		kind = setting.Path
	case f.Name == "node-name":
		kind = setting.Name
	case !plainFlag.MatchString(f.Name):
		return nil
	}
	if list, ok := f.Value.(pflag.SliceValue); ok {
		items, err := kind.List(strings.Join(list.GetSlice(), ","))
		if err != nil {
			return err
		}
		return list.Replace(items)
	}
	if f.Name == "http-addr" { // a list, which clientenv cleans
		return nil
	}
	// The flags of a node show their default here, and package config cleans their values.
	value, err := kind.Clean(f.Value.String())
	if err != nil || value == f.Value.String() {
		return err
	}
	return f.Value.Set(value)
}
