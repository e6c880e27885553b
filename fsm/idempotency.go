package fsm

import (
	"crypto/sha256"
	"crypto/subtle"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// Answers given under an idempotency key are part of the replicated state, so
// that a client may retry after a leader change, a restart or a restore:
//
//	sys:idem:<key>        request hash, encoded Result, index
//	sys:idem-queue:<seq>  key, size, deadline; seq is dense, oldest first
//	sys:idem-window       count, bytes, first seq
//
// Which answers are stored and removed depends on the log alone. answers.go has the rule.

// applyWithKey applies an entry that has an idempotency key, or returns the answer
// of the first entry with that key. Refusals (CAS_CONFLICT) are stored as well:
// a retry must not succeed if the first try failed, because the client may have
// acted on the failure.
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

// requestHash identifies a request by its type and payload, without the node that a
// service or session is registered on: a client that got no answer may try again on
// another node.
func requestHash(e command.Entry) (sum [sha256.Size]byte) {
	h := sha256.New()
	h.Write([]byte{byte(e.Type)})
	payload := e.Payload
	switch e.Type {
	case command.Type_TYPE_SERVICE_SET, command.Type_TYPE_SESSION_CREATE:
		payload = without(payload, fieldNode)
	}
	h.Write(payload)
	h.Sum(sum[:0])
	return sum
}

// fieldNode is the number of node in ServiceSet and in SessionCreate.
const fieldNode = 3

// without removes a field from an encoded message.
func without(message []byte, field protowire.Number) []byte {
	kept := make([]byte, 0, len(message))
	for len(message) > 0 {
		number, _, n := protowire.ConsumeField(message)
		if n < 0 {
			return append(kept, message...) // malformed: the handler returns the error
		}
		if number != field {
			kept = append(kept, message[:n]...)
		}
		message = message[n:]
	}
	return kept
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
		return nil, fmt.Errorf("decoding remembered result: %w", err)
	}
	return res, nil
}

// enqueueAnswer stores an answer and its entry in the queue. The caller stores the window.
func enqueueAnswer(tx *entryTx, window *record.IdempotencyWindow, answer *record.Idempotency, place *record.IdempotencyQueue) error {
	if err := setRecord(tx, keys.IdempotencyKey(place.Key), answer); err != nil {
		return err
	}
	if err := setRecord(tx, keys.IdempotencyQueueKey(window.First+window.Count), place); err != nil {
		return err
	}
	window.Count++
	window.Bytes += place.Bytes
	return nil
}

func readWindow(tx *entryTx) (*record.IdempotencyWindow, error) {
	window := new(record.IdempotencyWindow)
	_, err := tx.read(keys.IdempotencyWindowKey(), window)
	return window, err
}

func readOldest(tx *entryTx, window *record.IdempotencyWindow) (*record.IdempotencyQueue, error) {
	oldest := new(record.IdempotencyQueue)
	found, err := tx.read(keys.IdempotencyQueueKey(window.First), oldest)
	if err == nil && !found {
		err = fmt.Errorf("idempotency queue: sequence number %d is missing", window.First)
	}
	return oldest, err
}

func forgetOldest(tx *entryTx, window *record.IdempotencyWindow, oldest *record.IdempotencyQueue) error {
	tx.Delete(keys.IdempotencyQueueKey(window.First))
	tx.Delete(keys.IdempotencyKey(oldest.Key))
	window.First++
	window.Count--
	window.Bytes -= oldest.Bytes
	return returnShare(tx, oldest)
}
