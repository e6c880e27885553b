package cli

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/backup"
)

func backupList(f *kvFlags, keys *keyFile) *cobra.Command {
	return &cobra.Command{
		Use:   "list [SOURCE]",
		Short: "List the backups of a node, a directory or a bucket",
		Long: "List the times that a restore can reach from SOURCE, which is a directory or\n" +
			"s3://BUCKET/PREFIX. Without SOURCE, list the node's backup directory, its\n" +
			"scheduled backups, and the data that restores have replaced (before-restore-*).\n\n" +
			"The list shows missing files. To find damaged files, use `konsul backup\n" +
			"verify`.",
		Example: "  konsul backup list\n" +
			"  konsul backup list s3://backups/konsul\n" +
			"  konsul backup list --http-addr 127.0.0.1:8502 --json",
		Args: args(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				return explain("backup list", f.listSource(cmd, keys, args[0]))
			}
			return f.run(cmd, "backup list", func(c *client.Client) error {
				list, err := c.Backups().List(cmd.Context())
				if err != nil {
					return err
				}
				if f.json {
					return printJSON(cmd.OutOrStdout(), list)
				}
				return printBackups(cmd, list)
			})
		},
	}
}

func (f *kvFlags) listSource(cmd *cobra.Command, keys *keyFile, location string) error {
	_, all, unreadable, err := scanSource(cmd, keys, location)
	if err != nil {
		return err
	}
	if f.json {
		return printJSON(cmd.OutOrStdout(), struct {
			Ranges     []backup.Range      `json:"ranges"`
			Unreadable []backup.Unreadable `json:"unreadable,omitempty"`
		}{all.Ranges(), unreadable})
	}
	if len(all) == 0 {
		fmt.Fprintln(cmd.ErrOrStderr(),
			"konsul: warning: the source has no backups; compare it with backup.destination")
	}
	return printRanges(cmd.OutOrStdout(), rangesOf(all))
}

func printBackups(cmd *cobra.Command, list client.BackupList) error {
	for _, u := range list.Unreadable {
		warnUnreadable(cmd, u.Path, u.Error)
	}
	rows := [][]string{{"MADE AT", "INDEX", "SINCE", "KEYS", "BYTES", "PATH"}}
	for _, b := range list.Backups {
		since := "-"
		if b.Since > 0 {
			since = number(b.Since)
		}
		rows = append(rows, []string{
			b.CreatedAt.UTC().Format(backup.TimeLayout), number(b.Index), since, number(b.Keys),
			fmt.Sprint(b.SizeBytes), readable([]byte(b.Path)),
		})
	}
	out := cmd.OutOrStdout()
	d := list.Destination
	if len(list.Backups) > 0 || d == nil {
		if err := table(out, rows); err != nil || d == nil {
			return err
		}
		fmt.Fprintln(out)
	}
	fmt.Fprintf(out, "Scheduled backups in %s:\n", readable([]byte(d.Location)))
	if d.Error != "" {
		fmt.Fprintf(cmd.ErrOrStderr(), "konsul: warning: %s\n", readable([]byte(d.Error)))
	}
	return printRanges(out, d.Ranges)
}

func rangesOf(all backup.Catalog) (ranges []client.BackupRange) {
	for _, r := range all.Ranges() {
		ranges = append(ranges, client.BackupRange(r))
	}
	return ranges
}

func printRanges(out io.Writer, ranges []client.BackupRange) error {
	rows := [][]string{{"CLUSTER", "FROM", "TO", "INDEX", "INCREMENTS", "SIZE", "CHAIN"}}
	for _, r := range ranges {
		state := "complete"
		if r.Broken {
			state = "broken: an earlier file is missing"
		}
		cluster := r.ClusterID
		if r.Timeline != "" {
			cluster += "/" + r.Timeline
		}
		rows = append(rows, []string{
			readable([]byte(cluster)), r.From.Format(backup.TimeLayout), r.To.Format(backup.TimeLayout),
			number(r.ToIndex), fmt.Sprint(r.Increments), size(r.SizeBytes), state,
		})
	}
	return table(out, rows)
}
