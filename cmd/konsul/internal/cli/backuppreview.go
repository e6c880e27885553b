package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/snapshot"
)

// restorePreview describes a backup beside the cluster whose data it would replace. Cluster and
// SameCluster are nil if the token lacks cluster: read, which a restore does not need.
type restorePreview struct {
	Backup      client.BackupInfo `json:"backup"`
	Cluster     *replacedCluster  `json:"cluster,omitzero"`
	SameCluster *bool             `json:"same_cluster,omitzero"`
}

type replacedCluster struct {
	ClusterID string `json:"cluster_id"`
	Nodes     int    `json:"nodes"`
	Keys      uint64 `json:"keys"`
	Services  uint64 `json:"services"`
}

func (r *clusterRestore) dryRun(o client.RestoreOptions) error {
	p, err := r.preview(o)
	if lacksDryRun(err) {
		return explainAs(err, "backup restore: "+Reason(err)+"; if the node is of an earlier version, it cannot "+
			"describe a backup: name a file on this machine, with --key-file if it is encrypted")
	}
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
	if o.WithACL {
		fmt.Fprintln(out, "The backup's tokens and policies replace the cluster's. Your token can become invalid,\n"+
			"and you then need one of the backup, also to take the restore back.")
	}
	fmt.Fprint(out, r.effects(), gentlerWays)
	return Confirm(r.cmd, out)
}

// lacksDryRun reports whether a node may have refused dry_run as an unknown field or parameter. The
// faults of a backup have other codes, and any other bad request also fails the restore itself.
func lacksDryRun(err error) bool { return errors.Is(err, client.ErrBadRequest) }

// formatTime bounds the request for the log format, which no command depends on.
const formatTime = 5 * time.Second

// knownFormat returns the format of the cluster's log; 0 if the node does not tell it.
func (c *connection) knownFormat(cmd *cobra.Command, of *client.Client) uint32 {
	ctx, cancel := context.WithTimeout(cmd.Context(), min(c.timeout, formatTime))
	defer cancel()
	s, _ := of.Cluster().Status(ctx)
	return s.Format
}

// effects promises an undo only if the log format shows that all members keep the replaced data.
func (r *clusterRestore) effects() string {
	if r.f.knownFormat(r.cmd, r.c) < logformat.V7 {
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
	if errors.Is(err, client.ErrForbidden) {
		return restorePreview{Backup: b}, nil
	}
	if err != nil {
		return restorePreview{}, err
	}
	h, err := r.c.Admin().Health(ctx)
	if err != nil {
		return restorePreview{}, err
	}
	cluster := &replacedCluster{
		ClusterID: s.ClusterID, Nodes: len(s.Peers), Keys: h.Persistence.NumKeys, Services: h.Persistence.NumServices,
	}
	return restorePreview{Backup: b, Cluster: cluster, SameCluster: new(b.ClusterID == s.ClusterID)}, nil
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
	nodes, origin := "unknown", "perhaps ANOTHER CLUSTER"
	id, keys, services := "unknown without `cluster: read`", "unknown", "unknown"
	if c != nil {
		nodes, origin = strconv.Itoa(c.Nodes), "ANOTHER CLUSTER"
		id, keys, services = c.ClusterID, number(c.Keys), number(c.Services)
		if *p.SameCluster {
			origin = "this cluster"
		}
	}
	age := roundedAge(int64(now.Sub(b.CreatedAt).Seconds())) + " ago"
	if b.CreatedAt.After(now.Add(time.Second)) {
		age = "ahead of this machine's clock"
	}
	fmt.Fprintf(out, "The restore replaces all data of the cluster (nodes: %s) by that of the backup:\n", nodes)
	return table(out, [][]string{
		{"", "CLUSTER", "BACKUP"},
		{"cluster", id, fmt.Sprintf("%s (%s)", readable([]byte(b.ClusterID)), origin)},
		{"time", "now", fmt.Sprintf("%s (%s)", b.CreatedAt.UTC().Format(backup.TimeLayout), age)},
		{"keys", keys, number(b.Keys)},
		{"services", services, number(b.Services)},
	})
}
