package loadgen

import (
	"context"
	"errors"

	"github.com/neogan74/konsul/client"
)

// Kind is the kind of an operation.
type Kind uint8

// The kinds of operations.
const (
	Get Kind = iota
	Put
	Batch // an atomic put of many keys
	List  // a read of all keys with the ListPrefix of Op.Key, and of their values
	Delete
	kinds
)

// ListSize is the number of keys that a List reads.
const ListSize = 1000

// ListPrefix returns the prefix that the name of a key shares with ListSize-1 others.
func ListPrefix(name string) string { return name[:len(name)-len("000")] }

func (k Kind) reads() bool { return k == Get || k == List }

func (k Kind) String() string {
	switch k {
	case Put:
		return "put"
	case Batch:
		return "batch"
	case List:
		return "list"
	case Delete:
		return "delete"
	default:
		return "get"
	}
}

// Op is one operation.
type Op struct {
	Kind Kind
	// Key is the number of the key, from 0 up to Config.Keys; the target names it.
	Key uint64
	// Value is the value of a put; it must not be kept or changed.
	Value []byte
	// Items are the keys and values of a batch, which replace Key and Value. They must not be
	// kept or changed. No key occurs twice.
	Items []Item

	// counted is set if the operation is part of the measurement, not of the warm-up.
	counted bool
}

// Item is one key of a batch.
type Item struct {
	Key   uint64
	Value []byte
}

// Worker is one client of a store. It is for one goroutine.
type Worker interface {
	// Do runs one complete operation. After an error the worker must be usable again and
	// reconnect by itself. The context is that of the whole run, always the same.
	Do(ctx context.Context, op *Op) error
	Close() error
}

// Target creates workers.
type Target interface {
	// NewWorker connects the client with this number, from 0. The context is that of the whole
	// run; when it ends, a Do in progress must return soon.
	NewWorker(ctx context.Context, id int) (Worker, error)
}

// CodedError is an error with the code under which it is counted.
type CodedError interface {
	error
	ErrorCode() string
}

func codeOf(err error) string {
	var coded CodedError
	var refused *client.Error
	switch {
	case errors.As(err, &coded):
		return coded.ErrorCode()
	case errors.As(err, &refused):
		return refused.Code
	case errors.Is(err, context.DeadlineExceeded):
		return "timeout"
	}
	return "error"
}
