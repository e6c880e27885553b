package client_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/url"
	"strings"
	"testing"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
)

// TestKeysArriveAsTheyAre reads the request line from a socket, because an HTTP server could
// normalize it. A key that a proxy would change in the path is in the query.
func TestKeysArriveAsTheyAre(t *testing.T) {
	for key, path := range map[string]string{
		"plain":                "/kv/plain",
		"a/b":                  "/kv/a/b",
		"a//b":                 "/kv/?key=a%2F%2Fb",
		"/":                    "/kv/?key=%2F",
		"/a":                   "/kv/?key=%2Fa",
		"a/":                   "/kv/a/",
		"../x":                 "/kv/?key=..%2Fx",
		".":                    "/kv/?key=.",
		"..":                   "/kv/?key=..",
		"a/./b/../c":           "/kv/?key=a%2F.%2Fb%2F..%2Fc",
		"%2F":                  "/kv/%252F",
		"%":                    "/kv/%25",
		"a b":                  "/kv/a%20b",
		"a+b":                  "/kv/a%2Bb",
		"?q=1&r#f":             "/kv/%3Fq%3D1%26r%23f",
		"~-._":                 "/kv/~-._",
		"a;b:c@d,e":            "/kv/a%3Bb%3Ac%40d%2Ce",
		"http://x/y":           "/kv/?key=http%3A%2F%2Fx%2Fy",
		"\x00\xff\n":           "/kv/?key=%00%FF%0A",
		"\xff\n":               "/kv/%FF%0A",
		"a/.b/c..":             "/kv/a/.b/c..",
		"😀":                    "/kv/%F0%9F%98%80",
		strings.Repeat("/", 9): "/kv/?key=" + strings.Repeat("%2F", 9),
	} {
		t.Run(fmt.Sprintf("%q", key), func(t *testing.T) {
			address, lines := rawNode(t)
			c := newClient(t, client.Config{Addresses: []string{address}})
			if _, err := c.Put(testkit.Context(t), key, []byte("v")); err != nil {
				t.Fatal(err)
			}
			before, query, _ := strings.Cut(path, "?")
			want := "POST " + before + strings.TrimSuffix("?method=PUT&"+query, "&") + " HTTP/1.1"
			if got := <-lines; got != want {
				t.Errorf("request line %q, want %q", got, want)
			}
			back, err := url.PathUnescape(strings.TrimPrefix(path[len("/kv/"):], "?key="))
			if err != nil || back != key {
				t.Errorf("%q decodes to %q, %v", path, back, err)
			}
		})
	}
}

// rawNode accepts connections, reports request lines and responds to every request.
func rawNode(t *testing.T) (address string, lines <-chan string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	out := make(chan string, 10)
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go serveRaw(conn, out)
		}
	}()
	return l.Addr().String(), out
}

func serveRaw(conn net.Conn, lines chan<- string) {
	defer conn.Close()
	r := bufio.NewReader(conn)
	line, err := r.ReadString('\n')
	if err != nil {
		return
	}
	length := 0
	for {
		header, err := r.ReadString('\n')
		if err != nil {
			return
		}
		fmt.Sscanf(header, "Content-Length: %d", &length)
		if strings.TrimSpace(header) == "" {
			break
		}
	}
	io.CopyN(io.Discard, r, int64(length))
	lines <- strings.TrimSpace(line)
	body := `{"message":"key set","modify_index":7,"create_index":7}`
	fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
}

func TestKeysThatNoServerTakesAreNotSent(t *testing.T) {
	d := newDouble(t, says(200, `{}`))
	c := to(t, d)
	ctx := testkit.Context(t)
	for name, call := range map[string]func(key string) error{
		"get":    func(key string) error { _, err := c.Get(ctx, key); return err },
		"put":    func(key string) error { _, err := c.Put(ctx, key, nil); return err },
		"delete": func(key string) error { _, err := c.Delete(ctx, key); return err },
		"batch":  func(key string) error { _, err := c.BatchDelete(ctx, []string{key}); return err },
		"txn":    func(key string) error { _, err := c.Txn().Then(client.OpGet(key)).Commit(ctx); return err },
	} {
		for _, key := range []string{"", strings.Repeat("k", client.MaxKeyLen+1)} {
			if err := call(key); err == nil || !strings.Contains(err.Error(), "key") {
				t.Errorf("%s with a key of %d bytes: %v", name, len(key), err)
			}
		}
	}
	if _, err := c.DeletePrefix(ctx, ""); err == nil {
		t.Error("an empty prefix was taken")
	}
	if err := c.Cluster().Leave(ctx, ""); err == nil {
		t.Error("leave without a node was taken")
	}
	if n := len(d.requests()); n != 0 {
		t.Errorf("%d requests were sent", n)
	}
}
