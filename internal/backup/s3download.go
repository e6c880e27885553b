package backup

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/aws/aws-sdk-go-v2/service/s3"
)

func (s *s3Store) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	d := &download{store: s, ctx: ctx, key: s.prefix + name}
	if err := s.retry(ctx, d.request); err != nil {
		return nil, d.explain(err)
	}
	return d, nil
}

// download reads an object. After a broken connection it continues at the next byte. If the object
// is replaced meanwhile, the checksum of the backup shows that.
type download struct {
	store  *s3Store
	ctx    context.Context
	key    string
	size   int64         // of the object; -1 if the server does not say
	offset int64         // the bytes read so far
	body   io.ReadCloser // nil between two requests
	err    error         // io.EOF or the final failure
}

// request asks for the bytes from offset on.
func (d *download) request() error {
	request := &s3.GetObjectInput{Bucket: &d.store.bucket, Key: &d.key}
	if d.offset > 0 {
		request.Range = new(fmt.Sprintf("bytes=%d-", d.offset))
	}
	ctx := context.WithValue(d.ctx, downloadKey{}, d.key)
	object, err := d.store.client.GetObject(ctx, request, d.store.client.inRegion)
	if err != nil {
		return err
	}
	body, size := object.Body, int64(-1)
	if object.ContentLength != nil {
		size = *object.ContentLength
	}
	if d.offset == 0 {
		d.size = size
	}
	// A proxy may ignore the range, and send the whole object.
	isRest := object.ContentRange != nil || size == d.size-d.offset
	if !isRest {
		if _, err := io.CopyN(io.Discard, body, d.offset); err != nil {
			_ = body.Close() // it was only read
			return err
		}
	}
	d.body = body
	return nil
}

func (d *download) Read(p []byte) (n int, err error) {
	if d.err != nil {
		return 0, d.err
	}
	err = d.store.retry(d.ctx, func() (err error) {
		n, err = d.readOnce(p)
		return err
	})
	if err != nil {
		d.err = d.explain(err)
	}
	return n, d.err
}

// readOnce reads from the open response, or from a new one. It fails only if it makes no progress.
func (d *download) readOnce(p []byte) (int, error) {
	if d.body == nil {
		if err := d.request(); err != nil {
			return 0, err
		}
	}
	n, err := d.body.Read(p)
	d.offset += int64(n)
	switch {
	case errors.Is(err, io.EOF) && d.offset >= d.size:
		// With an unknown size, a response that was cut cleanly also ends here.
		d.err = io.EOF
	case err != nil:
		_ = d.Close() // it was only read
		if n == 0 {
			return 0, err
		}
	}
	return n, nil
}

// explain returns the error for the caller. It does not wrap that of a broken connection, which is
// an unexpected EOF: the reader of a backup would take it for a truncated file.
func (d *download) explain(err error) error {
	switch {
	case d.ctx.Err() != nil:
		return d.ctx.Err()
	case hasCode(err, "NoSuchKey", "NotFound") && !errors.Is(err, errCredentials):
		return ErrNotFound // NotFound is the SDK's code for a 404 without a document
	}
	return fmt.Errorf("downloading from %s failed after %d bytes: %s", d.store, d.offset, err.Error())
}

func (d *download) Close() error {
	body := d.body
	if body == nil {
		return nil
	}
	d.body = nil
	return body.Close()
}
