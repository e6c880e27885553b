package restore

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/fsm/statecheck"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/internal/status"
)

// proposer puts a backup into the log: it takes a restore through upload and commit.
type proposer struct {
	apply   Apply
	id      string
	node    string
	choices Choices
	seq     uint64
	// enter is called at the start of the commit. checkSpace is called before it, because replicas
	// cannot refuse the entry. prepare follows checkSpace, with the index of the last piece.
	enter      func(state)
	checkSpace func(context.Context, Space) error
	prepare    func(context.Context, uint64)
	warn       func(msg string, args ...any)
	ctx        context.Context // of run, for Write
	lastStep   uint64          // the index of its entry; 0 before the BEGIN
}

// Choices are the client's options for one restore.
type Choices struct {
	// By has authorized the restore, and is required. Its entries use the share of Tenant.
	By     *acl.Identity
	Tenant fair.Tenant
	// StatedName is the name that the client has stated; see command.Header.StatedName.
	StatedName string
	// WithACL replaces the cluster's policies and tokens by those of the backup.
	WithACL bool
	// Footer has the size of the backup, so that a restore that cannot fit does not start. Without
	// it, the restore fails after the upload.
	Footer snapshot.Footer
}

func newProposer(id, node string, c Choices, apply Apply) *proposer {
	return &proposer{
		apply: apply, id: id, node: node, choices: c, warn: func(string, ...any) {},
		enter: func(state) {}, checkSpace: func(context.Context, Space) error { return nil },
		prepare: func(context.Context, uint64) {},
	}
}

// Propose restores src by proposals that apply makes, for callers without a Store. apply may
// repeat a step. It returns the index from which on the state is src's.
func Propose(ctx context.Context, src snapshot.Source, c Choices, node string, apply Apply) (uint64, error) {
	return newProposer(datadir.NewID(), node, c, apply).run(ctx, statecheck.Backup(src))
}

func (p *proposer) run(ctx context.Context, src snapshot.Source) (index uint64, err error) {
	p.ctx = ctx
	defer func() {
		if err != nil && p.lastStep > 0 && !errors.Is(err, status.ErrOutcomeUnknown) {
			p.abort()
		}
	}()
	footer, err := p.upload(src)
	if err != nil {
		return 0, err
	}
	if err := p.checkSpace(ctx, spaceAfterUpload(footer)); err != nil {
		return 0, err
	}
	p.prepare(ctx, p.lastStep)
	failpoint.Hit("restore.after-upload")
	if err := ctx.Err(); err != nil {
		return 0, fmt.Errorf("preparing the restore: %w", err)
	}
	// The clock is read last: the backup's cluster may have run during the upload.
	next, err := snapshot.NextIndex(src.Header(), time.Now(), p.warn)
	if err != nil {
		return 0, err
	}
	p.enter(commit)
	res, err := p.apply(ctx, &command.Restore{
		Step:    command.Restore_COMMIT,
		Id:      p.id,
		Chunks:  p.seq,
		Sha256:  footer.FileSum[:],
		WithAcl: p.choices.WithACL,
		Index:   next,
	}, p.choices)
	if err == nil {
		err = stepError(res)
	}
	if err != nil {
		return 0, fmt.Errorf("restoring: %w", err)
	}
	failpoint.Hit("restore.after-commit")
	return res.Index, nil
}

// upload reads all of src, checks it, and puts it into the log in pieces.
func (p *proposer) upload(src snapshot.Source) (snapshot.Footer, error) {
	if err := p.step(&command.Restore{Step: command.Restore_BEGIN, Node: p.node}); err != nil {
		return snapshot.Footer{}, err
	}
	failpoint.Hit("restore.after-begin")
	// The next piece is made while the previous one is proposed.
	var footer snapshot.Footer
	file, stop := backup.Pipe(func(pipe io.Writer) (err error) {
		w := bufio.NewWriterSize(pipe, command.MaxRestoreChunk)
		footer, err = snapshot.Copy(w, src)
		if err != nil {
			return err
		}
		return w.Flush()
	})
	_, err := io.CopyBuffer(p, file, make([]byte, command.MaxRestoreChunk))
	stop()
	return footer, err
}

// Write uploads the next piece.
func (p *proposer) Write(piece []byte) (int, error) {
	if err := p.step(&command.Restore{Step: command.Restore_CHUNK, Seq: p.seq, Data: piece}); err != nil {
		return 0, err
	}
	p.seq++
	failpoint.Hit("restore.after-piece")
	return len(piece), nil
}

func (p *proposer) step(m *command.Restore) error {
	m.Id = p.id
	res, err := p.apply(p.ctx, m, p.choices)
	if err == nil {
		err = stepError(res)
	}
	if err != nil {
		return fmt.Errorf("preparing the restore: %w", err)
	}
	p.lastStep = res.Index
	return nil
}

// abort removes the pieces. If it fails, removeLeftovers does it later. It does not depend on the
// client's token, whose deletion may be the reason for it.
func (p *proposer) abort() {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(p.ctx), 5*time.Second)
	defer cancel()
	_, _ = p.apply(ctx, &command.Restore{Step: command.Restore_ABORT, Id: p.id},
		Choices{By: upkeep, Tenant: p.choices.Tenant})
}

// ErrAccessChanged means that nothing was restored, because the identity in Choices.By has changed.
var ErrAccessChanged = errors.New("the token or one of its policies has changed")

// stepError makes an error of a result that is not OK.
func stepError(res *command.Result) error {
	switch res.Code {
	case command.Result_OK:
		return nil
	case command.Result_RESTORE_LOST:
		return fmt.Errorf("%w: another restore began meanwhile", status.ErrOverloaded)
	case command.Result_RESTORE_REFUSED:
		return fmt.Errorf("%w: its pieces did not arrive as they were sent", snapshot.ErrCorrupt)
	case command.Result_ACCESS_CHANGED:
		return ErrAccessChanged
	case command.Result_RESTORING:
		return fmt.Errorf("%w: a restore is being completed", status.ErrNotReady)
	default:
		return fmt.Errorf("step of a restore: %v", res.Code)
	}
}
