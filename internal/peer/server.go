package peer

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"
)

// maxInProgress bounds the requests in progress on one connection; further requests fail with
// CodeBusy.
const maxInProgress = 16384

// Handler handles one request. from is the node id from the caller's handshake. ctx ends with
// the caller's deadline, when the caller cancels, or when the connection breaks. body belongs
// to the handler. An *Error is sent with its code, any other error as CodeInternal.
type Handler func(ctx context.Context, from string, body []byte) ([]byte, error)

// Server holds the methods of this node.
type Server struct {
	// Guard, if set, refuses a caller by an error. It applies to all methods except those for
	// forming and the Unguarded ones. It must not block. Set it before the server is used.
	Guard func(from string) error

	mu      sync.RWMutex
	methods map[uint16]*method
}

// NewServer returns a server without methods.
func NewServer() *Server {
	return &Server{methods: make(map[uint16]*method)}
}

// Handle registers a method. It panics if the method is registered twice or without bounds.
func (s *Server) Handle(id uint16, b Bounds, h Handler) {
	s.register(id, newMethod(id, b, h))
}

// HandleForming registers a method for nodes that may not be in this node's cluster; see
// Client.CallForming.
func (s *Server) HandleForming(id uint16, b Bounds, h Handler) {
	m := newMethod(id, b, h)
	m.forming = true
	s.register(id, m)
}

func (s *Server) register(id uint16, m *method) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.methods[id] != nil {
		panic(fmt.Sprintf("peer: method %d registered twice", id))
	}
	s.methods[id] = m
}

// method returns the method with this id, if it is available on connections of this kind.
func (s *Server) method(id uint16, kind Kind) *method {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if m := s.methods[id]; m != nil && m.forming == (kind == KindForming) {
		return m
	}
	return nil
}

// session is one accepted connection.
type session struct {
	srv  *Server
	kind Kind
	from string
	w    *writer
	wg   sync.WaitGroup

	mu       sync.Mutex
	inFlight map[uint64]context.CancelFunc
}

// serve handles the requests of conn, whose handshake was h, until it breaks or ctx ends. Then it
// waits for the handlers.
func (s *Server) serve(ctx context.Context, conn net.Conn, h hello) {
	ctx, cancel := context.WithCancel(ctx)
	ss := &session{
		srv:      s,
		kind:     h.kind,
		from:     h.nodeID,
		w:        newWriter(conn),
		inFlight: make(map[uint64]context.CancelFunc),
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		_ = ss.w.run() // the reader sees the error, too
		_ = conn.Close()
	})
	_ = ss.read(ctx, conn)
	cancel()
	ss.w.close()
	_ = conn.Close()
	ss.wg.Wait()
	wg.Wait()
}

func (ss *session) read(ctx context.Context, conn net.Conn) error {
	r := bufio.NewReaderSize(conn, 64<<10)
	var originFrame frame // the newest frameOrigin
	clock := callerClock{opened: time.Now()}
	for {
		f, err := readFrame(r)
		if err != nil {
			return err
		}
		switch f.typ {
		case frameOrigin:
			originFrame = f
			if len(f.body) > maxOrigin {
				originFrame = frame{}
			}
		case frameClock:
			clock.made = time.Duration(f.id)
		case frameRequest:
			if clock.late(f.leftMS) {
				ss.fail(f.id, errLate)
				continue
			}
			if originFrame.id == f.id {
				f.origin = originFrame.body
			}
			m := ss.srv.method(f.method, ss.kind)
			if err := ss.check(f, m); err != nil {
				ss.fail(f.id, asError(err))
				continue
			}
			ss.begin(ctx, f, m)
		case frameCancel:
			ss.mu.Lock()
			stop := ss.inFlight[f.id]
			ss.mu.Unlock()
			if stop != nil {
				stop()
			}
		case framePing:
			ss.w.put(item{size: lenSize + frameHeader, encode: func(b []byte) []byte {
				return appendEmpty(b, framePong, f.id)
			}})
		}
	}
}

// check refuses a request that must not reach a handler. m is nil for an unknown method.
func (ss *session) check(f frame, m *method) error {
	switch {
	case m == nil:
		return &Error{Code: CodeUnknownMethod, Text: fmt.Sprintf("unknown method %d", f.method)}
	case len(f.body) > m.Request:
		return &Error{
			Code: CodeTooLarge,
			Text: fmt.Sprintf("request of %d bytes, but method %d accepts at most %d",
				len(f.body), f.method, m.Request),
		}
	case m.forming || m.Unguarded || ss.srv.Guard == nil:
		return nil
	}
	return ss.srv.Guard(ss.from)
}

// begin starts a handler.
func (ss *session) begin(ctx context.Context, f frame, m *method) {
	if !m.admit(len(f.body)) {
		ss.fail(f.id, &Error{
			Code: CodeBusy,
			Text: fmt.Sprintf("the requests in flight of method %d take more than %d bytes", f.method, m.InFlight),
		})
		return
	}
	if len(f.origin) > 0 {
		ctx = WithOrigin(ctx, f.origin.tenant(), f.origin.requestID())
	}
	ctx, stop := context.WithTimeout(ctx, m.time(f.leftMS))
	ss.mu.Lock()
	_, dup := ss.inFlight[f.id]
	full := len(ss.inFlight) >= maxInProgress
	if !dup && !full {
		ss.inFlight[f.id] = stop
	}
	ss.mu.Unlock()
	if dup || full {
		stop()
		m.release(len(f.body))
		ss.fail(f.id, &Error{Code: CodeBusy, Text: "too many requests in flight"})
		return
	}
	ss.wg.Add(1)
	go ss.run(ctx, stop, m, f)
}

func (ss *session) run(ctx context.Context, stop context.CancelFunc, m *method, f frame) {
	defer ss.wg.Done()
	defer m.release(len(f.body))
	defer stop()
	body, err := m.handler(ctx, ss.from, f.body)
	ss.mu.Lock()
	delete(ss.inFlight, f.id)
	crowded := len(ss.inFlight) > 0
	ss.mu.Unlock()
	if err != nil && errors.Is(err, ctx.Err()) && !m.cutShort(ctx, f.leftMS) {
		return // the caller no longer waits for a response
	}
	response := m.response(f.id, body, err)
	response.crowded = crowded
	ss.w.put(response)
}

// response returns the frame that ends a request.
func (m *method) response(id uint64, body []byte, err error) item {
	switch {
	case err != nil:
		return failure(id, asError(err))
	case len(body) > m.Response:
		return failure(id, &Error{Code: CodeTooLarge, Text: ErrTooLarge.Error()})
	}
	return item{size: lenSize + frameHeader + len(body), encode: func(b []byte) []byte {
		return appendResponse(b, id, body)
	}}
}

func (ss *session) fail(id uint64, e *Error) { ss.w.put(failure(id, e)) }

func failure(id uint64, e *Error) item {
	return item{size: 64 + len(e.Text) + len(e.Detail), encode: func(b []byte) []byte {
		return appendFailure(b, id, e)
	}}
}

func asError(err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	return &Error{Code: CodeInternal, Text: err.Error()}
}
