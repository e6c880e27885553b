package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/security/certs"
	"github.com/neogan74/konsul/internal/textfile"
)

// The names of the files of a certificate authority.
const (
	authorityCert = "ca.pem"
	authorityKey  = "ca-key.pem"
)

// certFlags have the directory of certificates, and whether to replace them.
type certFlags struct {
	dir   string
	force bool
}

func tlsCommand() *cobra.Command {
	return group("tls", "Create certificates for HTTPS",
		"Create certificates for HTTPS on the API, if you have no certificate authority of your own.",
		tlsAuthority(), tlsCert())
}

func tlsAuthority() *cobra.Command {
	var f certFlags
	cmd := &cobra.Command{
		Use:   "ca",
		Short: "Create a certificate authority",
		Long: "Create a private certificate authority that is valid for 10 years. Give\n" +
			"`ca.pem` to clients and nodes. Keep `ca-key.pem` away from the nodes, because\n" +
			"anyone who has it can impersonate them.",
		Example: "  konsul tls ca -o certs",
		Args:    args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			pair, err := certs.NewAuthority()
			if err == nil {
				err = f.write(authorityCert, authorityKey, pair)
			}
			if err != nil {
				return explain("tls ca", err)
			}
			fmt.Fprintf(cmd.OutOrStdout(),
				"Created %s and %s. Next: `konsul tls cert NAME -o %s`, with the names and addresses of each node.\n",
				f.path(authorityCert), f.path(authorityKey), wire.ShellQuote(f.dir))
			return nil
		},
	}
	f.register(cmd)
	return cmd
}

func tlsCert() *cobra.Command {
	var f certFlags
	var forClient bool
	var days int
	cmd := &cobra.Command{
		Use:   "cert NAME...",
		Short: "Create a certificate for a node or a client",
		Long: "Create a certificate that is signed by the authority in the same directory.\n" +
			"List all host names and IP addresses of the node. The command adds localhost,\n" +
			"and names the files after the first name: `NAME.pem` and `NAME-key.pem`.",
		Example: "  konsul tls cert node1.example 10.0.0.1 -o certs\n  konsul tls cert --client backup -o certs",
		Args:    args(1, 100),
		RunE: func(cmd *cobra.Command, names []string) error {
			for _, name := range names {
				if len(strings.TrimPrefix(name, "*.")) > 251 || !certName.MatchString(name) {
					return usage(cmd, "%q is neither a host name nor an IP address", name)
				}
			}
			if forClient && len(names) > 1 {
				return usage(cmd, "give only one name with --client")
			}
			if days < 1 || days > 100_000 { // more would soon overflow a Duration
				return usage(cmd, "--days %d: it must be at least 1, and at most 100000", days)
			}
			file := strings.Replace(names[0], "*", "_wildcard", 1)
			cert, key := file+".pem", file+"-key.pem"
			pair, err := f.issue(names, forClient, time.Duration(days)*24*time.Hour)
			if err == nil {
				err = f.write(cert, key, pair)
			}
			if err != nil {
				return explain("tls cert", err)
			}
			next := "On the node set tls.cert_file and tls.key_file to them; give clients KONSUL_CACERT=" +
				f.path(authorityCert)
			if forClient {
				next = "On the nodes set tls.client_ca_file to " + f.path(authorityCert) +
					"; give the client KONSUL_CLIENT_CERT and KONSUL_CLIENT_KEY"
			} else if slices.Contains(names, "node.konsul") {
				next = "On the node with raft.node_id " + names[0] + " set tls.peer.cert_file and tls.peer.key_file " +
					"to them, and tls.peer.ca_file to " + f.path(authorityCert)
			}
			fmt.Fprintf(cmd.OutOrStdout(), "Created %s and %s, valid for %d days. %s.\n",
				f.path(cert), f.path(key), days, next)
			return nil
		},
	}
	f.register(cmd)
	cmd.Flags().BoolVar(&forClient, "client", false, "create a client certificate")
	cmd.Flags().IntVar(&days, "days", 365, "how long it is valid")
	return cmd
}

// certName is a host name, with or without a leading *., or an IP address. It is part of a file's
// name.
var certName = regexp.MustCompile(`^(\*\.)?[A-Za-z0-9_:][A-Za-z0-9._:-]*$`)

func (f *certFlags) register(cmd *cobra.Command) {
	cmd.Flags().StringVarP(&f.dir, "out", "o", ".", "directory of the authority and the certificates")
	cmd.Flags().BoolVar(&f.force, "force", false, "replace files that exist")
	cmd.SetFlagErrorFunc(flagError)
}

func (f *certFlags) path(name string) string { return filepath.Join(f.dir, name) }

func (f *certFlags) issue(names []string, forClient bool, age time.Duration) (certs.Pair, error) {
	var ca certs.Pair
	var err error
	ca.Cert, err = textfile.Read(f.path(authorityCert), textfile.PEM)
	if err == nil {
		ca.Key, err = textfile.Read(f.path(authorityKey), textfile.PEM)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return certs.Pair{}, fmt.Errorf("there is no certificate authority in %s: "+
			"create one with `konsul tls ca -o %s`", f.dir, wire.ShellQuote(f.dir))
	}
	if err != nil {
		return certs.Pair{}, err
	}
	authority, err := certs.ParseAuthority(ca)
	if err != nil {
		return certs.Pair{}, fmt.Errorf("reading the authority in %s: %w", f.dir, err)
	}
	if forClient {
		return authority.Client(names[0], age)
	}
	return authority.Server(names, age)
}

// write writes both files or none, unless the disk fails in between. A node that reads them
// meanwhile detects that they do not match, and keeps its old ones until they do.
func (f *certFlags) write(cert, key string, p certs.Pair) error {
	if err := os.MkdirAll(f.dir, 0o700); err != nil {
		return err
	}
	root, err := os.OpenRoot(f.dir)
	if err != nil {
		return err
	}
	defer root.Close()
	for _, name := range []string{cert, key} {
		if _, err := root.Lstat(name); err == nil && !f.force {
			return fmt.Errorf("%s exists and is left as it is; --force replaces it", f.path(name))
		}
	}
	for _, file := range []struct {
		name string
		text []byte
		mode fs.FileMode
	}{{key, p.Key, 0o600}, {cert, p.Cert, 0o644}} {
		content := bytes.NewReader(file.text)
		if _, err := writeAtomically(root, file.name, file.mode, f.force, content.WriteTo); err != nil {
			return err
		}
	}
	return nil
}
