package compare

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/pprof"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/neogan74/konsul/client"
)

// profile starts CPU profiles of the nodes and of this process, for a load that lasts for d. finish
// saves them, and the heap profiles of the nodes, in files whose paths begin with prefix.
func (k *konsul) profile(ctx context.Context, prefix string, d time.Duration) (finish func() error, err error) {
	if err := os.MkdirAll(filepath.Dir(prefix), 0o755); err != nil {
		return nil, err
	}
	var own bytes.Buffer
	if err := pprof.StartCPUProfile(&own); err != nil {
		return nil, err
	}
	var nodes errgroup.Group
	for i, address := range k.members(0) {
		role := "-leader"
		if i > 0 {
			role = fmt.Sprint("-follower", i)
		}
		nodes.Go(func() error { return k.profileNode(ctx, address, prefix+role, d) })
	}
	return func() error {
		pprof.StopCPUProfile()
		return errors.Join(nodes.Wait(), os.WriteFile(prefix+"-load.cpu", own.Bytes(), 0o644))
	}, nil
}

func (k *konsul) profileNode(ctx context.Context, address, prefix string, d time.Duration) error {
	c, err := client.New(client.Config{Addresses: []string{address}, TLS: k.tls, Token: k.management})
	if err != nil {
		return err
	}
	defer c.CloseIdleConnections()
	cpu, err := c.Admin().Profile(ctx, "profile", max(int(d.Seconds()), 1))
	if err != nil {
		return fmt.Errorf("taking a CPU profile of %s: %w", address, err)
	}
	heap, err := c.Admin().Profile(ctx, "heap", 0)
	if err != nil {
		return fmt.Errorf("taking a heap profile of %s: %w", address, err)
	}
	return errors.Join(os.WriteFile(prefix+".cpu", cpu, 0o644), os.WriteFile(prefix+".heap", heap, 0o644))
}
