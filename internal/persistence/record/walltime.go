package record

import "time"

// maxWallTime is the first time that RFC 3339 cannot express, the year 10000, in microseconds.
const maxWallTime = 253402300800e6

// WallTime converts a stored wall-clock time, in microseconds since 1970, to UTC. It returns the
// zero time for 0, which means unknown, and for a number that no response could show.
func WallTime(micros int64) time.Time {
	if micros <= 0 || micros >= maxWallTime {
		return time.Time{}
	}
	return time.UnixMicro(micros).UTC()
}

// WallMicros converts a time to the stored form that WallTime reads.
func WallMicros(t time.Time) int64 { return t.UnixMicro() } //nolint:forbidigo // a date
