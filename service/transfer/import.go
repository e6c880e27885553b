package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/admission"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/kv"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/request"
)

// ImportOptions configures an import.
type ImportOptions struct {
	// Prefix, if not empty, selects the keys to import. All other records are only validated.
	Prefix []byte
	// OnConflict also applies to a service or a node, but only for keys is its test atomic with the
	// write. From only concerns keys.
	kv.LoadOptions
}

func (o *ImportOptions) check(c *request.Caller) error {
	switch {
	case !slices.Contains([]wire.Conflict{wire.Overwrite, wire.Skip, wire.FailOnConflict}, o.OnConflict):
		return apierror.BadRequest("on_conflict must be overwrite, skip or fail")
	case c.IdempotencyKey != "":
		return apierror.BadRequest("remove the Idempotency-Key header: an import takes several writes, " +
			"and it is safe to repeat")
	}
	return apierror.CheckPrefix("prefix", o.Prefix)
}

// Import calls read, which passes the records of a document to the Importer until its context ends.
// It runs as a job and needs data: write. Checks that a node runs also need checks: write.
//
// The records are applied in chunks while they arrive, so an import takes the memory of one chunk.
// The keys are one change; see kv.Load. An error has the numbers of the records that were applied.
// The import may be repeated.
func (t *Transfer) Import(
	ctx context.Context, c *request.Caller, o ImportOptions, read func(context.Context, *Importer) error,
) (wire.Imported, error) {
	if err := cmp.Or(o.check(c), request.Require(c, permission.On(acl.Data, acl.Write))); err != nil {
		return wire.Imported{}, err
	}
	leave, err := request.TakeSlot(c, admission.TransferJob)
	if err != nil {
		return wire.Imported{}, err
	}
	defer leave()
	job, cancel := request.LongContext(ctx, c) // no timeout: a document can have any length
	defer cancel(nil)
	defer c.Ticket().ExtendDeadlines(0) // the response gets a deadline of its own

	im := &Importer{c: c, w: request.NewChunkWriter(ctx, job, t.backend, c), nodeID: t.backend.NodeID(), options: o}
	out, err := t.keys.Load(job, c, im.w, o.LoadOptions, func(keys *kv.Loader) error {
		im.keys = keys
		return read(job, im)
	})
	out.Services, out.UpdatedServices, out.Nodes = im.result.Services, im.result.UpdatedServices, im.result.Nodes
	out.Skipped += im.result.Skipped
	if err == nil && len(o.Prefix) > 0 && !im.matched {
		err = apierror.BadRequest("no key of the document begins with %q: check the prefix",
			apierror.ClipName(o.Prefix))
	}
	if errors.Is(err, context.Canceled) {
		err = cmp.Or(apierror.Ended(job), err)
	}
	if err != nil {
		return out, im.failure(ctx, out.ImportResult, err)
	}
	request.SetPosition(c, request.Position{
		Index:  max(im.w.LastIndex(), t.backend.Published()),
		Leader: t.backend.Leader().ID,
	})
	return out, nil
}

// Importer takes the records of one import. It must not be used after an error.
type Importer struct {
	c       *request.Caller
	w       *request.ChunkWriter
	nodeID  string // of this node
	options ImportOptions
	// result counts the services and nodes that are applied, or that a dry run would apply.
	result wire.ImportResult

	keys *kv.Loader
	// matched is set once a key has the prefix.
	matched bool
	seen    keysSeen
	// seenInstances has "SERVICE/ID" for each instance.
	seenInstances keysSeen
	// state has the nodes of the cluster, and nodes the imported ones by name. Both are nil until
	// they are needed.
	state *registry.State
	nodes map[string]*record.Node
}

// apply proposes a command, unless this is a dry run. A refused command is an error.
func (im *Importer) apply(m proto.Message) (*command.Result, error) {
	if im.options.DryRun {
		return nil, nil
	}
	res, err := im.w.Apply(m)
	if err == nil && res.Code != command.Result_OK {
		err = apierror.OfResult(m, res)
	}
	return res, err
}

// failure adds the progress of the import to an error.
func (im *Importer) failure(ctx context.Context, done wire.ImportResult, err error) error {
	if errors.Is(err, apierror.ErrClientGone) {
		return err
	}
	e := *apierror.Of(ctx, err)
	if im.w.LastIndex() == 0 && !im.options.DryRun {
		done.Keys = 0 // unchanged keys would look like a partial import
	}
	e.KV = new(done.Keys)
	e.Services = new(done.Services)
	e.Skipped = new(done.Skipped)
	counts := fmt.Sprintf("%d keys and %d services", done.Keys, done.Services)
	if done.Nodes > 0 {
		e.Nodes = new(done.Nodes)
		counts = fmt.Sprintf("%d nodes, %s", done.Nodes, counts)
	}
	switch {
	case e.Code == "outcome_unknown":
		e.Text += fmt.Sprintf("; %s were imported, and up to %d more may have been", counts, command.MaxOps)
	case im.w.LastIndex() == 0:
		e.Text += "; nothing was imported"
	default:
		e.Text += "; " + counts + " were imported before"
	}
	if !im.options.DryRun {
		im.w.NameUnfinished(&e)
	}
	return &e
}
