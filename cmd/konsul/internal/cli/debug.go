package cli

import (
	"archive/tar"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/repository"
)

// debugOptions are the flags of konsul debug.
type debugOptions struct {
	kvFlags
	seconds int
	trace   bool
}

func debugCommand() *cobra.Command {
	o := &debugOptions{}
	cmd := &cobra.Command{
		Use:   "debug [FILE]",
		Short: "Save profiles, metrics, status and configuration of all nodes",
		Long: "Save the profiles, metrics, status and configuration of all nodes in a new\n" +
			"archive, by default `konsul-debug-TIME.tar.gz`. The archive has addresses and\n" +
			"paths, but no secrets, keys, values or logs. See\n" +
			repository.URL + "docs/overload.md#diagnose-a-slow-node.\n\n" +
			"The command needs `cluster: write`, and works without a leader. If a node\n" +
			"fails, `errors.txt` lists the missing files, and the exit status is still 0.\n" + memberHelp,
		Example: "  konsul debug\n  konsul debug --seconds 30 --trace slow.tar.gz",
		Args:    args(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if o.seconds < 1 || o.seconds > 60 {
				return usage(cmd, "--seconds %d: it must be from 1 to 60", o.seconds)
			}
			path := "konsul-debug-" + time.Now().UTC().Format("20060102-150405") + ".tar.gz"
			if len(args) == 1 {
				path = args[0]
			}
			return o.stream(cmd, "debug", func(c *client.Client) error { return o.save(cmd, c, path) })
		},
	}
	o.register(cmd, defaultTimeout)
	cmd.Flags().BoolVar(&o.json, "json", false, "print JSON")
	cmd.Flags().IntVar(&o.seconds, "seconds", 10, "duration of the CPU profile, from 1 to 60")
	cmd.Flags().BoolVar(&o.trace, "trace", false, "also record an execution trace of one second")
	return cmd
}

// save writes the archive. The failure of a node is no error, because the rest is still useful. For
// the same reason an interrupt only ends the collection.
func (o *debugOptions) save(cmd *cobra.Command, c *client.Client, path string) error {
	defer interruptible(cmd)()
	nodes, err := allNodes(cmd.Context(), c)
	if err != nil {
		return err
	}
	var failures []string
	_, err = writeTo(cmd, path, false, func(w io.Writer) (int64, error) {
		if !o.json {
			fmt.Fprintf(cmd.ErrOrStderr(), "profiling for %d s\n", o.seconds)
		}
		a := newArchive(w)
		byNode := make([][]string, len(nodes))
		var wg sync.WaitGroup
		for i, n := range nodes {
			wg.Go(func() { byNode[i] = o.collect(cmd.Context(), c, n, a) })
		}
		wg.Wait()
		failures = slices.Concat(byNode...)
		if len(failures) > 0 {
			text := strings.Join(failures, "\n") + "\n"
			a.add("errors.txt", []byte(text))
			if !o.json || path == "-" {
				fmt.Fprint(cmd.ErrOrStderr(), "the archive is incomplete:\n", text)
			}
		}
		return 0, a.close()
	})
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s exists: choose another name", path)
	}
	if err != nil || path == "-" {
		return err
	}
	return o.done(cmd, map[string]any{"path": path, "errors": append([]string{}, failures...)}, "wrote "+path)
}

// collect adds the files of one node, and returns a line for each failure.
func (o *debugOptions) collect(ctx context.Context, c *client.Client, n clusterNode, a *archive) (failures []string) {
	node, err := o.findMember(ctx, c, n.clusterID, n.Peer)
	if err != nil {
		return []string{n.ID + ": " + Reason(err)}
	}
	ctx, cancel := context.WithTimeout(ctx, o.timeout+time.Duration(o.seconds)*time.Second)
	defer cancel()
	add := func(name string) func([]byte, error) {
		return func(data []byte, err error) {
			if err != nil {
				failures = append(failures, n.ID+": "+name+": "+Reason(err))
				return
			}
			a.add("node-"+url.PathEscape(n.ID)+"/"+name, data) // an id must not lead out of the directory
		}
	}
	add("status.json")(indented(node.Cluster().Status(ctx)))
	add("health.json")(indented(node.Admin().Health(ctx)))
	add("config.yaml")(node.Admin().Config(ctx))
	add("goroutine.pprof")(node.Admin().Profile(ctx, "goroutine", 0))
	add("heap.pprof")(node.Admin().Profile(ctx, "heap", 0))
	add("metrics-before.txt")(node.Admin().Metrics(ctx))
	add("cpu.pprof")(node.Admin().Profile(ctx, "profile", o.seconds))
	add("metrics-after.txt")(node.Admin().Metrics(ctx))
	if o.trace {
		add("trace.out")(node.Admin().Profile(ctx, "trace", 1))
	}
	return failures
}

func indented(v any, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	return json.MarshalIndent(v, "", "  ")
}

// clusterNode is a node with the id of its cluster; "" = it is in none.
type clusterNode struct {
	client.Peer
	clusterID string
}

// allNodes returns the nodes that respond at the client's addresses and their members, sorted by
// id. It needs no leader.
func allNodes(ctx context.Context, c *client.Client) (nodes []clusterNode, err error) {
	first, err := c.Cluster().Status(ctx)
	if err != nil {
		return nil, err
	}
	var members []clusterNode
	for _, s := range survey(ctx, c, first) {
		nodes = append(nodes, clusterNode{client.Peer{ID: s.NodeID, APIAddress: s.APIAddress}, s.ClusterID})
		for _, p := range s.Peers {
			members = append(members, clusterNode{p, s.ClusterID})
		}
	}
	nodes = append(nodes, members...) // a node's own status takes precedence
	slices.SortStableFunc(nodes, func(a, b clusterNode) int { return strings.Compare(a.ID, b.ID) })
	return slices.CompactFunc(nodes, func(a, b clusterNode) bool { return a.ID == b.ID }), nil
}

// archive writes tar.gz. add is safe for concurrent use, and close returns its first error.
type archive struct {
	mu   sync.Mutex
	gzip *gzip.Writer
	tar  *tar.Writer
	err  error
}

func newArchive(w io.Writer) *archive {
	z := gzip.NewWriter(w)
	return &archive{gzip: z, tar: tar.NewWriter(z)}
}

func (a *archive) add(name string, data []byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.err == nil {
		a.err = a.tar.WriteHeader(&tar.Header{
			Name:    "konsul-debug/" + name,
			Mode:    0o600,
			Size:    int64(len(data)),
			ModTime: time.Now(),
		})
	}
	if a.err == nil {
		_, a.err = a.tar.Write(data)
	}
}

func (a *archive) close() error {
	return cmp.Or(a.err, a.tar.Close(), a.gzip.Close())
}

func clusterLogLevel(f *kvFlags) *cobra.Command {
	var only string
	cmd := &cobra.Command{
		Use:   "log-level [LEVEL]",
		Short: "Show or set the log level of all nodes",
		Long: "Show the log level of all nodes, or set it to trace, debug, info, warn or\n" +
			"error. The level lasts until a restart or SIGHUP. The command needs `cluster:\n" +
			"write`, and works without a leader.\n\n" + memberHelp,
		Example:   "  konsul cluster log-level\n  konsul cluster log-level debug --node node2",
		Args:      args(0, 1),
		ValidArgs: wire.LogLevels,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 && !slices.Contains(wire.LogLevels, args[0]) {
				return usage(cmd, "unknown level %q; the levels are %s", args[0], strings.Join(wire.LogLevels, ", "))
			}
			return f.run(cmd, "cluster log-level", func(c *client.Client) error {
				nodes, err := allNodes(cmd.Context(), c)
				if err != nil {
					return err
				}
				nodes = slices.DeleteFunc(nodes, func(n clusterNode) bool { return only != "" && n.ID != only })
				if len(nodes) == 0 {
					return fmt.Errorf("member %w; see `konsul cluster status`", client.ErrNotFound)
				}
				return f.logLevels(cmd, c, nodes, strings.Join(args, ""))
			})
		},
	}
	cmd.Flags().StringVar(&only, "node", "", "only the node with this id")
	return cmd
}

// logLevels sets the level unless it is "", and prints a line for each node. A node that fails does
// not stop the others.
func (f *kvFlags) logLevels(cmd *cobra.Command, c *client.Client, nodes []clusterNode, level string) error {
	levels := make([]string, len(nodes))
	errs := make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() {
			switch node, err := f.findMember(cmd.Context(), c, n.clusterID, n.Peer); {
			case err != nil:
				errs[i] = err
			case level == "":
				levels[i], errs[i] = node.Admin().LogLevel(cmd.Context())
			default:
				levels[i] = level
				errs[i] = node.Admin().SetLogLevel(cmd.Context(), level)
			}
		})
	}
	wg.Wait()
	var failures []string
	for i, n := range nodes {
		if errs[i] != nil {
			failures = append(failures, n.ID+": "+Reason(errs[i]))
			continue
		}
		result := map[string]any{"node_id": n.ID, "level": levels[i]}
		if err := f.done(cmd, result, n.ID+": "+levels[i]); err != nil {
			return err
		}
	}
	if len(failures) > 0 {
		return errors.New(strings.Join(failures, "; "))
	}
	return nil
}
