package cli

import (
	"errors"
	"fmt"
	"strings"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
)

// registerMessage adds the flag -m to a command that writes keys.
func registerMessage(cmd *cobra.Command, message *string) {
	const help = "the reason for the change; 'kv log' shows its first line, up to 256 bytes"
	cmd.Flags().VarP((*messageFlag)(message), "message", "m", help)
}

// messageFlag turns any text into a valid message, so that the wording of a commit cannot fail the
// pipeline that deploys it.
type messageFlag string

// Set implements pflag.Value. As in git, a second -m adds a paragraph, so the first one counts.
func (f *messageFlag) Set(text string) error {
	if *f != "" {
		return nil
	}
	line := strings.Map(dropUnprintable, wire.FirstLine(text))
	if len(line) > wire.MaxMessageLen {
		const ellipsis = "..."
		start := line[:wire.MaxMessageLen-len(ellipsis)]
		line = strings.ToValidUTF8(start, "") + ellipsis // the cut may have split a character
	}
	*f = messageFlag(line)
	return nil
}

// String implements pflag.Value.
func (f *messageFlag) String() string { return string(*f) }

// Type implements pflag.Value.
func (*messageFlag) Type() string { return "string" }

func dropUnprintable(r rune) rune {
	if wire.IsUnprintable(r) {
		return -1
	}
	return r
}

// withMessageAdvice adds advice to the error of a command if an earlier version of the node would
// refuse its message. That node's error does not name the character.
func withMessageAdvice(cmd *cobra.Command, err error) error {
	flag := cmd.Flags().Lookup("message")
	if flag == nil || !errors.Is(err, client.ErrBadRequest) {
		return err
	}
	for _, r := range flag.Value.String() {
		if !unicode.IsGraphic(r) {
			return fmt.Errorf("%w; if the node is older than this command, upgrade it, or remove %U from -m", err, r)
		}
	}
	return err
}
