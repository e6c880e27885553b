package client

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/internal/clock/sleep"
)

// streamIdleTimeout is how long a stream may have no data. The server sends a keepalive every 2 s.
const streamIdleTimeout = 4500 * time.Millisecond

// eventStream reads the events of a watch, and reconnects when a connection is lost.
type eventStream struct {
	client       *Client
	handler      streamHandler
	onDisconnect func(error) // may be nil

	resumed  bool // a connection was lost
	failures int  // connections in a row without an id to resume from
}

// streamHandler receives the events of an eventStream, and decides where the stream resumes.
type streamHandler interface {
	// request returns the request for the next connection.
	request(resumed bool) *request
	// begin is called with the headers of each connection, before its events.
	begin(start apicall.Meta)
	// handle takes an event other than "error". Its error ends the stream.
	handle(fr *frame) error
}

// run returns the error that ends the stream: that of ctx, of the handler, of the first connection,
// or one that a retry would get again.
func (s *eventStream) run(ctx context.Context) error {
	for {
		err := s.connection(ctx)
		_, lost := errors.AsType[*streamLost](err)
		switch {
		case errors.Is(err, errStopped):
			return err
		case ctx.Err() != nil:
			return ctx.Err()
		case lost:
			s.resumed = true
		case !s.resumed || !resumable(err):
			return err
		}
		if s.onDisconnect != nil {
			s.onDisconnect(err)
		}
		if sleep.For(ctx, apicall.Backoff(s.failures)) != nil {
			return ctx.Err()
		}
		s.failures++
	}
}

// resumable reports whether to try again after an error. Only an error that the same request would
// get again ends the watch.
func resumable(err error) bool {
	var e *Error
	if !errors.As(err, &e) {
		return false
	}
	noResponse := (e.Status == 0 && e.Code == apicall.CodeUnreachable) || e.Code == apicall.CodeConnectionLost
	return noResponse || e.Status >= 500 || errors.Is(e, ErrNotApplied)
}

// errQuiet means that the stream had no data for too long.
var errQuiet = errors.New("the node sent no data in time")

// streamLost is the end of a stream that can be resumed.
type streamLost struct{ cause error }

func (s *streamLost) Error() string { return "watch interrupted: " + s.cause.Error() }
func (s *streamLost) Unwrap() error { return s.cause }

// connection opens one stream and handles its events until it ends.
func (s *eventStream) connection(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	resp, leave, err := s.client.openStream(ctx, s.handler.request(s.resumed))
	if err == nil {
		defer resp.Body.Close()
		err = s.consume(ctx, cancel, resp)
	}
	unavailable := errors.Is(err, errQuiet) || errors.Is(err, ErrNoLeader) || errors.Is(err, ErrNotReady)
	// Each node has its own history, so another node may still have the compacted events.
	if unavailable || errors.Is(err, ErrCompacted) {
		leave()
	}
	return err
}

// consume reads one stream. It returns *streamLost if the stream can be resumed.
func (s *eventStream) consume(ctx context.Context, cancel context.CancelCauseFunc, resp *http.Response) error {
	s.handler.begin(apicall.MetaOf(resp.Header))
	quiet := time.AfterFunc(streamIdleTimeout, func() { cancel(errQuiet) })
	defer quiet.Stop()
	frames := &frameReader{r: bufio.NewReader(&aliveReader{resp.Body, func() { quiet.Reset(streamIdleTimeout) }})}
	var fr frame
	for {
		if err := frames.next(&fr); err != nil {
			if cause := context.Cause(ctx); cause != nil {
				err = cause
			}
			return &streamLost{err}
		}
		// A state that breaks off is no progress, because the next connection gets all of it again.
		if fr.hasID && fr.event != "reset" {
			s.failures = 0
		}
		if fr.event == "error" {
			return errorOf(&fr)
		}
		// A slow consumer must not look like a silent node.
		quiet.Stop()
		if err := s.handler.handle(&fr); err != nil {
			return err
		}
		quiet.Reset(streamIdleTimeout)
	}
}

// errorOf returns the error with which the server has ended a stream.
func errorOf(fr *frame) error {
	e := apicall.DecodeError(0, nil, fr.data)
	if e.Code == "http_0" {
		return &streamLost{errors.New("the server ended the watch: " + string(fr.data))}
	}
	// The client or its host agent may have a newer token. If not, the next connection is refused.
	if resumable(e) || errors.Is(e, ErrUnauthenticated) {
		return &streamLost{e}
	}
	return e
}

func unknownEvent(fr *frame) error {
	return fmt.Errorf("watching: unknown kind of event %q", fr.event)
}
