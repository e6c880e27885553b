package client

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
)

// maxLine bounds one line of an event stream, and one event. The largest event has two values of
// 512 KiB (with the previous value), with every byte escaped.
const maxLine = 16 << 20

// frame is one event of a text/event-stream (WHATWG HTML, section 9.2.6). A frame without data only
// has an id to resume from, or shows that the connection works.
type frame struct {
	id    string
	hasID bool
	event string
	data  []byte
	// hasData means that there was a data line, even an empty one.
	hasData bool
}

// frameReader reads frames. It never returns an incomplete one.
type frameReader struct {
	r    *bufio.Reader
	line []byte
}

// aliveReader calls alive after every read, because on a slow connection one line can take many
// seconds.
type aliveReader struct {
	r     io.Reader
	alive func()
}

func (a *aliveReader) Read(p []byte) (int, error) {
	n, err := a.r.Read(p)
	if n > 0 {
		a.alive()
	}
	return n, err
}

// next returns the next frame, comments skipped; data is valid until the next call.
func (f *frameReader) next(into *frame) error {
	*into = frame{data: into.data[:0]}
	for {
		line, err := f.readLine()
		if err != nil {
			return err
		}
		if len(line) == 0 {
			if into.hasData || into.hasID || into.event != "" {
				return nil
			}
			continue
		}
		into.field(line)
		if len(into.data) > maxLine {
			return fmt.Errorf("an event of the stream is longer than %d bytes", maxLine)
		}
	}
}

func (fr *frame) field(line []byte) {
	name, value, _ := bytes.Cut(line, []byte(":"))
	value = bytes.TrimPrefix(value, []byte(" "))
	switch string(name) {
	case "id":
		fr.id, fr.hasID = string(value), true
	case "event":
		fr.event = string(value)
	case "data":
		if fr.hasData {
			fr.data = append(fr.data, '\n')
		}
		fr.data = append(fr.data, value...)
		fr.hasData = true
	}
}

// readLine returns a line without its line end. An incomplete line is an error.
func (f *frameReader) readLine() ([]byte, error) {
	f.line = f.line[:0]
	for {
		part, err := f.r.ReadSlice('\n')
		f.line = append(f.line, part...)
		switch {
		case err == nil:
			return bytes.TrimSuffix(f.line[:len(f.line)-1], []byte("\r")), nil
		case !errors.Is(err, bufio.ErrBufferFull):
			if err == io.EOF {
				return nil, io.ErrUnexpectedEOF
			}
			return nil, err
		case len(f.line) > maxLine:
			return nil, fmt.Errorf("a line of the event stream is longer than %d bytes", maxLine)
		}
	}
}
