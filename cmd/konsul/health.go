package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/clientenv"
	"github.com/neogan74/konsul/cmd/konsul/internal/cli"
	"github.com/neogan74/konsul/internal/bounded"
	"github.com/neogan74/konsul/internal/localapi"
	"github.com/neogan74/konsul/internal/textfile"
)

// healthCommand asks a node whether it is ready, or alive, and returns the result as its exit
// status. It is for the health check of containers without curl.
func healthCommand() *cobra.Command {
	target := healthTarget{defaultFile: packageConfig}
	var timeout time.Duration
	var live bool
	var secure cli.Secure
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Exit with 0 if the node is ready, 1 if not",
		Long: "Check whether one node is ready, which means that it knows a leader and has\n" +
			"caught up. The exit status is 0 if it is ready, and 1 if not. Use --live to\n" +
			"decide on restarts, because a restart cannot bring back a leader.\n\n" +
			"Without an address, the command checks the node on this machine. It finds the\n" +
			"node through --config, the node's variables or /etc/konsul/konsul.yaml. It\n" +
			"ignores that file if you may not read it, and exits with 2 if it is invalid.\n" +
			"With HTTPS it does not verify the node's certificate, and presents it as the\n" +
			"client certificate.\n\n" +
			"A name with several IP addresses passes if one of them does.",
		Example: "  konsul health\n  konsul health --live\n  konsul health --http-addr 10.0.0.2:8500 --timeout 1s",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := target.client(secure)
			if err != nil {
				return &cli.ExitError{Code: exitUsage, Err: err}
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
			defer cancel()
			ask, state := client.Admin.Ready, "ready"
			if live {
				ask, state = client.Admin.Live, "alive"
			}
			askOne := func(ctx context.Context, node *client.Client) error { return ask(node.Admin(), ctx) }
			if err := askAny(ctx, c, askOne); err != nil {
				return &cli.ExitError{Code: exitFailed, Err: errors.New("not " + state + ": " + cli.Reason(err))}
			}
			fmt.Fprintln(cmd.OutOrStdout(), state)
			return nil
		},
	}
	cmd.Flags().StringVar(&target.addr, "http-addr", "", "API address [KONSUL_HTTP_ADDR]")
	cmd.Flags().StringVar(&target.configFile, "config", "",
		"configuration file of the node on this machine [KONSUL_CONFIG]")
	secure.Register(cmd.Flags())
	cli.DurationVar(cmd.Flags(), &timeout, "timeout", 3*time.Second, "how long to wait for the response")
	cmd.Flags().BoolVar(&live, "live", false, "ask whether the process responds, not whether the node is ready")
	return cmd
}

// askAny asks all IP addresses of c at once, and returns nil as soon as one passes.
func askAny(ctx context.Context, c *client.Client, ask func(context.Context, *client.Client) error) (failure error) {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	nodes := c.Cluster().Nodes(ctx)
	results := make(chan error, len(nodes))
	for _, node := range nodes {
		wg.Go(func() { results <- ask(ctx, node) })
	}
	for range nodes {
		err := <-results
		if err == nil {
			return nil
		}
		if failure == nil || client.IsUnreachable(failure) { // the reason of a node says more
			failure = err
		}
	}
	return failure
}

// packageConfig is the configuration file of the Debian package's node.
const packageConfig = "/etc/konsul/konsul.yaml"

// healthTarget selects the node that `konsul health` asks.
type healthTarget struct {
	addr, configFile string // the flags
	defaultFile      string // read if no configuration file is named
}

// client returns a client of the node.
func (h healthTarget) client(secure cli.Secure) (*client.Client, error) {
	node, findErr := h.find()
	trust, err := secure.Config()
	switch err := cmp.Or(findErr, err); {
	case err != nil:
		return nil, err
	case strings.Contains(node.Addr, ","):
		return nil, fmt.Errorf("health checks one node, but %s are several: choose one with --http-addr", node.Addr)
	case node.CertFile != "":
		trust = ownTLS(node.CertFile, node.KeyFile)
	}
	return client.New(client.Config{Addresses: []string{node.Addr}, FailFast: true, TLS: trust})
}

// find returns the node's endpoint. It has a certificate only for a node on this machine.
func (h healthTarget) find() (localapi.Endpoint, error) {
	if h.addr == "" && h.configFile != "" {
		return configuredEndpoint(h.configFile)
	}
	if addresses, err := clientenv.Addresses(h.addr); err != nil || addresses != nil {
		return localapi.Endpoint{Addr: strings.Join(addresses, ",")}, err
	}
	// The data directory comes first, so that a mistake in an edited configuration file does not
	// fail the health check of a running container.
	if dir := os.Getenv("KONSUL_DATA_DIR"); dir != "" {
		if node, err := localapi.Read(dir); err == nil {
			return node, nil
		}
	}
	// The user has not named the default file, so it is no error if only root can read it.
	_, err := bounded.ReadFile(h.defaultFile, textfile.Document)
	if err == nil && os.Getenv("KONSUL_CONFIG") == "" {
		return configuredEndpoint(h.defaultFile)
	}
	return configuredEndpoint("")
}

// ownTLS returns the TLS settings for the node on this machine. They do not verify the node's
// certificate, which may not have the local address, because no secret is sent. If the node
// requires a client certificate, it gets its own.
func ownTLS(certFile, keyFile string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12, InsecureSkipVerify: true,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			cert, certErr := textfile.Read(certFile, textfile.PEM)
			key, keyErr := textfile.Read(keyFile, textfile.PEM)
			pair, err := tls.X509KeyPair(cert, key)
			return &pair, cmp.Or(certErr, keyErr, err)
		},
	}
}
