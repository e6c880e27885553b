package compare

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/neogan74/konsul/client"
)

// withClient calls use with a new client of one member.
func (k *konsul) withClient(address string, use func(*client.Client) error) error {
	c, err := client.New(client.Config{Addresses: []string{address}, TLS: k.tls, Token: k.management})
	if err != nil {
		return err
	}
	defer c.CloseIdleConnections()
	return use(c)
}

func (k *konsul) read(ctx context.Context, address, key string) ([]byte, error) {
	return k.send(ctx, http.MethodGet, address+"/v1/kv/"+key+"?raw&stale", nil)
}

func (k *konsul) download(ctx context.Context, w io.Writer) error {
	return k.withClient(k.leader, func(c *client.Client) error {
		return c.Backups().Download(ctx, w, client.BackupOptions{})
	})
}

// admit has nothing to prepare, because a node asks to join by itself. Its id is its host.
func (k *konsul) admit(ctx context.Context, host string) (func() error, error) {
	return func() error {
		return k.withClient(k.leader, func(c *client.Client) error { return c.Cluster().Leave(ctx, host) })
	}, nil
}

func (e *etcd) read(ctx context.Context, address, key string) ([]byte, error) {
	request := struct {
		Key          []byte `json:"key"`
		Serializable bool   `json:"serializable"`
	}{[]byte(key), true}
	var response struct{ Kvs []struct{ Value []byte } }
	if err := e.call(ctx, address, "kv/range", request, &response); err != nil {
		return nil, err
	}
	if len(response.Kvs) == 0 {
		return nil, errors.New("the key does not exist")
	}
	return response.Kvs[0].Value, nil
}

// download writes the same file as `etcdctl snapshot save`. It ends with a hash, so etcdutl refuses
// the file if the stream has ended early.
func (e *etcd) download(ctx context.Context, w io.Writer) error {
	response, err := e.open(ctx, http.MethodPost, e.scheme()+e.leader+"/v3/maintenance/snapshot", nil, 0)
	if err != nil {
		return err
	}
	defer response.Close()
	for decoder := json.NewDecoder(response); decoder.More(); {
		var piece struct{ Result struct{ Blob []byte } }
		if err := decoder.Decode(&piece); err != nil {
			return err
		}
		if _, err := w.Write(piece.Result.Blob); err != nil {
			return err
		}
	}
	return nil
}

// admit repeats its request, which etcd refuses until all members have been connected for 5 s.
func (e *etcd) admit(ctx context.Context, host string) (func() error, error) {
	request := map[string][]string{"peerURLs": {e.scheme() + host + ":2380"}}
	var response struct{ Member struct{ ID string } }
	err := e.ready(ctx, func() error { return e.call(ctx, e.leader, "cluster/member/add", request, &response) })
	if err != nil {
		return nil, fmt.Errorf("adding the member %s: %w", host, err)
	}
	return func() error { return e.call(ctx, e.leader, "cluster/member/remove", response.Member, nil) }, nil
}
