package proxies

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

func TestKeysKeepTheirNames(t *testing.T) {
	harness.Parallel(t)
	c := startCluster(t, 1)
	keys := []string{
		"a/b", "a//b", "a/./b", "a/c/../b", "a%2Fb", "/a", "a/", ".", "../../x", "a b?c#d+e", "\x00", "\n\xff",
	}
	for _, s := range append(recommended(t), nginxDefaults(t)) {
		ctx := testkit.Context(t)
		through := c.client(t, s.start(t, c.addresses...).url)
		for _, key := range keys {
			_, err := through.Put(ctx, key, []byte(key), client.CAS(0))
			require.NoError(t, err, "%s: %q", s.name, key)
		}
		for _, key := range keys {
			for _, reader := range []*client.Client{c.direct, through} {
				entry, err := reader.Get(ctx, key)
				require.NoError(t, err, "%s: %q", s.name, key)
				require.Equal(t, key, string(entry.Value), s.name)
			}
			existed, err := through.Delete(ctx, key)
			require.NoError(t, err, "%s: %q", s.name, key)
			require.True(t, existed, "%s: %q", s.name, key)
		}
	}
}

// These requests fail with the defaults of nginx.
func TestTheGuideLetsEveryRequestPass(t *testing.T) {
	harness.Parallel(t)
	c := startCluster(t, 1)
	c.fill(t, 8)
	for _, s := range recommended(t) {
		p := s.start(t, c.addresses...)
		ctx := testkit.Context(t)
		for _, key := range []string{"a//b/../" + s.name, strings.Repeat("\xff", client.MaxKeyLen)} {
			response, err := p.send(ctx, c.secret, http.MethodPut, harness.KeyPath(key), []byte(s.name))
			require.NoError(t, err)
			require.NoError(t, response.Want(http.StatusOK), s.name)
			entry, err := c.direct.Get(ctx, key)
			require.NoError(t, err, s.name)
			require.Equal(t, s.name, string(entry.Value))
		}
		file := filepath.Join(t.TempDir(), "backup")
		_, err := c.konsul(t, p, "backup", "save", file)
		require.NoError(t, err)
		_, err = c.konsul(t, p, "backup", "restore", "--yes", file)
		require.NoError(t, err)
	}
}

// fill stores n values of 512 KiB that compress badly.
func (c *cluster) fill(t *testing.T, n int) {
	t.Helper()
	for i := range n {
		_, err := c.direct.Put(testkit.Context(t), fmt.Sprint("large/", i), []byte(harness.Text(512<<10)))
		require.NoError(t, err)
	}
}

func TestAHostAgentAndTheBenchmarkWorkBelowAPath(t *testing.T) {
	harness.Parallel(t)
	c := startCluster(t, 1)
	p := nginxDefaults(t).start(t, c.addresses...)
	agent := c.StartHostAgent("web-1", "--servers", p.url, "--token-file", writeFile(t, c.secret))
	ctx := testkit.Context(t)
	_, err := c.client(t, agent.HTTP).Put(ctx, "a//b", []byte("v"))
	require.NoError(t, err)
	_, err = c.direct.Get(ctx, "a//b")
	require.NoError(t, err)
	testkit.Eventually(t, "the host to be in the catalog", func() error {
		response, err := agent.As(c.secret).Get(ctx, "/v1/catalog/nodes")
		if err == nil && !strings.Contains(string(response.Body), "web-1") {
			err = fmt.Errorf("the nodes are %s", response.Body)
		}
		return err
	})

	_, err = c.konsul(t, p, "bench", "--single-requests", "--requests", "10", "--clients", "1")
	require.NoError(t, err)
}

func TestStaleReadsPassWithoutALeader(t *testing.T) {
	harness.Parallel(t)
	c := startCluster(t, 3)
	survivor := c.Leader()
	_, err := c.client(t, survivor.HTTP).Put(testkit.Context(t), "k", []byte("v"))
	require.NoError(t, err)
	c.Other(survivor).Kill9()
	c.Other(survivor).Kill9()
	for _, s := range []settings{haproxy(t), nginx(t)} {
		p := s.start(t, c.addresses...)
		testkit.Until(t, "no node to be ready", func() bool {
			response, err := p.send(testkit.Context(t), "", http.MethodGet, "/health/ready", nil)
			return err == nil && response.Status != http.StatusOK
		})
		// Meanwhile HAProxy checks every node several times.
		testkit.Consistently(t, 4*time.Second, func() error {
			_, err := c.konsul(t, p, "kv", "get", "k", "--stale")
			return err
		})
	}
}

// Each proxy gets as many idle reads as there are nodes. With a default wait above a minute, these
// would make nginx avoid all nodes.
func TestIdleBlockingReadsEndInTime(t *testing.T) {
	testkit.Long(t)
	c := startCluster(t, 3)
	written, err := c.direct.Put(testkit.Context(t), "k", nil)
	require.NoError(t, err)
	native := fmt.Sprint("/kv/k?index=", written.ModifyIndex)
	consul := "/v1" + native + "&wait=65s"
	var wg sync.WaitGroup
	for s, target := range map[settings]string{nginxDefaults(t): native, nginx(t): consul, haproxy(t): consul} {
		p := s.start(t, c.addresses...)
		for range c.Nodes {
			wg.Go(func() {
				response, err := p.send(t.Context(), c.secret, http.MethodGet, target, nil)
				if assert.NoError(t, err, s.name) {
					assert.Equal(t, http.StatusOK, response.Status, s.name)
				}
			})
		}
	}
	wg.Wait()
}
