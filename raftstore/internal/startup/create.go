package startup

import (
	"context"
	"errors"
	"io"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/security/encryption"
)

// Create writes an empty log, a term and a snapshot to a locked data directory. write writes the
// snapshot's data. A start builds the engine from it, unless the engine has that state.
func Create(o Options, keys *encryption.Directory, meta *raft.SnapshotMeta, write func(io.Writer) error) error {
	logs, err := OpenLog(o, keys)
	if err != nil {
		return err
	}
	err = logs.SetTerm(meta.Term)
	err = errors.Join(err, logs.Close())
	if err != nil {
		return err
	}
	failpoint.Hit("offline.after-log")
	snapshots, err := openSnapshots(o, keys)
	if err != nil {
		return err
	}
	_, names := raft.NewInmemTransport("") // only encodes addresses
	sink, err := snapshots.Create(meta.Version, meta.Index, meta.Term, meta.Configuration,
		meta.ConfigurationIndex, names)
	if err != nil {
		return err
	}
	if err := write(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	failpoint.Hit("offline.before-close")
	return sink.Close()
}

// UntilDone returns w, which fails when ctx has ended.
func UntilDone(ctx context.Context, w io.Writer) io.Writer { return &untilDone{ctx, w} }

type untilDone struct {
	ctx context.Context
	w   io.Writer
}

func (u *untilDone) Write(b []byte) (int, error) {
	if err := u.ctx.Err(); err != nil {
		return 0, err
	}
	return u.w.Write(b)
}
