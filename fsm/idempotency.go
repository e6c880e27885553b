package fsm

import (
	"crypto/sha256"
	"crypto/subtle"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// Idempotency results, the results of commands with an idempotency key, are part of the replicated
// state, so that a client may retry after a leader change, a restart or a restore:
//
//	sys:idem:<key>        request hash, encoded Result, index
//	sys:idem-queue:<seq>  key, size, deadline; seq is dense, oldest first
//	sys:idem-window       count, bytes, first seq
//
// Which results are stored and removed depends on the log alone. idempotencyqueue.go has the rule.

// applyWithKey applies an entry that has an idempotency key, or returns the result of the first
// entry with that key. Refusals (CAS_CONFLICT) are stored as well: a retry must not succeed if the
// first try failed, because the client may have acted on the failure.
func applyWithKey(tx *entryTx, key string, e command.Entry, h handler) (*command.Result, error) {
	hash := requestHash(e)
	b, found, err := tx.Get(keys.IdempotencyKey(key))
	if err != nil {
		return nil, fmt.Errorf("reading idempotency key: %w", err)
	}
	if found {
		return rememberedResult(tx, b, hash[:])
	}
	return applyWithinShare(tx, e, hash[:], h)
}

// requestHash identifies a request by the hash in its header, or else by its type and payload. The
// header has a hash if the proposer derives the command from its own state, because a retry can
// then have another payload.
func requestHash(e command.Entry) (sum [sha256.Size]byte) {
	if copy(sum[:], e.Header.GetRequest()) > 0 {
		return sum
	}
	h := sha256.New()
	h.Write([]byte{byte(e.Type)})
	h.Write(e.Payload)
	h.Sum(sum[:0])
	return sum
}

func rememberedResult(tx *entryTx, stored, hash []byte) (*command.Result, error) {
	var rec record.Idempotency
	if err := keys.DecodeRecord(stored, &rec); err != nil {
		return nil, fmt.Errorf("reading idempotency key: %w", err)
	}
	if subtle.ConstantTimeCompare(rec.RequestHash, hash) != 1 {
		return &command.Result{Code: command.Result_KEY_REUSED, Index: tx.Index()}, nil
	}
	res := new(command.Result)
	if err := proto.Unmarshal(rec.Result, res); err != nil {
		return nil, fmt.Errorf("decoding idempotency result: %w", err)
	}
	return res, nil
}
