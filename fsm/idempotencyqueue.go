package fsm

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// The queue of idempotency results. A result is kept for command.IdempotencyTTL of cluster time,
// whatever other clients do. The window is bounded because new keys are refused when it is full:
// the results of one client may take as many bytes as are still free. So one client alone gets half
// of the window, two get a third each, and there is always space for another client.
//
// The window is the total of all results, a share is the total of one client, and the queue orders
// the results by age. Suppose that the window may have 90 bytes, and that client A has 40 and B 10.
// Then 40 are free, so a new key of A is refused, and one of B is accepted.
//
//	sys:idem-share:<client>   the size of one client's results
//	sys:due:<time>sys:idem-window   when a tick removes the oldest results

// applyWithinShare applies an entry with a new idempotency key and stores its result, or refuses
// the entry because the client's share is full.
func applyWithinShare(tx *entryTx, e command.Entry, hash []byte, h handler) (*command.Result, error) {
	key, client := e.Header.GetIdempotencyKey(), e.Header.GetClient()
	window, share, err := readShare(tx, client)
	if err != nil {
		return nil, err
	}
	if free := command.MaxIdempotencyBytes - min(window.Bytes, command.MaxIdempotencyBytes); share.Bytes >= free {
		return &command.Result{Code: command.Result_IDEMPOTENCY_FULL, Index: tx.Index(), Limit: share.Bytes}, nil
	}
	res, err := h(tx, e.Payload)
	if err != nil {
		return nil, err
	}
	if res.Code == command.Result_CAS_CONFLICT && len(e.Header.GetRequest()) > 0 {
		return res, nil // not stored: the proposer derives the command again under this key
	}
	// Read again: the entry may have been a tick that removed results.
	window, share, err = readShare(tx, client)
	if err != nil {
		return nil, err
	}
	encoded, err := encodeResult(res)
	if err != nil {
		return nil, err
	}
	deadline, err := tx.deadline(int64(command.IdempotencyTTL))
	if err != nil {
		return nil, err
	}
	size := uint64(2*len(key) + len(client) + len(encoded) + command.IdempotencyOverhead)
	err = enqueueResult(tx, window, &record.Idempotency{RequestHash: hash, Result: encoded, Index: tx.Index()},
		&record.IdempotencyQueue{Key: key, Bytes: size, Deadline: deadline, Client: client})
	if err != nil {
		return nil, err
	}
	if window.Due == 0 {
		setResultsDue(tx, window, deadline)
	}
	share.Bytes += size
	if err := setRecord(tx, keys.IdempotencyShareKey(client), share); err != nil {
		return nil, err
	}
	return res, setRecord(tx, keys.IdempotencyWindowKey(), window)
}

func readShare(tx *entryTx, client string) (*record.IdempotencyWindow, *record.IdempotencyShare, error) {
	window, err := readWindow(tx)
	if err != nil {
		return nil, nil, err
	}
	share := new(record.IdempotencyShare)
	_, err = tx.read(keys.IdempotencyShareKey(client), share)
	return window, share, err
}

// encodeResult encodes a result without the values that it returns: they are in the history, and
// could make one result as large as 5,000 others.
func encodeResult(res *command.Result) ([]byte, error) {
	values := make([][]byte, len(res.Results))
	for i, r := range res.Results {
		if len(r.Value) > 0 {
			values[i] = r.Value
			r.Value = nil
			res.WithoutValues = true
		}
	}
	encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(res)
	res.WithoutValues = false
	for i, r := range res.Results {
		if values[i] != nil {
			r.Value = values[i]
		}
	}
	if err != nil {
		return nil, fmt.Errorf("encoding result: %w", err)
	}
	return encoded, nil
}

// setResultsDue puts the window into the index of deadlines.
func setResultsDue(tx *entryTx, window *record.IdempotencyWindow, at int64) {
	window.Due = at
	tx.SetDue(at, keys.IdempotencyWindowKey())
}

// resultsTickPause is the shortest time between two ticks that remove results, if the first one
// has removed all that were due.
const resultsTickPause = int64(1e9)

// expireResults removes the results that are due, the oldest first, at most
// command.MaxExpiriesPerTick of them. cost is how many it removed.
func expireResults(tx *entryTx, due mvcc.Due, now int64) (cost int, err error) {
	tx.DropDue(due.Deadline, due.Subject)
	window, err := readWindow(tx)
	if err != nil {
		return 0, err
	}
	window.Due = 0
	for window.Count > 0 {
		oldest, err := readOldest(tx, window)
		if err != nil {
			return 0, err
		}
		if cost == command.MaxExpiriesPerTick {
			setResultsDue(tx, window, now+1)
			break
		}
		if oldest.Deadline > now {
			setResultsDue(tx, window, max(oldest.Deadline, now+resultsTickPause))
			break
		}
		if err := forgetOldest(tx, window, oldest); err != nil {
			return 0, err
		}
		cost++
	}
	return cost, setRecord(tx, keys.IdempotencyWindowKey(), window)
}

// enqueueResult stores a result and its entry in the queue. The caller stores the window.
func enqueueResult(
	tx *entryTx, window *record.IdempotencyWindow, result *record.Idempotency, queued *record.IdempotencyQueue,
) error {
	if err := setRecord(tx, keys.IdempotencyKey(queued.Key), result); err != nil {
		return err
	}
	if err := setRecord(tx, keys.IdempotencyQueueKey(window.First+window.Count), queued); err != nil {
		return err
	}
	window.Count++
	window.Bytes += queued.Bytes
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

// returnShare subtracts a removed result from its client's share.
func returnShare(tx *entryTx, oldest *record.IdempotencyQueue) error {
	stored := keys.IdempotencyShareKey(oldest.Client)
	share := new(record.IdempotencyShare)
	if _, err := tx.read(stored, share); err != nil {
		return err
	}
	share.Bytes -= min(oldest.Bytes, share.Bytes)
	if share.Bytes == 0 {
		tx.Delete(stored)
		return nil
	}
	return setRecord(tx, stored, share)
}
