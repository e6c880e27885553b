package client_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/neogan74/konsul/client"
)

// exampleNode replaces a running node, so that the examples run anywhere.
func exampleNode() *httptest.Server {
	return httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch cmp.Or(r.URL.Query().Get("method"), r.Method) + " " + r.URL.Path {
		case "GET /kv/app/config":
			io.WriteString(w, `{"key":"app/config","value":"on","create_index":7,"modify_index":9,"flags":0}`)
		case "PUT /kv/app/config":
			io.WriteString(w, `{"message":"key set","key":"app/config","modify_index":12,"create_index":7}`)
		case "GET /kv":
			w.Header().Set("X-Konsul-Index", "9")
			io.WriteString(w, `{"keys":["app/config","app/name"],"next":null}`)
		case "POST /txn":
			if body, _ := io.ReadAll(r.Body); bytes.Contains(body, []byte("lock_index")) {
				io.WriteString(w, `{"succeeded":true,"index":22,"results":[{"op":"set","key":"api/plan"}]}`)
				return
			}
			io.WriteString(w, `{"succeeded":false,"index":13,"results":[{"op":"get","key":"lock","found":true,`+
				`"value":"you","create_index":4,"modify_index":4,"flags":0}]}`)
		case "GET /watch":
			if r.URL.Query().Has("state") {
				io.WriteString(w, "event: reset\ndata: {\"index\":9}\n\n")
				io.WriteString(w, "event: put\ndata: {\"key\":\"db/password\",\"value\":\"secret\"}\n\n")
				io.WriteString(w, "event: put\ndata: {\"key\":\"db/user\",\"value\":\"shop\"}\n\n")
				io.WriteString(w, "id: 9-a1\nevent: synced\ndata: {\"index\":9,\"last\":true}\n\n")
				return
			}
			w.Header().Set("X-Konsul-Index", "9")
			const entry = `{"key":"app/config","value":"on","create_index":7,"modify_index":12,"flags":0}`
			io.WriteString(w, "id: 12\nevent: put\ndata: "+entry+"\n\n")
		case "POST /sessions":
			w.WriteHeader(http.StatusCreated)
			io.WriteString(w, `{"id":"a1b2","ttl":"10s","modify_index":20}`)
		case "PUT /kv/leader/api":
			io.WriteString(w, `{"modify_index":21,"create_index":5,"lock_index":21,"session":"a1b2"}`)
		case "GET /kv/leader/api":
			<-r.Context().Done() // a real node responds when the lock has another holder
		case "PUT /sessions/a1b2/renew", "DELETE /sessions/a1b2", "PUT /services/web/heartbeat", "DELETE /services/web":
			io.WriteString(w, `{"message":"done"}`)
		case "PUT /services/web":
			io.WriteString(w, `{"message":"service registered","name":"web","id":"web","modify_index":30}`)
		case "GET /services/web":
			w.Header().Set("X-Konsul-Index", "30")
			io.WriteString(w, `{"name":"web","instances":[{"id":"web","address":"10.0.0.7","port":80,"healthy":true}]}`)
		default:
			w.WriteHeader(http.StatusNotFound)
			io.WriteString(w, `{"error":"key not found","code":"key_not_found"}`)
		}
	}))
}

func Example() {
	node := exampleNode()
	defer node.Close()
	ctx := context.Background()

	c, err := client.New(client.Config{Addresses: []string{node.URL}})
	if err != nil {
		panic(err)
	}
	put, err := c.Put(ctx, "app/config", []byte("on"))
	fmt.Println(put.ModifyIndex, err)
	_, err = c.Get(ctx, "missing")
	fmt.Println(client.IsNotFound(err), err)
	// Output:
	// 12 <nil>
	// true key not found (key_not_found, HTTP 404)
}

// Follow the keys of an application in the cluster that the environment names.
func ExampleNewFromEnv() {
	ctx := context.Background()
	c, err := client.NewFromEnv() // reads KONSUL_HTTP_ADDR, as the command line does
	if err != nil {
		panic(err)
	}
	for state, err := range c.WatchPrefix(ctx, "app/") {
		if err != nil {
			panic(err)
		}
		fmt.Printf("color: %s\n", state.Entries["app/color"].Value) // never half a transaction
	}
}

// Take the addresses, the token and the TLS settings from the environment, and add a setting.
func ExampleConfigFromEnv() {
	cfg, err := client.ConfigFromEnv()
	if err != nil {
		panic(err)
	}
	cfg.AutoIdempotency = true
	c, err := client.New(cfg)
	if err != nil {
		panic(err)
	}
	fmt.Println(c.Addresses())
}

// Check the health of each member.
func ExampleCluster_Node() {
	ctx := context.Background()
	c, err := client.NewFromEnv()
	if err != nil {
		panic(err)
	}
	peers, err := c.Cluster().Peers(ctx)
	if err != nil {
		panic(err)
	}
	for _, peer := range peers {
		node, err := c.Cluster().Node(peer.APIAddress)
		if err != nil {
			panic(err)
		}
		fmt.Println(peer.APIAddress, node.Admin().Ready(ctx))
	}
}

// Read a key, change its value, and write it only if it has not changed in between.
func ExampleCAS() {
	node := exampleNode()
	defer node.Close()
	ctx := context.Background()
	c, _ := client.New(client.Config{Addresses: []string{node.URL}})

	entry, err := c.Get(ctx, "app/config")
	if err != nil {
		panic(err)
	}
	_, err = c.Put(ctx, "app/config", append(entry.Value, '!'), client.CAS(entry.ModifyIndex))
	if client.IsCASConflict(err) {
		fmt.Println("another client was faster: read again")
	}
	fmt.Println(err)
	// Output: <nil>
}

func ExampleClient_Keys() {
	node := exampleNode()
	defer node.Close()
	c, _ := client.New(client.Config{Addresses: []string{node.URL}})

	for key, err := range c.Keys(context.Background(), client.ListOptions{Prefix: "app/"}) {
		if err != nil {
			panic(err)
		}
		fmt.Println(key)
	}
	// Output:
	// app/config
	// app/name
}

func ExampleClient_Txn() {
	node := exampleNode()
	defer node.Close()
	c, _ := client.New(client.Config{Addresses: []string{node.URL}})

	result, err := c.Txn().
		If(client.CompareExists("lock", false)).
		Then(client.OpSet("lock", []byte("me"))).
		Else(client.OpGet("lock")).
		Commit(context.Background())
	if err != nil {
		panic(err)
	}
	if !result.Succeeded {
		fmt.Printf("locked by %s\n", result.Results[0].Entry.Value)
	}
	// Output: locked by you
}

func ExampleClient_Watch() {
	node := exampleNode()
	defer node.Close()
	c, _ := client.New(client.Config{Addresses: []string{node.URL}})

	for change, err := range c.Watch(context.Background(), client.WatchOptions{Prefix: "app/"}) {
		if err != nil {
			panic(err)
		}
		for _, event := range change.Events { // all of one transaction
			fmt.Printf("%d %s %s = %s\n", change.Index, event.Type, event.Key, event.Entry.Value)
		}
		break
	}
	// Output: 12 put app/config = on
}

// If one transaction changes the user and the password, no state has only one of them.
func ExampleClient_WatchPrefix() {
	node := exampleNode()
	defer node.Close()
	c, _ := client.New(client.Config{Addresses: []string{node.URL}})

	for state, err := range c.WatchPrefix(context.Background(), "db/") {
		if err != nil {
			panic(err)
		}
		fmt.Printf("%s:%s\n", state.Entries["db/user"].Value, state.Entries["db/password"].Value)
		break
	}
	// Output: shop:secret
}

// Leader election: every machine runs this, and one at a time leads. The work ends when the lock is
// lost. Its writes have the lock's guard, so the cluster refuses those of a leader that was paused
// and has been replaced. Writes to other systems would include the fencing token, lock.Index.
func ExampleClient_Lock() {
	node := exampleNode()
	defer node.Close()
	c, _ := client.New(client.Config{Addresses: []string{node.URL}})

	lead := func(ctx context.Context, lock *client.Lock) error {
		result, err := c.Txn().If(lock.Guard()).Then(client.OpSet("api/plan", []byte("A"))).Commit(ctx)
		if err != nil {
			return err
		}
		if !result.Succeeded {
			return lock.Err() // the lock is lost, and nothing was written
		}
		fmt.Println("wrote with token", lock.Index)
		return nil
	}
	ctx := context.Background()
	for range 1 { // a real program continues until ctx ends
		lock, err := c.Lock(ctx, "leader/api", client.LockOptions{Value: []byte("host-7"), TTL: 10 * time.Second})
		if err != nil {
			fmt.Println(err) // ctx has ended, or the cluster does not respond: wait, and try again
			continue
		}
		if err := lead(lock.Context(ctx), lock); err != nil {
			fmt.Println(err)
		}
		if err := lock.Unlock(context.WithoutCancel(ctx)); errors.Is(err, client.ErrLockLost) {
			fmt.Println("another process may have been leading at the end")
		}
	}
	// Output: wrote with token 21
}

// The holder of the key is the leader, and the value is what the leader has written.
func ExampleClient_WatchKey_leader() {
	node := exampleNode()
	defer node.Close()
	c, _ := client.New(client.Config{Addresses: []string{node.URL}})

	follow := func(ctx context.Context) error {
		for entry, err := range c.WatchKey(ctx, "leader/api") {
			switch {
			case err != nil:
				return err
			case entry.Session != "":
				fmt.Printf("%s leads, with token %d\n", entry.Value, entry.LockIndex)
			default:
				fmt.Println("nobody leads")
			}
		}
		return nil
	}
	_ = follow
}

// An instance that is registered as long as the program runs.
func ExampleClient_KeepAlive() {
	node := exampleNode()
	defer node.Close()
	c, _ := client.New(client.Config{Addresses: []string{node.URL}})

	ctx := context.Background() // in a real program: from signal.NotifyContext
	web := client.Service{Name: "web", Address: "10.0.0.7", Port: 80, TTL: 30 * time.Second}
	registration, err := c.KeepAlive(ctx, web, client.KeepAliveOptions{})
	if err != nil {
		panic(err)
	}
	fmt.Println(registration.ID, "is registered")
	fmt.Println(registration.Close(ctx))
	// Output:
	// web is registered
	// <nil>
}

// The healthy instances of a service, now and after every change.
func ExampleClient_WatchService() {
	node := exampleNode()
	defer node.Close()
	c, _ := client.New(client.Config{Addresses: []string{node.URL}})

	for instances, err := range c.WatchService(context.Background(), "web", client.Healthy()) {
		if err != nil {
			panic(err)
		}
		for _, i := range instances {
			fmt.Printf("%s at %s:%d\n", i.ID, i.Address, i.Port)
		}
		break
	}
	// Output: web at 10.0.0.7:80
}
