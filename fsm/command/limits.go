package command

import (
	"fmt"
	"time"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/security/acl"
)

// Limits of an entry. They are checked before the proposal and never when applying, because
// replicas would differ if one accepted an entry that another refuses. They are constants of the
// format, the same in every version. The limits of stored records are defined in package keys and
// repeated here for callers that know only entries.
const (
	MaxKeyLen     = keys.MaxKeyLen     // bytes of a key or prefix
	MaxValueLen   = keys.MaxValueLen   // bytes of a value
	MaxOps        = keys.MaxOps        // operations of a transaction, both branches together; also compares
	MaxEntryBytes = keys.MaxEntryBytes // bytes of one log entry, header included

	// MaxIdempotencyKeyLen is in bytes.
	MaxIdempotencyKeyLen = 256
	// MaxMessageLen is in bytes, for the message of a transaction.
	MaxMessageLen = 256
	// MaxClientLen is in bytes, for the client in a header.
	MaxClientLen = 16 + acl.MaxNameLen
	// MaxNodeIDLen and MaxAddressLen are in bytes, for members.
	MaxNodeIDLen  = 128
	MaxAddressLen = 512

	// MaxResultBytes bounds the values that the GETs of one transaction return, in bytes. 1,024
	// GETs of large values could otherwise make a result of half a gigabyte. The complete Result
	// stays below keys.MaxRecordLen, so that every result can be stored. The bound depends on the
	// state, so it is checked when applying: RESULT_TOO_LARGE.
	MaxResultBytes = 768 << 10
	// MaxDroppedPrefixes bounds the prefixes whose history was dropped. It depends on the state, so
	// it is checked when applying: LIMIT.
	MaxDroppedPrefixes = 128
)

// Limits of the registry. Names and ids are 1 to MaxNameLen bytes of printable text. The ids of
// instances and checks have up to MaxIDLen bytes, and only they may have a slash.
const (
	MaxNameLen      = keys.MaxNameLen
	MaxIDLen        = keys.MaxIDLen
	MaxServiceBytes = keys.MaxServiceBytes // bytes of the definition of an instance
	MinTTL          = keys.MinTTL
	MaxTTL          = keys.MaxTTL

	MaxServiceAddressLen = 255
	MaxTags              = 1024 // proxies read a tag for each routing option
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
	// MaxStoredBytes bounds the stored values that one entry compares or rewrites, in bytes. The
	// values in the entry itself do not count. The bound depends on the state, so it is checked
	// when applying: a transaction beyond it is refused with RESULT_TOO_LARGE; an entry that ends
	// records stops after the one that exceeds it, and sets `more` in its result.
	MaxStoredBytes = 8 << 20
	// MaxExtraBytes bounds the extra of an instance. It also bounds the notes, the request and the
	// extra of a check together.
	MaxExtraBytes = 16 << 10
	// MaxSessionChecks bounds the checks of a session, of nodes and of services each.
	// MaxSessionCheckBytes bounds their ids together, because each lock rewrites the session.
	MaxSessionChecks     = 64
	MaxSessionCheckBytes = 8 << 10
	// MaxParts bounds the parts and the expectations of a Batch.
	MaxParts = 128
	// MaxUserEvents is how many events the state keeps, and MaxEventPayload the largest payload, in
	// bytes.
	MaxUserEvents   = 256
	MaxEventPayload = 8 << 10
	// MaxEventRecipients bounds the agents that the filters of an event select.
	MaxEventRecipients = 8192
	// MaxSessionKeys is how many keys a session may hold. It depends on the state, so
	// it is checked when applying: LIMIT.
	MaxSessionKeys = 4096
)

// Limits of policies and tokens. MaxPolicies and MaxTokens depend on the state, so they are
// checked when applying: LIMIT.
const (
	MaxPolicies       = acl.MaxPolicies
	MaxRulesBytes     = 64 << 10
	MaxTokens         = acl.MaxTokens
	MaxTokenPolicies  = acl.MaxTokenPolicies
	MaxDescriptionLen = 1024
)

// Bounds of the idempotency results, which are the stored results of commands with an idempotency
// key. They are constants of the format.
const (
	// IdempotencyTTL is the minimum time for which an idempotency result is kept, in cluster time.
	IdempotencyTTL = 10 * time.Minute
	// MaxIdempotencyBytes bounds the total size of the idempotency results. The results of one
	// client may take as many bytes as are still free, so at most half.
	MaxIdempotencyBytes = 256 << 20
	// IdempotencyOverhead is added to the size of each idempotency result, which is the size of its
	// key (twice), its client and its encoded Result without values. It bounds the number of
	// results.
	IdempotencyOverhead = 128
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

// RevokedFor is how long the state marks an owner as revoked, in cluster time. The leader usually
// ends the owner's sessions within a second.
const RevokedFor = 10 * time.Minute
