package raftstore

import (
	"strings"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// A loop that does not end is named, and stops nothing else.
func TestALoopThatDoesNotEndIsNamed(t *testing.T) {
	bubble.Serial(t, func(t *testing.T) {
		hang := make(chan struct{})
		var r running
		r.start([]loop{{"short", func() {}}, {"long", func() { <-hang }}, {"longer", func() { <-hang }}})
		if err := r.wait(time.Second); err == nil || !strings.HasSuffix(err.Error(), ": long, longer") {
			t.Errorf("got %v", err)
		}
		close(hang)
		if err := r.wait(time.Second); err != nil {
			t.Error(err)
		}
	})
}
