package compare

import (
	"context"
	crand "crypto/rand"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/neogan74/konsul/bench/loadgen"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/test/harness"
)

// filler writes keys with their values in one request.
type filler func(ctx context.Context, keys []string, values [][]byte) error

func konsulFiller(a access, address string) (filler, error) {
	c, err := client.New(client.Config{Addresses: []string{address}, TLS: a.tls, Token: a.token})
	return func(ctx context.Context, keys []string, values [][]byte) error {
		items := make(map[string][]byte, len(keys))
		for i, key := range keys {
			items[key] = values[i]
		}
		_, err := c.BatchSet(ctx, items)
		return err
	}, err
}

func etcdFiller(a access, address string) filler {
	a.client = &http.Client{Transport: &http.Transport{TLSClientConfig: a.tls, MaxIdleConnsPerHost: 64}}
	return func(ctx context.Context, keys []string, values [][]byte) error {
		puts := make([]any, len(keys))
		for i, key := range keys {
			puts[i] = map[string]any{"requestPut": map[string][]byte{"key": []byte(key), "value": values[i]}}
		}
		return a.request(ctx, http.MethodPost, a.scheme()+address+"/v3/kv/txn", map[string]any{"success": puts}, nil)
	}
}

func benchKey(i int) string { return fmt.Sprintf("bench/%010d", i) }

func randomValue(rnd *rand.ChaCha8, size int) []byte {
	value := make([]byte, size)
	_, _ = rnd.Read(value) // never fails
	return value
}

// randomValues returns a function that returns a new random value. It is safe for concurrent use.
func randomValues(size int) func(key uint64) []byte {
	return func(uint64) []byte {
		value := make([]byte, size)
		_, _ = crand.Read(value) // never fails
		return value
	}
}

// fill writes every key of d once, in batches of at most most keys, several at a time.
func fill(ctx context.Context, set filler, most int, d dataset) error {
	const streams = 4
	keys := int(d.keys)
	valueSize := d.valueSize
	batch := max(1, min(most, 800_000/(valueSize+len(d.padding)+50)))
	begin := time.Now()
	var wg sync.WaitGroup
	errs := make([]error, streams)
	for w := range streams {
		rnd := rand.NewChaCha8([32]byte{byte(w)})
		wg.Go(func() {
			for from := w * batch; from < keys && errs[w] == nil; from += streams * batch {
				var names []string
				var values [][]byte
				for k := from; k < min(from+batch, keys); k++ {
					names = append(names, fmt.Sprintf("%s%s%010d", keyPrefix, d.padding, int(d.first)+k))
					value := randomValue(rnd, valueSize)
					if d.compressible {
						clear(value[valueSize/16:])
					}
					values = append(values, value)
				}
				errs[w] = set(ctx, names, values)
				// writing twice does no harm
				for tries := 1; errs[w] != nil && tries < 10 && ctx.Err() == nil; tries++ {
					harness.Hold(ctx, time.Second)
					errs[w] = set(ctx, names, values)
				}
			}
		})
	}
	wg.Wait()
	if d.versions <= 1 {
		fmt.Fprintf(os.Stderr, "loaded %d keys of %d bytes in %v\n",
			keys, valueSize, time.Since(begin).Round(time.Millisecond))
	}
	return errors.Join(errs...)
}

// preload writes every key of d once.
func preload(ctx context.Context, d dataset, s system) error {
	var set filler
	most := 128 // etcd's limit for a transaction
	switch s := s.(type) {
	case *konsul:
		most, d.padding = 1000, s.padding
		var err error
		set, err = konsulFiller(s.access, s.leader)
		if err != nil {
			return err
		}
	case *etcd:
		user, err := s.logIn(ctx)
		if err != nil {
			return err
		}
		set, d.padding = etcdFiller(user, s.leader), s.padding
	}
	return fill(ctx, set, most, d)
}

// putEach writes every key with the client of the load.
func putEach(ctx context.Context, d dataset, s system, addresses []string, value func(key uint64) []byte) error {
	target, err := s.connect(addresses, clientOptions{})
	if err != nil {
		return err
	}
	defer target.Close()
	const streams = 64
	var wg sync.WaitGroup
	errs := make([]error, streams)
	for i := range streams {
		var w loadgen.Worker
		w, errs[i] = target.NewWorker(ctx, i)
		if errs[i] != nil {
			break
		}
		wg.Go(func() {
			defer w.Close()
			for key := uint64(i); key < d.keys && errs[i] == nil; key += streams {
				errs[i] = w.Do(ctx, &loadgen.Op{Kind: loadgen.Put, Key: d.first + key, Value: value(key)})
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}
