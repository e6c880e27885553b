package loadgen

import (
	"context"

	"github.com/neogan74/konsul/client"
)

// clientWorker is one caller of the Go client of a target.
type clientWorker struct{ target *HTTPTarget }

// Do implements Worker.
func (w clientWorker) Do(ctx context.Context, op *Op) (err error) {
	t := w.target
	var options []client.ReadOption
	if t.Stale {
		options = append(options, client.Stale())
	}
	key := t.KeyName(op.Key)
	switch op.Kind {
	case Put:
		_, err = t.Client.Put(ctx, key, op.Value)
	case Delete:
		_, err = t.Client.Delete(ctx, key)
	case Batch:
		items := make(map[string][]byte, len(op.Items))
		for _, item := range op.Items {
			items[t.KeyName(item.Key)] = item.Value
		}
		_, err = t.Client.BatchSet(ctx, items)
	case List:
		_, err = t.Client.ListEntries(ctx, client.ListOptions{Prefix: ListPrefix(key)}, options...)
	default:
		_, err = t.Client.Get(ctx, key, options...)
	}
	return err
}

// Close implements Worker. The connections belong to the target.
func (clientWorker) Close() error { return nil }
