package consul

import (
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/sleep"
)

const (
	// formatTime is how long a write waits for the format of the log that it needs. A new cluster raises the format within
	// moments, and clients may come earlier.
	formatTime  = 5 * time.Second
	formatPause = 20 * time.Millisecond
)

// Apply hides Request.Apply. It also tries again while the log's format is too old for the command.
func (c *call) Apply(t command.Type, m proto.Message) (*command.Result, error) {
	for end := time.Now().Add(formatTime); ; {
		res, err := c.Request.Apply(t, m)
		var early *command.FormatError
		if !errors.As(err, &early) || time.Now().After(end) || sleep.For(c.HTTP().Context(), formatPause) != nil {
			return res, err
		}
	}
}
