package replaced

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/raftstore/internal/status"
)

// The methods of this package on internal/peer; raftstore/rpc.go has the others. Numbers have 8
// bytes.
const (
	methodFind uint16 = 22 // a restore -> an offer in JSON
	methodRead uint16 = 23 // a restore and an offset -> a page of the backup
)

const (
	pageSize = 1 << 20
	// savedPoll is how often Open asks whether a state is saved.
	savedPoll = 100 * time.Millisecond
)

// offer says what a member has of a state.
type offer struct {
	// State is zero if the member does not keep it.
	State State `json:"state"`
	// Failure says why the member cannot save it at present.
	Failure string `json:"failure,omitzero"`

	from *raft.Server // nil = this node
}

func (k *Keeper) register() {
	bounds := peer.Small(k.o.Timeout)
	bounds.Response = peer.MaxBody
	k.o.Server.Handle(methodFind, bounds, k.handleFind)
	k.o.Server.Handle(methodRead, bounds, k.handleRead)
}

var errMalformed = &peer.Error{Code: peer.CodeUnknownMethod, Text: "malformed request"}

func (k *Keeper) handleFind(_ context.Context, _ string, body []byte) ([]byte, error) {
	if len(body) != 8 {
		return nil, errMalformed
	}
	own, err := k.ownOffer(binary.BigEndian.Uint64(body))
	if err != nil {
		return nil, err
	}
	return json.Marshal(own)
}

func (k *Keeper) handleRead(_ context.Context, _ string, body []byte) ([]byte, error) {
	if len(body) != 16 {
		return nil, errMalformed
	}
	return k.ownPage(binary.BigEndian.Uint64(body), int64(binary.BigEndian.Uint64(body[8:])))
}

func (k *Keeper) ownOffer(restore uint64) (offer, error) {
	s, err := k.local(restore)
	if errors.Is(err, errNotKept) {
		return offer{}, nil
	}
	own := offer{State: s}
	k.mu.Lock()
	defer k.mu.Unlock()
	if s.Size == 0 && k.failure != nil {
		own.Failure = k.failure.Error()
	}
	return own, err
}

// ownPage opens the file for each page, so that no reader keeps it beyond a drop.
func (k *Keeper) ownPage(restore uint64, offset int64) (page []byte, err error) {
	if _, err := k.local(restore); err != nil {
		return nil, err
	}
	err = k.files.read(restore, func(file *io.SectionReader) error {
		if offset < 0 || offset >= file.Size() {
			return io.ErrUnexpectedEOF
		}
		page = make([]byte, min(pageSize, file.Size()-offset))
		_, err := io.ReadFull(io.NewSectionReader(file, offset, pageSize), page)
		return err
	})
	if errors.Is(err, fs.ErrNotExist) { // it was removed meanwhile
		return nil, errNotKept
	}
	return page, err
}

func (k *Keeper) call(ctx context.Context, member *raft.Server, method uint16, numbers ...uint64) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, k.o.Timeout)
	defer cancel()
	body, err := binary.Append(nil, binary.BigEndian, numbers)
	if err != nil {
		return nil, err
	}
	return k.o.Client.Call(ctx, string(member.ID), string(member.Address), method, body)
}

// Find describes the state that a restore has replaced, if this node or another member keeps it. A
// member lacks it if it has got the restored state in a snapshot. Errors: backup.ErrNotFound.
func (k *Keeper) Find(ctx context.Context, restore uint64) (State, error) {
	found, err := k.find(ctx, restore)
	return found.State, err
}

// find returns the first offer without a Failure, or else one with it.
func (k *Keeper) find(ctx context.Context, restore uint64) (offer, error) {
	best, err := k.ownOffer(restore)
	if err != nil {
		return offer{}, err
	}
	var silent []string
	for _, member := range k.o.Others() {
		if best.State.Restore != 0 && best.Failure == "" {
			break
		}
		other := offer{from: &member}
		body, err := k.call(ctx, &member, methodFind, restore)
		switch {
		case err != nil || json.Unmarshal(body, &other) != nil:
			silent = append(silent, string(member.ID))
		case other.State.Restore == restore:
			best = other
		}
	}
	switch {
	case best.State.Restore != 0:
		return best, nil
	case len(silent) > 0:
		return offer{}, fmt.Errorf("%w: no member that responds keeps the state before the restore at index %d: "+
			"try again when these are up and upgraded: %s", backup.ErrNotFound, restore, strings.Join(silent, ", "))
	}
	return offer{}, fmt.Errorf("%w: no member keeps the state before a restore at index %d: "+
		"it is removed after %d days, after %d more restores, and by a drop of the history",
		backup.ErrNotFound, restore, Retention/(24*time.Hour), MaxStates)
}

// Open returns the state of Find as an unencrypted backup, which one goroutine can read until ctx
// ends. It waits until the state is saved. Errors: backup.ErrNotFound, ErrNotReady.
func (k *Keeper) Open(ctx context.Context, restore uint64) (*io.SectionReader, error) {
	dropped, err := k.lastDrop()
	if err != nil {
		return nil, err
	}
	if restore < dropped { // a member that lags may still offer it
		return nil, fmt.Errorf("%w: the drop of the history at index %d has removed the states before earlier restores",
			backup.ErrNotFound, dropped)
	}
	for {
		found, err := k.find(ctx, restore)
		switch {
		case err != nil:
			return nil, err
		case found.Failure != "":
			return nil, fmt.Errorf("%w: the state before the restore is kept, but no member can save it yet: %s",
				status.ErrNotReady, found.Failure)
		case found.State.Size > 0:
			read := func(offset int64) ([]byte, error) { return k.page(ctx, found, offset) }
			return io.NewSectionReader(&pages{read: read}, 0, found.State.Size), nil
		}
		if err := sleep.For(ctx, savedPoll); err != nil {
			return nil, fmt.Errorf("%w: the state before the restore is not saved yet: %w", status.ErrNotReady, err)
		}
	}
}

func (k *Keeper) page(ctx context.Context, o offer, offset int64) ([]byte, error) {
	if o.from == nil {
		return k.ownPage(o.State.Restore, offset)
	}
	page, err := k.call(ctx, o.from, methodRead, o.State.Restore, uint64(offset))
	if err != nil {
		return nil, fmt.Errorf("%w: copying the state from %s: %s", status.ErrNotReady, o.from.ID, err.Error())
	}
	return page, nil
}

// pages is a file of which one page at a time is in memory.
type pages struct {
	read   func(offset int64) ([]byte, error)
	offset int64
	page   []byte
}

// ReadAt implements io.ReaderAt, for one goroutine.
func (p *pages) ReadAt(b []byte, offset int64) (n int, err error) {
	for n < len(b) {
		at := offset + int64(n)
		if at < p.offset || at >= p.offset+int64(len(p.page)) {
			p.offset = at
			p.page, err = p.read(at)
			if err != nil || len(p.page) == 0 {
				return n, cmp.Or(err, io.ErrUnexpectedEOF)
			}
		}
		n += copy(b[n:], p.page[at-p.offset:])
	}
	return n, nil
}
