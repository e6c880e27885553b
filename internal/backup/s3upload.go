package backup

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"io"
	"time"

	"github.com/minio/minio-go/v7"
)

const (
	// abortTimeout bounds the removal of a failed upload, which delays a shutdown.
	abortTimeout = time.Second
	// An upload holds one part in memory. S3 accepts 10,000 parts, so their size doubles after
	// every partsPerSize of them: an object can have 484 GiB.
	partSize     = 8 << 20
	partsPerSize = 2000
)

func (s *s3Store) Put(ctx context.Context, name string, r io.Reader) error {
	u := &upload{s3Store: s, name: name, key: s.prefix + name}
	if err := u.run(ctx, r); err != nil {
		u.abort(ctx)
		return fmt.Errorf("uploading to %s: %w", s, err)
	}
	return nil
}

// upload stores an object of unknown size. minio's PutObject would allocate a complete part and
// send three requests for the smallest increment.
type upload struct {
	*s3Store
	name, key string
	id        string // of the multipart upload, once it has begun
	parts     []minio.CompletePart
}

// run sends r as one request if it is smaller than a part, and otherwise in parts.
func (u *upload) run(ctx context.Context, r io.Reader) error {
	var part bytes.Buffer
	for {
		limit := int64(partSize) << (len(u.parts) / partsPerSize)
		part.Reset()
		size, err := part.ReadFrom(io.LimitReader(r, limit))
		switch {
		case err != nil:
			return err
		case size < limit && len(u.parts) == 0:
			return u.retry(ctx, func() error { return u.sendWhole(ctx, part.Bytes()) })
		case size == 0:
			return u.retry(ctx, func() error { return u.complete(ctx) })
		}
		if err := u.retry(ctx, func() error { return u.sendPart(ctx, part.Bytes()) }); err != nil {
			return err
		}
	}
}

// contentMD5 returns the header Content-MD5. Every S3 server verifies it, and a bucket with Object
// Lock requires it.
func contentMD5(data []byte) string {
	digest := md5.Sum(data)
	return base64.StdEncoding.EncodeToString(digest[:])
}

func (u *upload) sendWhole(ctx context.Context, data []byte) error {
	opts := minio.PutObjectOptions{DisableContentSha256: true, ServerSideEncryption: u.encryption}
	body := bytes.NewReader(data)
	_, err := u.core.PutObject(ctx, u.bucket, u.key, body, body.Size(), contentMD5(data), "", opts)
	return err
}

func (u *upload) sendPart(ctx context.Context, data []byte) error {
	if u.id == "" {
		opts := minio.PutObjectOptions{ServerSideEncryption: u.encryption}
		id, err := u.core.NewMultipartUpload(ctx, u.bucket, u.key, opts)
		if err != nil {
			return err
		}
		u.id = id
	}
	opts := minio.PutObjectPartOptions{Md5Base64: contentMD5(data), DisableContentSha256: true}
	body := bytes.NewReader(data)
	part, err := u.core.PutObjectPart(ctx, u.bucket, u.key, u.id, len(u.parts)+1, body, body.Size(), opts)
	if err != nil {
		return err
	}
	u.parts = append(u.parts, minio.CompletePart{PartNumber: part.PartNumber, ETag: part.ETag})
	return nil
}

func (u *upload) complete(ctx context.Context) error {
	_, err := u.core.CompleteMultipartUpload(ctx, u.bucket, u.key, u.id, u.parts, minio.PutObjectOptions{})
	if minio.ToErrorResponse(err).Code != minio.NoSuchUpload {
		return err
	}
	// An earlier try may have completed the upload, and lost only its response.
	l := &listing{prefix: u.name}
	_ = u.continueListing(ctx, l)
	if len(l.found) > 0 {
		return nil
	}
	return err
}

func (u *upload) abort(ctx context.Context) {
	if u.id == "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()
	_ = u.core.AbortMultipartUpload(ctx, u.bucket, u.key, u.id) // Sweep repeats it
}
