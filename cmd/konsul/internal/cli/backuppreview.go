package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/snapshot"
)

// restorePreview describes a backup beside the cluster whose data it would replace.
type restorePreview struct {
	Backup      client.BackupInfo `json:"backup"`
	Cluster     replacedCluster   `json:"cluster"`
	SameCluster bool              `json:"same_cluster"`
}

type replacedCluster struct {
	ClusterID string `json:"cluster_id"`
	Nodes     int    `json:"nodes"`
	Keys      uint64 `json:"keys"`
	Services  uint64 `json:"services"`
}

func (r *clusterRestore) dryRun(o client.RestoreOptions) error {
	p, err := r.preview(o)
	if err != nil {
		return err
	}
	out := r.cmd.OutOrStdout()
	if r.f.json {
		return printJSON(out, p)
	}
	if err := p.print(out, time.Now()); err != nil {
		return err
	}
	_, err = fmt.Fprintln(out, "This dry run has changed nothing.")
	return err
}

// confirm shows the preview and asks whether to continue.
func (r *clusterRestore) confirm(o client.RestoreOptions) error {
	p, err := r.preview(o)
	out := r.cmd.ErrOrStderr()
	switch {
	case lacksDryRun(err):
		_, err = fmt.Fprintln(out, "The restore replaces all data of the cluster by that of the backup,\n"+
			"which a node of this earlier version cannot describe.")
	case err == nil:
		err = p.print(out, time.Now())
	}
	if err != nil {
		return err
	}
	fmt.Fprint(out, r.effects(), gentlerWays)
	return Confirm(r.cmd, out)
}

// lacksDryRun reports whether a node may have refused dry_run as an unknown field or parameter. The
// faults of a backup have other codes, and any other bad request also fails the restore itself.
func lacksDryRun(err error) bool { return errors.Is(err, client.ErrBadRequest) }

// formatTime bounds the request for the log format, which a restore does not depend on.
const formatTime = 5 * time.Second

// effects promises a way back only if the log format shows that every member keeps the replaced
// data.
func (r *clusterRestore) effects() string {
	ctx, cancel := context.WithTimeout(r.cmd.Context(), min(r.f.timeout, formatTime))
	defer cancel()
	s, err := r.c.Cluster().Status(ctx)
	if err != nil || s.Format < logformat.V7 {
		return restoreEffects + noWayBack
	}
	return restoreEffects + wayBack
}

func (r *clusterRestore) preview(o client.RestoreOptions) (restorePreview, error) {
	b, err := r.describeBackup(o)
	if err != nil {
		return restorePreview{}, err
	}
	ctx, cancel := context.WithTimeout(r.cmd.Context(), r.f.timeout)
	defer cancel()
	s, err := r.c.Cluster().Status(ctx)
	if err != nil {
		return restorePreview{}, err
	}
	h, err := r.c.Admin().Health(ctx)
	if err != nil {
		return restorePreview{}, err
	}
	cluster := replacedCluster{
		ClusterID: s.ClusterID, Nodes: len(s.Peers), Keys: h.Persistence.NumKeys, Services: h.Persistence.NumServices,
	}
	return restorePreview{Backup: b, Cluster: cluster, SameCluster: b.ClusterID == s.ClusterID}, nil
}

// describeBackup describes the state that the files lead to. It asks the node only about files
// that the command cannot read.
func (r *clusterRestore) describeBackup(o client.RestoreOptions) (client.BackupInfo, error) {
	if r.chain != nil {
		return describe("", r.chain.Header, snapshot.Footer{}).BackupInfo, nil
	}
	o.DryRun = true
	result, err := r.request(o)
	return result.Backup, err
}

func (p restorePreview) print(out io.Writer, now time.Time) error {
	b, c := p.Backup, p.Cluster
	origin := "ANOTHER CLUSTER"
	if p.SameCluster {
		origin = "this cluster"
	}
	age := roundedAge(int64(now.Sub(b.CreatedAt).Seconds())) + " ago"
	if b.CreatedAt.After(now.Add(time.Second)) {
		age = "ahead of this machine's clock"
	}
	fmt.Fprintf(out, "The restore replaces all data of the cluster (nodes: %d) by that of the backup:\n", c.Nodes)
	return table(out, [][]string{
		{"", "CLUSTER", "BACKUP"},
		{"cluster", c.ClusterID, fmt.Sprintf("%s (%s)", readable([]byte(b.ClusterID)), origin)},
		{"time", "now", fmt.Sprintf("%s (%s)", b.CreatedAt.UTC().Format(time.RFC3339), age)},
		{"keys", number(c.Keys), number(b.Keys)},
		{"services", number(c.Services), number(b.Services)},
	})
}
