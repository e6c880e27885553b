package transport

import (
	"bufio"
	"errors"
	"io"
)

var errRefused = errors.New("the snapshot is refused")

// checkAhead is how many bytes of a snapshot raft stores while the check reads the previous ones.
const checkAhead = 1 << 20

// checkedStream is the stream of a snapshot that arrives. Raft makes it the newest as soon as it is
// complete, removes the log before it, and only then lets the state machine read it. So the stream
// ends with an error in place of io.EOF if check, which reads the same bytes on its own goroutine,
// returned one: raft discards the snapshot, and this node keeps its state. After that the stream
// continues: raft reads it to its end.
type checkedStream struct {
	from  io.Reader
	check func(io.Reader) error
	to    *io.PipeWriter // nil before the first Read and after the check has ended
	ahead *bufio.Writer  // writes to to
	ended chan error
	begun bool
}

// Read implements io.Reader.
func (s *checkedStream) Read(b []byte) (int, error) {
	if !s.begun {
		s.begun = true
		s.start()
	}
	n, err := s.from.Read(b)
	if s.to == nil {
		return n, err
	}
	if _, failed := s.ahead.Write(b[:n]); failed != nil {
		err = s.end(failed)
	} else if errors.Is(err, io.EOF) {
		if bad := s.end(io.EOF); bad != nil {
			err = bad
		}
	} else if err != nil {
		_ = s.end(err)
	}
	return n, err
}

func (s *checkedStream) start() {
	r, w := io.Pipe()
	s.to, s.ahead = w, bufio.NewWriterSize(w, checkAhead)
	s.ended = make(chan error, 1)
	go func() {
		err := s.check(bufio.NewReaderSize(r, checkAhead))
		if err == nil {
			_, err = io.Copy(io.Discard, r)
		}
		_ = r.CloseWithError(errRefused) // of a pipe: cannot fail
		s.ended <- err
	}()
}

// end ends the check's input with why and returns the check's result.
func (s *checkedStream) end(why error) error {
	_ = s.ahead.Flush()          // it fails only if the check has
	_ = s.to.CloseWithError(why) // of a pipe: cannot fail
	s.to = nil
	return <-s.ended
}
