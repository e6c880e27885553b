package snapshot

import (
	"errors"
	"io"
)

// Source returns the records of one state in strictly ascending order of key. Next returns
// io.EOF only after everything it returned is verified; a record is valid until the next call.
// *Reader implements Source.
type Source interface {
	Header() Header
	Next() (Record, error)
}

// Drain reads the rest of src, and returns nil if src has verified it.
func Drain(src Source) error {
	for {
		_, err := src.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// Filter returns the records of src for which keep returns true. An error of keep ends them.
func Filter(src Source, keep func(Record) (bool, error)) Source { return &filtered{src, keep} }

type filtered struct {
	Source
	keep func(Record) (bool, error)
}

// Next implements Source.
func (f *filtered) Next() (Record, error) {
	for {
		r, err := f.Source.Next()
		if err != nil {
			return r, err
		}
		if kept, err := f.keep(r); kept || err != nil {
			return r, err
		}
	}
}

// Copy writes all records of src as one file to w.
func Copy(w io.Writer, src Source) (Footer, error) {
	sw, err := NewWriter(w, src.Header())
	if err != nil {
		return Footer{}, err
	}
	for {
		r, err := src.Next()
		if errors.Is(err, io.EOF) {
			return sw.Close()
		}
		if err != nil {
			return Footer{}, err
		}
		if err := sw.Write(r); err != nil {
			return Footer{}, err
		}
	}
}

// Verify reads a complete file and returns its header and footer. After an error the caller
// must use nothing of the file.
func Verify(r io.Reader) (Header, Footer, error) {
	return VerifyWith(r, func(src Source) Source { return src })
}

// VerifyWith is Verify with the records read through check, whose errors are returned as they
// are.
func VerifyWith(r io.Reader, check func(Source) Source) (Header, Footer, error) {
	sr, err := NewReader(r)
	if err != nil {
		return Header{}, Footer{}, err
	}
	if err := Drain(check(sr)); err != nil {
		return Header{}, Footer{}, err
	}
	return sr.Header(), sr.Footer(), nil
}
