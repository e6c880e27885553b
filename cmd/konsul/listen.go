//go:build !windows

package main

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/neogan74/konsul/cmd/konsul/internal/config"
	"github.com/neogan74/konsul/raftstore"
)

// listenAPI opens the API's port; the error names the options to change.
func listenAPI(cfg config.HTTP) (net.Listener, error) {
	addr := net.JoinHostPort(cfg.Host, strconv.Itoa(cfg.Port))
	l, err := net.Listen("tcp", addr)
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return nil, fmt.Errorf("address %s for the API is in use by another process: choose another with --port (http.port, KONSUL_PORT) or stop that one", addr)
	case err != nil:
		return nil, fmt.Errorf("listening on the API address %s (http.host, http.port): %w", addr, err)
	}
	return l, nil
}

// maxConnections returns the limit for connections. It leaves half of the process's file
// descriptors to the engine and the log, which could not work without them.
func maxConnections() int {
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		return defaultConnections
	}
	return int(min(files.Cur/2, mostConnections))
}

// maxSecureConnections lowers a limit of connections for HTTPS. An idle connection takes 42 KB,
// and all of them may take a third of Go's memory limit.
func maxSecureConnections(limit int, heap int64) int {
	return int(min(int64(limit), max(heap/(128<<10), 1024)))
}

const (
	defaultConnections = 4096
	// mostConnections is enough for all requests and watches that the API allows at the same time.
	mostConnections = 1 << 14
)

// explainOpen adds the option to change to an error of opening the store.
func explainOpen(cfg *config.Result, err error) error {
	var dns *net.DNSError
	var op *net.OpError
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return fmt.Errorf("address %s for Raft is in use by another process: choose another with --raft-bind-addr (raft.bind_addr, KONSUL_RAFT_BIND_ADDR) or stop that one", cfg.Raft.BindAddr)
	case errors.As(err, &dns), errors.As(err, &op):
		return fmt.Errorf("%w (raft.bind_addr is %s)", err, cfg.Raft.BindAddr)
	case errors.Is(err, raftstore.ErrLocked):
		return fmt.Errorf("%w; stop it or choose another directory with --data-dir (persistence.data_dir, KONSUL_DATA_DIR)", err)
	case errors.Is(err, fs.ErrPermission):
		return explainPermission(cfg, err)
	case errors.Is(err, raftstore.ErrBadConfig):
		return fmt.Errorf("%w: %w", config.ErrInvalid, err)
	}
	return err
}

// apiAddr returns the address on which the API listens.
func (n *node) apiAddr() string { return n.listener.Addr().String() }

// advertisedAPI returns the address of this API for other nodes. If it listens on all addresses and
// none is configured (only allowed for a single node), that is the loopback address.
func (n *node) advertisedAPI() string {
	if n.cfg.HTTP.AdvertiseAddr != "" {
		return n.scheme() + n.cfg.HTTP.AdvertiseAddr
	}
	return n.localAPI()
}

// allowedHosts returns the host names of this API in the configuration. Other nodes usually have
// the same join addresses, and one of them may be a name for all nodes.
func (n *node) allowedHosts() []string {
	names := append([]string{n.cfg.HTTP.Host}, n.cfg.HTTP.AllowedHosts...)
	for _, addr := range append([]string{n.cfg.HTTP.AdvertiseAddr}, n.cfg.Raft.Join...) {
		if !strings.Contains(addr, "://") {
			addr = "//" + addr
		}
		if u, err := url.Parse(addr); err == nil {
			names = append(names, u.Hostname())
		}
	}
	return names
}

// localAPI returns the address of the API on this machine.
func (n *node) localAPI() string {
	_, port, _ := net.SplitHostPort(n.apiAddr())
	return n.scheme() + reachable(n.cfg.HTTP.Host, port)
}

func absolute(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		return abs
	}
	return path
}

// noteAddress writes the address file for `konsul health` in a container, which does not see a port
// that comes from a flag or the configuration file.
func (n *node) noteAddress() {
	if n.cfg.InMemory() {
		return
	}
	path := filepath.Join(n.cfg.Persistence.DataDir, addressFile)
	lines := n.localAPI() + "\n"
	if n.certs != nil {
		lines += absolute(n.cfg.TLS.CertFile) + "\n" + absolute(n.cfg.TLS.KeyFile) + "\n"
	}
	if err := os.WriteFile(path, []byte(lines), 0o600); err != nil {
		n.log.Warn("writing the API's address for `konsul health`", "error", err)
	}
}
