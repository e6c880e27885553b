package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/logformat"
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
	line := without(wire.FirstLine(text), wire.IsUnprintable)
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

// without removes characters from text, and replaces its invalid bytes.
func without(text string, unwanted func(rune) bool) string {
	return string(slices.DeleteFunc([]rune(text), unwanted))
}

// invisibleMessage returns the message of a command if it has a character that needs log format 7,
// such as the joiner of an emoji. It returns nil for any other.
func invisibleMessage(cmd *cobra.Command) *messageFlag {
	flag := cmd.Flags().Lookup("message")
	if flag == nil || !strings.ContainsFunc(flag.Value.String(), isInvisible) {
		return nil
	}
	return flag.Value.(*messageFlag)
}

func isInvisible(r rune) bool { return !unicode.IsGraphic(r) }

// fitMessage drops the characters that would fail the write during an upgrade. So a command reads
// its message after it has made its client.
func (c *connection) fitMessage(cmd *cobra.Command, to *client.Client) {
	if m := invisibleMessage(cmd); m != nil && c.knownFormat(cmd, to) == logformat.First {
		*m = messageFlag(without(string(*m), isInvisible))
	}
}

// withMessageAdvice is for a token that may not read the log format. The error of an earlier node
// does not name the character.
func withMessageAdvice(cmd *cobra.Command, err error) error {
	if invisibleMessage(cmd) == nil || !errors.Is(err, client.ErrBadRequest) {
		return err
	}
	return fmt.Errorf("%w; if the node is older than this command, upgrade it, or remove the joiners from -m", err)
}
