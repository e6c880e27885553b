//go:build !windows

package main

import (
	"fmt"

	gometrics "github.com/hashicorp/go-metrics/compat"
	gometricsprom "github.com/hashicorp/go-metrics/compat/prometheus"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
)

// newMetrics returns this node's registry, with the metrics of the Go runtime, the process and the
// Raft library.
func newMetrics() (*prometheus.Registry, error) {
	reg := prometheus.NewRegistry()
	reg.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	// hashicorp/raft reports to the global sink of the package compat. Expiration 0 keeps idle
	// series, which would otherwise disappear after a minute. The names begin with hashicorp_raft_,
	// so they differ from ours.
	sink, err := gometricsprom.NewPrometheusSinkFrom(gometricsprom.PrometheusOpts{
		Registerer: reg,
		Name:       "hashicorp_raft",
	})
	if err != nil {
		return nil, fmt.Errorf("registering Raft's metrics: %w", err)
	}
	opts := gometrics.DefaultConfig("hashicorp")
	opts.EnableHostname, opts.EnableRuntimeMetrics = false, false
	// These metrics time each step of each message, including the heartbeats that confirm reads.
	// Computing their quantiles costs more than the steps themselves.
	opts.BlockedPrefixes = []string{"hashicorp.raft.net.", "hashicorp.raft.rpc.processHeartbeat"}
	if _, err := gometrics.NewGlobal(opts, sink); err != nil {
		return nil, fmt.Errorf("starting Raft's metrics: %w", err)
	}
	return reg, nil
}
