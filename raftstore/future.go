package raftstore

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"

	"github.com/hashicorp/raft"
)

// await returns the error of a future of raft, or ErrOutcomeUnknown when ctx ends. Every wait for
// an entry uses it or awaitUntil, because a raft that stops does not complete the futures in its
// queue.
func await(ctx context.Context, f raft.Future) error {
	ended := make(chan struct{})
	stop := context.AfterFunc(ctx, func() { close(ended) })
	defer stop()
	err := awaitUntil(ended, f)
	if errors.Is(err, raft.ErrRaftShutdown) && ctx.Err() != nil {
		return fmt.Errorf("%w: %w", ErrOutcomeUnknown, ctx.Err())
	}
	return err
}

// awaitUntil returns the error of a future of raft, or raft.ErrRaftShutdown when end is closed.
//
// A future cannot be selected on, and a goroutine that waits for it might never end. But its method
// Error also waits for the channel in its field ShutdownCh, which raft leaves nil in the futures
// that it returns. The field is exported and its type is not, so it is set by reflection.
func awaitUntil(end chan struct{}, f raft.Future) error {
	if !refused(f) {
		future := reflect.ValueOf(f).Elem()
		future.FieldByIndex(shutdownField(future.Type())).Set(reflect.ValueOf(end))
	}
	return f.Error()
}

// shutdownFields has the results of shutdownField: a search by name is too slow for each write.
var shutdownFields sync.Map

// shutdownField returns the position of ShutdownCh in a type of future.
func shutdownField(future reflect.Type) []int {
	if index, ok := shutdownFields.Load(future); ok {
		return index.([]int)
	}
	field, ok := future.FieldByName("ShutdownCh")
	if !ok {
		panic(fmt.Sprintf("%s has no field ShutdownCh: adapt awaitUntil to this version of hashicorp/raft", future))
	}
	shutdownFields.Store(future, field.Index)
	return field.Index
}

// refused reports whether raft did not accept a request: its future is then a struct with the
// error, not a pointer.
func refused(f raft.Future) bool { return reflect.TypeOf(f).Kind() == reflect.Struct }
