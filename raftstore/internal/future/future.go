// Package future waits for the futures of hashicorp/raft without blocking forever.
package future

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/raftstore/internal/status"
)

// Await returns the error of a future of raft, or ErrOutcomeUnknown when ctx ends. Every wait for
// an entry uses it or AwaitUntil, because a raft that stops does not complete the futures in its
// queue.
func Await(ctx context.Context, f raft.Future) error {
	ended := make(chan struct{})
	stop := context.AfterFunc(ctx, func() { close(ended) })
	defer stop()
	err := AwaitUntil(ended, f)
	if errors.Is(err, raft.ErrRaftShutdown) && ctx.Err() != nil {
		return fmt.Errorf("%w: %w", status.ErrOutcomeUnknown, ctx.Err())
	}
	return err
}

// AwaitUntil returns the error of a future of raft, or raft.ErrRaftShutdown when end is closed.
//
// A future cannot be selected on, and a goroutine that waits for it might never end. But its method
// Error also waits for the channel in its field ShutdownCh, which raft leaves nil in the futures
// that it returns. The field is exported and its type is not, so it is set by reflection.
func AwaitUntil(end chan struct{}, f raft.Future) error {
	if !Refused(f) {
		fields := reflect.ValueOf(f).Elem()
		fields.FieldByIndex(shutdownField(fields.Type())).Set(reflect.ValueOf(end))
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
		panic(fmt.Sprintf("%s has no field ShutdownCh: adapt AwaitUntil to this version of hashicorp/raft", future))
	}
	shutdownFields.Store(future, field.Index)
	return field.Index
}

// Refused reports whether raft did not accept a request: its future is then a struct with the
// error, not a pointer.
func Refused(f raft.Future) bool { return reflect.TypeOf(f).Kind() == reflect.Struct }
