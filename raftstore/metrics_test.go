package raftstore_test

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/raftstore"
)

// scrapingRegistry is scraped after each registration.
type scrapingRegistry struct{ *prometheus.Registry }

func (r scrapingRegistry) Register(c prometheus.Collector) error {
	if err := r.Registry.Register(c); err != nil {
		return err
	}
	_, err := r.Gather()
	return err
}

func TestOpenWithoutARegistryAndDuringScrapes(t *testing.T) {
	t.Parallel()
	for _, reg := range []prometheus.Registerer{nil, scrapingRegistry{prometheus.NewRegistry()}} {
		store, err := raftstore.Open(raftstore.Config{DataDir: t.TempDir(), BindAddr: "127.0.0.1:0", Registerer: reg})
		require.NoError(t, err)
		require.NoError(t, store.Close())
	}
}
