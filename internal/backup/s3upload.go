package backup

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

const (
	// abortTimeout bounds the removal of a failed upload, which delays a shutdown.
	abortTimeout = time.Second
	// An upload holds one part in memory. R2 requires parts of equal size, and S3 accepts maxParts
	// of them, so an object can have 156 GiB.
	partSize = 16 << 20
	maxParts = 10_000
)

func (s *s3Store) Put(ctx context.Context, name string, r io.Reader) error {
	u := &upload{s3Store: s, name: name, key: s.prefix + name}
	if err := u.run(ctx, r); err != nil {
		u.abort(ctx)
		return fmt.Errorf("uploading to %s: %w", s, err)
	}
	return nil
}

// upload stores an object of unknown size. The SDK's transfer manager would hold several parts in
// memory, and could not repeat a request for retryFor.
type upload struct {
	*s3Store
	name, key string
	id        *string // of the multipart upload, once it has begun
	parts     []types.CompletedPart
}

// run sends r as one request if it is smaller than a part, and otherwise in parts.
func (u *upload) run(ctx context.Context, r io.Reader) error {
	var part bytes.Buffer
	for {
		part.Reset()
		size, err := part.ReadFrom(io.LimitReader(r, u.partSize))
		switch {
		case err != nil:
			return err
		case size < u.partSize && len(u.parts) == 0:
			return u.retry(ctx, func() error { return u.sendWhole(ctx, part.Bytes()) })
		case size == 0:
			return u.retry(ctx, func() error { return u.complete(ctx) })
		case len(u.parts) == maxParts:
			return fmt.Errorf("a file in a bucket can have at most %d GiB: save to a directory", maxParts*partSize>>30)
		}
		if err := u.retry(ctx, func() error { return u.sendPart(ctx, part.Bytes()) }); err != nil {
			return err
		}
	}
}

// contentMD5 returns the header Content-MD5. Every S3 server verifies it, and a bucket with Object
// Lock requires it.
func contentMD5(data []byte) *string {
	digest := md5.Sum(data)
	return new(base64.StdEncoding.EncodeToString(digest[:]))
}

func (u *upload) sendWhole(ctx context.Context, data []byte) error {
	_, err := u.client.PutObject(ctx, &s3.PutObjectInput{
		Bucket: &u.bucket, Key: &u.key, Body: bytes.NewReader(data), ContentMD5: contentMD5(data),
		ServerSideEncryption: u.encryption, SSEKMSKeyId: u.kmsKeyID,
	}, u.client.inRegion)
	return err
}

func (u *upload) sendPart(ctx context.Context, data []byte) error {
	if u.id == nil {
		begun, err := u.client.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{
			Bucket: &u.bucket, Key: &u.key, ServerSideEncryption: u.encryption, SSEKMSKeyId: u.kmsKeyID,
		}, u.client.inRegion)
		if err != nil {
			return err
		}
		u.id = begun.UploadId
	}
	number := int32(len(u.parts) + 1)
	part, err := u.client.UploadPart(ctx, &s3.UploadPartInput{
		Bucket: &u.bucket, Key: &u.key, UploadId: u.id, PartNumber: &number,
		Body: bytes.NewReader(data), ContentMD5: contentMD5(data),
	}, u.client.inRegion)
	if err != nil {
		return err
	}
	u.parts = append(u.parts, types.CompletedPart{PartNumber: &number, ETag: part.ETag})
	return nil
}

func (u *upload) complete(ctx context.Context) error {
	done, err := u.client.CompleteMultipartUpload(ctx, &s3.CompleteMultipartUploadInput{
		Bucket: &u.bucket, Key: &u.key, UploadId: u.id,
		MultipartUpload: &types.CompletedMultipartUpload{Parts: u.parts},
	}, u.client.inRegion)
	if err == nil && done.Bucket == nil && done.ETag == nil {
		// The status 200 comes before the result, and the SDK accepts a response that ends there.
		return errors.New("the response does not confirm the upload")
	}
	if !hasCode(err, "NoSuchUpload") {
		return err
	}
	// An earlier try may have completed the upload, and lost only its response.
	if found, _ := u.List(ctx, u.name); len(found) > 0 {
		return nil
	}
	return err
}

func (u *upload) abort(ctx context.Context) {
	if u.id == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()
	_ = u.abortUpload(ctx, &u.key, u.id) // Sweep repeats it
}
