package history

import "context"

// A page of the log can span millions of hidden changes. To name their authors, it reads the newest
// changes in each of noiseSamples parts of its range, up to sampleChanges or sampleBytes.
const (
	noiseSamples  = 16
	sampleChanges = 256
	sampleBytes   = 1 << 20
)

// visited returns the indexes in the history that a scan has passed since it began at a position.
func (s *logScan) visited(began LogPosition, result LogResult) (after, upTo uint64) {
	after, upTo = max(s.Since, s.start), s.index
	if began.Index > 0 {
		upTo = min(upTo, began.Index-1)
	}
	if s.stopped || result.PausedAt > 0 {
		after = max(after, s.After.Index)
	}
	return min(after, upTo), upTo
}

// sampleNoise calls Noise for some of the noise above one index and up to another.
func (s *logScan) sampleNoise(ctx context.Context, after, upTo uint64) error {
	f := s.authorsFilter()
	f.SkipNoise = false
	step := (upTo-after)/noiseSamples + 1
	for low := after; low < upTo; low += step {
		count, size := 0, 0
		for c, err := range s.h.keys.between(low, min(low+step, upTo)).Remaining().Backward(ctx, f) {
			if err != nil {
				return err
			}
			if !c.Kind.IsQuiet() {
				s.Noise(c.Author, userKey(c.Key))
			}
			count++
			size += len(c.Before) + len(c.After)
			if count == sampleChanges || size > sampleBytes {
				break
			}
		}
	}
	return nil
}
