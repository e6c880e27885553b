package keys

import "github.com/neogan74/konsul/internal/persistence/record"

// IsRoutine reports whether a change is the normal use of a counter, a lock or a key with a TTL.
// Programs make so many of these that they bury the change that has caused an incident.
//
// before and after are the stored record.KV on both sides of the change; nil = the key is absent.
// A change with an invalid record is not routine.
func IsRoutine(before, after []byte) bool {
	var old, now *record.KV
	var oldErr, nowErr error
	if before != nil {
		old, oldErr = DecodeKV(before)
	}
	if after != nil {
		now, nowErr = DecodeKV(after)
	}
	return oldErr == nil && nowErr == nil && IsRoutineKV(old, now)
}

// IsRoutineKV is IsRoutine for decoded records.
func IsRoutineKV(old, now *record.KV) bool {
	// The lock index stays after a release, and many programs release a lock and then delete it.
	wasPlain := old != nil && !old.Counter && old.Deadline == 0 && old.LockIndex == 0
	switch {
	case now == nil:
		return !wasPlain
	case wasPlain && now.Deadline != 0:
		return false // the expiry will be routine, so only this change explains the key's loss
	case now.Counter || now.Deadline != 0:
		return true
	case now.LockIndex > old.GetLockIndex() || old.GetSession() != now.Session:
		return true // an acquisition or a release
	}
	// A put keeps the holder, so only the token tells it from the holder's next acquisition.
	return now.Session != "" && record.VerifiedAuthor(old.GetAuthor()) == record.VerifiedAuthor(now.Author)
}
