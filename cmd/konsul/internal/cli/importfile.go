package cli

import (
	"bytes"
	"context"
	"encoding/json/jsontext"
	"errors"
	"io"
	"os"
	"slices"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/textfile"
)

// importSource is the input of an import in the format of /import, and shows the progress.
type importSource struct {
	in       io.Reader
	document io.Reader // nil before the first read
	raw      *stickyReader
	// isFile is set if the input can be read twice.
	isFile bool
	meter  *gauge
	leased leasedKeys
}

// newImportSource reads a file or a stream. Standard input can be either.
func newImportSource(in io.Reader, progress io.Writer) *importSource {
	s := &importSource{in: in, meter: newGauge(progress, "sent", 0)}
	if file, ok := in.(*os.File); ok {
		if info, err := file.Stat(); err == nil && info.Mode().IsRegular() {
			s.isFile, s.meter.total = true, info.Size()
		}
	}
	return s
}

// endWith makes the reads of a stream end with ctx. A request does not return before the read of
// its body does, so a silent pipe would outlast an interrupt.
func (s *importSource) endWith(ctx context.Context) {
	if s.isFile {
		return
	}
	in := struct{ io.Reader }{s.in} // WriteTo could copy all of it at once
	r, w := io.Pipe()
	s.in = r
	context.AfterFunc(ctx, func() { w.CloseWithError(context.Cause(ctx)) })
	go func() {
		_, err := io.Copy(w, in)
		w.CloseWithError(err)
	}()
}

// Read implements io.Reader.
func (s *importSource) Read(p []byte) (int, error) {
	if s.document == nil {
		s.document = s.open()
	}
	n, err := s.document.Read(p)
	if err != nil && s.raw.err != nil { // a translator would blame the content
		err = s.raw.err
	}
	return n, err
}

// stickyReader keeps the error of a failed read, and returns it again.
type stickyReader struct {
	in  io.Reader
	err error
}

// Read implements io.Reader.
func (r *stickyReader) Read(p []byte) (int, error) {
	if r.err != nil {
		return 0, r.err
	}
	n, err := r.in.Read(p)
	if !errors.Is(err, io.EOF) {
		r.err = err
	}
	return n, err
}

// Seek implements io.Seeker for the positions of a file at which a document starts.
func (s *importSource) Seek(offset int64, whence int) (int64, error) {
	if !s.isFile {
		return 0, errors.ErrUnsupported
	}
	s.document, s.meter.n = nil, 0
	return s.in.(*os.File).Seek(offset, whence)
}

// open returns the document. An export of Consul or etcd is translated while it is read. All other
// input goes to the node as it is, which also explains what is wrong with it.
func (s *importSource) open() io.Reader {
	var head bytes.Buffer
	s.raw = &stickyReader{in: s.in}
	in := io.TeeReader(s.raw, s.meter)
	start := jsontext.NewDecoder(textfile.NewReader(io.TeeReader(io.LimitReader(in, wire.MaxImportRecordBytes), &head)))
	first, _ := start.ReadToken() // the next reader of in gets the error again
	kind := first.Kind()
	second, _ := start.ReadToken()
	in = io.MultiReader(&head, in)
	switch {
	case kind == '[':
		return newConsulExport(in)
	case kind == '{' && second.Kind() == '"' && slices.Contains(etcdFields, second.String()):
		return newEtcdDump(in, &s.leased)
	}
	return in
}
