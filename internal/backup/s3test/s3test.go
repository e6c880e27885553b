// Package s3test runs an S3 server in memory, for tests and benchmarks.
package s3test

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"sync/atomic"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
)

// Bucket is the bucket that every Server has.
const Bucket = "backups"

// Server is an S3 server that accepts all credentials. It is safe for concurrent use.
type Server struct {
	*httptest.Server
	fault atomic.Pointer[Fault]
}

// Fault handles a request in place of the S3 server, which is next.
type Fault func(w http.ResponseWriter, r *http.Request, next http.Handler)

// Start returns a server on the loopback address with an empty Bucket. The caller must close it.
func Start() *Server {
	s := newServer()
	s.Server.Start()
	return s
}

// StartOn is Start with a listener on another address of this machine, which containers can reach.
func StartOn(l net.Listener) *Server {
	s := newServer()
	s.Listener.Close()
	s.Listener = l
	s.Server.Start()
	return s
}

func newServer() *Server {
	backend := s3mem.New()
	if err := backend.CreateBucket(Bucket); err != nil {
		panic(err) // the backend is new
	}
	next := gofakes3.New(backend).Server()
	s := new(Server)
	s.Inject(nil)
	s.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if fault := *s.fault.Load(); fault != nil {
			fault(w, r, next)
			return
		}
		next.ServeHTTP(w, r)
	}))
	return s
}

// Settings returns the variables, as NAME=value, with which Konsul uses this server, and neither
// the user's profile nor the role of the machine.
func (s *Server) Settings() []string {
	return []string{
		"AWS_ENDPOINT_URL_S3=" + s.URL,
		"AWS_REGION=us-east-1",
		"AWS_ACCESS_KEY_ID=test",
		"AWS_SECRET_ACCESS_KEY=test-secret",
		"AWS_EC2_METADATA_DISABLED=true",
		"AWS_CONFIG_FILE=" + os.DevNull,
		"AWS_SHARED_CREDENTIALS_FILE=" + os.DevNull,
	}
}

// Env is Settings with a proxy that refuses all connections, for a process outside a network
// namespace. A fault that ignores the endpoint then cannot reach Amazon.
func (s *Server) Env() []string {
	return append(s.Settings(), "HTTPS_PROXY=http://127.0.0.1:0")
}

// Inject passes all later requests to fault. nil ends the fault.
func (s *Server) Inject(fault Fault) { s.fault.Store(&fault) }

// Close ends open requests and stops the server.
func (s *Server) Close() {
	s.CloseClientConnections()
	s.Server.Close()
}

// Fail is a Fault that responds with 503.
func Fail(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
	w.WriteHeader(http.StatusServiceUnavailable)
}

// Hang is a Fault that never responds.
func Hang(_ http.ResponseWriter, r *http.Request, _ http.Handler) {
	_, _ = io.Copy(io.Discard, r.Body) // net/http detects a closed connection only after the body
	<-r.Context().Done()
}
