package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/clientenv"
	"github.com/neogan74/konsul/consul/migrate"
	"github.com/neogan74/konsul/internal/repository"
)

// The environment variables for the secret of Consul's token, as Consul's own commands have them.
const (
	envConsulToken     = "CONSUL_HTTP_TOKEN"
	envConsulTokenFile = "CONSUL_HTTP_TOKEN_FILE"
)

// consulImport has the flags of `konsul import --from-consul`.
type consulImport struct {
	address, state  string
	delete, withACL bool
}

// addConsulImport lets `konsul import` copy from a running Consul. file has the flags that both
// sources share.
func addConsulImport(cmd *cobra.Command, file *fileImport) {
	cmd.Use += " | --from-consul URL"
	cmd.Short += ", or from a running Consul"
	cmd.Long += "\n\n" +
		"With --from-consul, copy the keys, nodes, services and checks of a running\n" +
		"Consul. See\n" +
		repository.URL + "docs/migration.md.\n" +
		"The connection to Consul uses these variables:\n\n" +
		"  CONSUL_HTTP_TOKEN_FILE, CONSUL_HTTP_TOKEN, CONSUL_HTTP_SSL, CONSUL_CACERT,\n" +
		"  CONSUL_CLIENT_CERT, CONSUL_CLIENT_KEY, CONSUL_TLS_SERVER_NAME\n\n" +
		"The report begins with what needs action. It lists the data that is not\n" +
		"copied, such as locks, sessions, intentions and prepared queries.\n\n" +
		"A first import without --on-conflict asks on a terminal if it would overwrite\n" +
		"keys. It prints the command that reverts the keys: an undo, or a rollback if\n" +
		"they took several transactions. So does a later import that overwrites keys.\n" +
		"With the same --state, reverted keys are not copied again.\n\n" +
		"If an entry cannot be copied, the import names it, continues, and exits with\n" +
		"status 1. Examples are a value above 512 KiB, a key that is not UTF-8, and a\n" +
		"service with a slash in its name. An earlier copy stays, even with --delete. A\n" +
		"dry run does not find the services and nodes that Konsul would refuse. The\n" +
		"status is also 1 if Consul's token may read only a part of the data, which\n" +
		"Consul reports from version 1.11 on.\n\n" +
		"With --state, later imports keep the keys that you have changed in Konsul. If\n" +
		"a key has changed on both sides, an explicit --on-conflict decides. Services\n" +
		"always get Consul's version. A state file belongs to one Consul and one\n" +
		"cluster, and needs the permission `cluster: read`.\n\n" +
		"Nodes that have a host agent are not copied, and finding them needs `checks:\n" +
		"read`. --delete replaces such a node if its lease has expired and its Consul\n" +
		"agent is alive. The services of a node with a server's name are refused."
	cmd.Example += "\n" +
		"  konsul import --from-consul http://consul:8500 --with-acl --dry-run\n" +
		"  konsul import --from-consul http://consul:8500 --state copied.json"
	i := &consulImport{}
	i.register(cmd)
	cmd.Args = i.args
	fromFile := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if i.address == "" {
			return fromFile(cmd, args)
		}
		o := file.options
		copying := migrate.Options{Prefix: o.Prefix, DryRun: o.DryRun, Message: o.Message}
		if cmd.Flags().Changed("on-conflict") {
			copying.OnConflict = o.OnConflict
		}
		return i.run(cmd, &file.kvFlags, copying, file.yes)
	}
}

func (i *consulImport) register(cmd *cobra.Command) {
	cmd.Flags().StringVar(&i.address, "from-consul", "",
		"copy from the Consul that has its API at this address, in place of a FILE")
	cmd.Flags().StringVar(&i.state, "state", "",
		"with --from-consul: state file that records the copied keys, so that the next import copies only changes")
	cmd.Flags().BoolVar(&i.withACL, "with-acl", false,
		"with --from-consul: also copy the policies, and the tokens with their secrets")
	cmd.Flags().BoolVar(&i.delete, "delete", false,
		"with --state: also delete the keys, services, nodes and (with --with-acl) tokens and policies "+
			"that an earlier import copied and Consul no longer has")
}

// args checks the arguments of the command: a file, unless the data comes from Consul.
func (i *consulImport) args(cmd *cobra.Command, given []string) error {
	if i.address != "" {
		if len(given) > 0 {
			return usage(cmd, "%s and --from-consul exclude each other", given[0])
		}
		if i.delete && i.state == "" {
			return usage(cmd, "--delete needs --state: it deletes only keys and services that an earlier import copied")
		}
		return nil
	}
	if i.state != "" || i.delete || i.withACL {
		return usage(cmd, "--with-acl, --state and --delete are for --from-consul")
	}
	return args(1, 1)(cmd, given)
}

// source returns the Consul to copy from, with the settings that its own commands take from the
// environment.
func (i *consulImport) source(cmd *cobra.Command) (*migrate.Source, error) {
	settings, err := clientenv.LoadTLS(
		clientenv.Var("CONSUL_CACERT"), clientenv.Var("CONSUL_CLIENT_CERT"), clientenv.Var("CONSUL_CLIENT_KEY"),
		clientenv.Text("CONSUL_TLS_SERVER_NAME"),
	)
	if err != nil {
		return nil, usage(cmd, "certificates of Consul: %w", err)
	}
	wantsHTTPS, err := strconv.ParseBool(cmp.Or(clientenv.Text("CONSUL_HTTP_SSL"), "false"))
	if err != nil {
		return nil, usage(cmd, "CONSUL_HTTP_SSL must be true or false")
	}
	address, err := migrate.ParseAddress(i.address, wantsHTTPS || settings != nil)
	if err != nil {
		return nil, usage(cmd, "--from-consul: %w", err)
	}
	token := clientenv.Text(envConsulToken)
	if os.Getenv(envConsulTokenFile) != "" {
		token, err = clientenv.ReadSecret(clientenv.Var(envConsulTokenFile))
		if err != nil {
			return nil, usage(cmd, "%w", err)
		}
	}
	needed := "a token that may read everything"
	if i.withACL {
		needed = "a management token of Consul" // reading secrets needs acl = "write"
	}
	return &migrate.Source{
		Address: address,
		Token:   token,
		HTTP:    migrate.NewHTTP(settings),
		OnRetry: retryReporter(cmd.ErrOrStderr()),
		Name:    "Consul",
		Advice:  "give " + needed + " in " + envConsulTokenFile + " or " + envConsulToken,
	}, nil
}

// run copies the keys and prints what was done, also after an error or an interrupt.
func (i *consulImport) run(cmd *cobra.Command, f *kvFlags, o migrate.Options, yes bool) error {
	from, err := i.source(cmd)
	if err != nil {
		return err
	}
	return f.stream(cmd, "import from "+from.Address.Host, func(c *client.Client) error {
		line := newProgressLine(cmd.ErrOrStderr())
		o.Delete = i.delete
		o.WithACL = i.withACL
		catalog, err := f.catalog(cmd)
		if err != nil {
			return err
		}
		o.Catalog = catalog
		first := i.isFirstPass()
		if first && o.OnConflict == "" && !o.DryRun && !yes && interactive(cmd) {
			if err := confirmCopy(cmd, from, c, o); err != nil {
				return err
			}
		}
		defer interruptible(cmd)() // the current transaction completes
		o.Progress = func(done, all uint64) { line.show("copying: %d of %d keys", done, all) }
		report, err := i.copy(cmd, from, c, o)
		line.clear()
		if errors.Is(err, context.Canceled) {
			err = errors.New("interrupted; import again to continue")
		}
		keys := report.Keys + report.Unchanged + report.Deleted
		handled := keys + report.Refused.Count + report.Policies.Copied + report.Tokens.Copied
		if err != nil && handled == 0 {
			return err
		}
		if err == nil && report.Keys+report.Unchanged+report.Skipped == 0 {
			hintPattern(cmd, o.Prefix)
			// With a state file, the import follows a prefix that may be empty for a while.
			if o.Prefix != "" && i.state == "" && handled == 0 && !report.Filtered {
				return usage(cmd, "no key in Consul begins with --prefix %q", o.Prefix)
			}
		}
		result := copyResult{Report: report}
		if first || report.Overwritten.Count > 0 { // a loop of imports would print one for each change
			result.Undo = undoOfCopy(cmd, report, o.Prefix)
		}
		return errors.Join(err, result.print(cmd, f, o.DryRun))
	})
}

// isFirstPass reports whether no earlier import has copied keys. Only a first pass overwrites keys
// by default, so a loop of imports asks at most once.
func (i *consulImport) isFirstPass() bool {
	last, err := os.Open(i.state)
	if err != nil {
		return true // copy reports a file that cannot be read
	}
	defer last.Close()
	return migrate.IsFirstPass(last)
}

// confirmCopy compares the keys, and asks if some would be overwritten.
func confirmCopy(cmd *cobra.Command, from *migrate.Source, to *client.Client, o migrate.Options) error {
	line := newProgressLine(cmd.ErrOrStderr())
	o.Progress = func(done, all uint64) { line.show("comparing: %d of %d keys", done, all) }
	o.DryRun, o.WithACL, o.Catalog = true, false, nil
	plan, err := migrate.Copy(cmd.Context(), from, to, o)
	line.clear()
	if err != nil || plan.Overwritten.Count == 0 {
		return err
	}
	var text strings.Builder
	describeOverwritten(&text, plan.Overwritten)
	describeCounts(&text, plan, true)
	fmt.Fprint(cmd.ErrOrStderr(), text.String())
	return Confirm(cmd, cmd.ErrOrStderr())
}

// catalog returns the target for services.
func (c *connection) catalog(cmd *cobra.Command) (*migrate.Source, error) {
	cfg, err := c.config()
	if err != nil {
		return nil, err
	}
	cfg.OnRetry = retryReporter(cmd.ErrOrStderr())
	return migrate.CatalogOf(cfg)
}

// copy copies the data from Consul. It uses the file of --state, if there is one.
func (i *consulImport) copy(
	cmd *cobra.Command, from *migrate.Source, to *client.Client, o migrate.Options,
) (report migrate.Report, err error) {
	if i.state == "" {
		return migrate.Copy(cmd.Context(), from, to, o)
	}
	status, err := to.Cluster().Status(cmd.Context())
	if err != nil {
		return report, fmt.Errorf("asking for the id of the cluster, for --state: %w", err)
	}
	o.Cluster = status.ClusterID
	last, err := os.Open(i.state)
	switch {
	case err == nil:
		defer last.Close()
		o.Last = last
	case !errors.Is(err, fs.ErrNotExist):
		return report, err
	}
	if o.DryRun {
		report, err = migrate.Copy(cmd.Context(), from, to, o)
		return report, i.aboutState(err)
	}
	var failed error
	_, err = writeTo(cmd, i.state, true, func(w io.Writer) (int64, error) {
		o.State = w
		report, failed = migrate.Copy(cmd.Context(), from, to, o)
		if errors.Is(failed, migrate.ErrState) {
			return 0, failed // the file stays as it is
		}
		return 0, nil
	})
	if err != nil {
		return report, i.aboutState(err)
	}
	return report, failed
}

// aboutState adds the name of the file to an error about it.
func (i *consulImport) aboutState(err error) error {
	if errors.Is(err, migrate.ErrState) {
		return fmt.Errorf("--state %s: %w", i.state, err)
	}
	return err
}
