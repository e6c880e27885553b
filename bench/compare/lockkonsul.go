package compare

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/neogan74/konsul/client"
)

func (k *konsul) logIndex(ctx context.Context) (uint64, error) {
	c, err := client.New(client.Config{Addresses: []string{k.leader}})
	if err != nil {
		return 0, err
	}
	defer c.CloseIdleConnections()
	var meta client.Meta
	if _, err := c.Get(ctx, keyPrefix, client.WithMeta(&meta)); !errors.Is(err, client.ErrNotFound) {
		return 0, fmt.Errorf("reading the index from a missing key: %w", err)
	}
	return meta.Index, nil
}

func (k *konsul) contender(_ context.Context, id int) (Contender, error) {
	c := &konsulContender{
		address: k.addresses[id%len(k.addresses)],
		v1:      k.kind == "konsul-v1",
		http:    &http.Client{Transport: &http.Transport{}},
	}
	var err error
	c.client, err = client.New(client.Config{Addresses: []string{c.address}, HTTPClient: c.http})
	return c, err
}

// konsulContender uses the Go client's lock. With a kept session it sends plain HTTP requests,
// and on /v1 the requests of Consul's client.
type konsulContender struct {
	address string
	v1      bool
	http    *http.Client
	client  *client.Client
	session string
	renewed time.Time
}

// WithLock implements Contender.
func (c *konsulContender) WithLock(ctx context.Context, key string, keepSession bool, work func()) error {
	if !keepSession && !c.v1 {
		lock, err := c.client.Lock(ctx, key, client.LockOptions{TTL: LockTTL, Value: []byte{}})
		if err != nil {
			return err
		}
		work()
		return lock.Unlock(ctx)
	}
	if err := c.prepareSession(ctx); err != nil {
		return err
	}
	if err := c.acquire(ctx, key); err != nil {
		return err
	}
	work()
	if err := c.client.Release(ctx, key, c.session); err != nil || keepSession {
		return err
	}
	return c.endSession(ctx)
}

// prepareSession creates the session, or renews it as often as the clients do. Its TTL is longer
// than theirs, because nothing renews it during a wait.
func (c *konsulContender) prepareSession(ctx context.Context) error {
	if time.Since(c.renewed) < LockTTL/3 {
		return nil
	}
	c.renewed = time.Now()
	if c.session != "" {
		return c.client.RenewSession(ctx, c.session)
	}
	s, err := c.client.CreateSession(ctx, client.SessionSpec{TTL: time.Hour})
	c.session = s.ID
	return err
}

func (c *konsulContender) endSession(ctx context.Context) error {
	session := c.session
	c.session = ""
	c.renewed = time.Time{}
	return c.client.DestroySession(ctx, session)
}

func (c *konsulContender) acquire(ctx context.Context, key string) error {
	if !c.v1 {
		_, _, err := c.send(ctx, http.MethodPut, "/kv/"+key+"?wait=10m&acquire="+c.session)
		return err
	}
	for index := "0"; ; {
		entry, next, err := c.send(ctx, http.MethodGet, "/v1/kv/"+key+"?index="+index)
		if err != nil {
			return err
		}
		index = next
		if strings.Contains(entry, `"Session"`) {
			continue
		}
		won, _, err := c.send(ctx, http.MethodPut, "/v1/kv/"+key+"?acquire="+c.session)
		if err != nil || strings.HasPrefix(won, "true") {
			return err
		}
	}
}

// send returns the body and Consul's index. A missing key is no error.
func (c *konsulContender) send(ctx context.Context, method, target string) (body, index string, err error) {
	req, err := http.NewRequestWithContext(ctx, method, c.address+target, http.NoBody)
	if err != nil {
		return "", "", err
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return "", "", err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK && (resp.StatusCode != http.StatusNotFound || method != http.MethodGet) {
		err = fmt.Errorf("%s %s: %s: %s", method, target, resp.Status, b)
	}
	return string(b), resp.Header.Get("X-Consul-Index"), err
}

// Close implements Contender.
func (c *konsulContender) Close() error {
	defer c.http.CloseIdleConnections()
	if c.session == "" {
		return nil
	}
	return c.endSession(context.Background())
}
