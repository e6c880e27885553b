//go:build !linux

package compare

import "time"

// alarm has only the precision of Go's timers here.
type alarm struct{}

func newAlarm() (*alarm, error) { return &alarm{}, nil }

func (*alarm) sleepUntil(due time.Time) { time.Sleep(time.Until(due)) }

func (*alarm) close() {}
