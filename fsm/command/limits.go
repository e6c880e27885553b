package command

import (
	"fmt"
	"time"

	"github.com/neogan74/konsul/internal/persistence/keys"
)

// Limits of an entry. They are checked before the proposal and never when
// applying, because replicas would differ if one accepted an entry that another
// refuses. They are constants of the format, the same in every version. Those
// of stored records are defined in package keys and repeated here
// for callers that know only entries.
const (
	MaxKeyLen     = keys.MaxKeyLen     // bytes of a key or prefix
	MaxValueLen   = keys.MaxValueLen   // bytes of a value
	MaxOps        = keys.MaxOps        // operations of a transaction, both branches together; also compares
	MaxEntryBytes = keys.MaxEntryBytes // bytes of one log entry, header included

	// MaxIdempotencyKeyLen is in bytes.
	MaxIdempotencyKeyLen = 256
	// MaxClientLen is in bytes, for the client in a header.
	MaxClientLen = 128
	// MaxNodeIDLen and MaxAddressLen are in bytes, for members.
	MaxNodeIDLen  = 128
	MaxAddressLen = 512

	// MaxResultBytes bounds the values that the GETs of one transaction return, in
	// bytes. 1,024 GETs of large values could otherwise make an answer of half a
	// gigabyte. The complete Result stays below keys.MaxRecordLen, so that
	// every answer can be stored. The bound depends on the state, so it is checked
	// when applying: RESULT_TOO_LARGE.
	MaxResultBytes = 768 << 10
)

// Limits of the registry. Names and ids are 1 to MaxNameLen bytes of printable text. Only the ids of instances and
// checks may have a slash.
const (
	MaxNameLen      = keys.MaxNameLen
	MaxServiceBytes = keys.MaxServiceBytes // bytes of a ServiceSet
	MinTTL          = keys.MinTTL
	MaxTTL          = keys.MaxTTL

	MaxServiceAddressLen = 255
	MaxTags              = 64
	MaxTagLen            = 2048
	MaxMeta              = 64
	MaxMetaKeyLen        = 128
	MaxMetaValueLen      = 1024
	// MaxChecks is how many checks an instance may have.
	MaxChecks    = 16
	MaxTargetLen = 2048
	// MaxCheckOutput is in bytes; see CutOutput.
	MaxCheckOutput = 4 << 10
	// MaxCheckThreshold bounds passing_after and critical_after.
	MaxCheckThreshold = 100
	MinCheckInterval  = time.Second
	MaxCheckInterval  = 24 * time.Hour
	MinCheckTimeout   = 100 * time.Millisecond
	MaxCheckTimeout   = time.Minute
	// MaxLockDelay bounds a session's lock delay.
	MaxLockDelay = time.Hour

	// MaxExpiriesPerTick bounds the records that one Tick ends, so that no entry
	// takes long to apply. A session counts as one record plus one for each key
	// that it holds. The last session may exceed the bound.
	MaxExpiriesPerTick = 1024
	// MaxStoredBytes bounds the stored values that one entry compares or rewrites, in bytes.
	// The values in the entry itself do not count. The bound depends on the
	// state, so it is checked when applying: a transaction beyond it is refused with
	// RESULT_TOO_LARGE; an entry that ends records stops after the one that exceeds it, and
	// answers `more`.
	MaxStoredBytes = 8 << 20
	// MaxExtraBytes bounds the extra parts of a registration or a check.
	MaxExtraBytes = 16 << 10
	// MaxSessionChecks bounds the checks of a session, of nodes and of services each.
	MaxSessionChecks = 64
	// MaxParts bounds the parts and the expectations of a Batch.
	MaxParts = 128
	// MaxUserEvents is how many events the state has, and MaxEventPayload the largest payload, in bytes.
	MaxUserEvents   = 256
	MaxEventPayload = 8 << 10
	// MaxSessionKeys is how many keys a session may hold. It depends on the state, so
	// it is checked when applying: LIMIT.
	MaxSessionKeys = 4096
)

// Limits of policies and tokens. MaxPolicies and MaxTokens depend on the state, so they are
// checked when applying: LIMIT.
const (
	MaxPolicies       = 1000
	MaxRulesBytes     = 64 << 10
	MaxTokens         = 10_000
	MaxTokenPolicies  = 64
	MaxDescriptionLen = 1024
)

// Bounds of the stored answers to idempotency keys. Constants of the format.
const (
	// AnswerTime is the minimum time for which an answer is kept, in cluster
	// time.
	AnswerTime = 10 * time.Minute
	// AnswersMaxBytes bounds all answers together. The answers of one client may take
	// as much as is still free, so at most half.
	AnswersMaxBytes = 256 << 20
	// AnswerOverhead is added to the size of each answer, which is that of its key
	// (twice), its client and its encoded Result without values. It bounds the number of
	// answers.
	AnswerOverhead = 128
)

// LimitError is returned for a part of a command that is larger than the format
// allows.
type LimitError struct {
	// What names the part, for example "key" or "then[3].value".
	What string
	// Limit and Got are in bytes, or a number of operations.
	Limit, Got int
}

func (e *LimitError) Error() string {
	return fmt.Sprintf("%s too large: %d, at most %d", e.What, e.Got, e.Limit)
}

// InvalidError is returned for a part of a command that is invalid in any state.
type InvalidError struct {
	// Field names the part, for example "then[3].key".
	Field string
	// Problem completes the sentence "Field ...".
	Problem string
}

func (e *InvalidError) Error() string { return e.Field + " " + e.Problem }
