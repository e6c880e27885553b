package backup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

const (
	// stallTimeout ends a request during which no byte is sent or received.
	stallTimeout = 15 * time.Second
	// requestTimeout bounds a listing, a removal and the upload of one part.
	requestTimeout = 10 * time.Minute
	// abortTimeout bounds the removal of a failed upload, which delays a shutdown.
	abortTimeout = time.Second
	// abandonedAfter is the age at which Sweep removes an unfinished upload.
	abandonedAfter = 24 * time.Hour
	// An upload holds one part in memory. S3 accepts 10,000 parts, so their size doubles after
	// every partsPerSize of them: an object can have 484 GiB.
	partSize     = 8 << 20
	partsPerSize = 2000
)

// s3Store is a prefix in an S3 bucket as a Store. It lists only names that end in ".snap".
type s3Store struct {
	core   *minio.Core
	bucket string
	prefix string // empty, or ends with a slash
}

// ParseS3 splits s3://bucket/prefix. The prefix is empty or ends with a slash. The error does not
// quote the location, which may contain a secret.
func ParseS3(location string) (bucket, prefix string, err error) {
	rest, ok := strings.CutPrefix(location, "s3://")
	bucket, prefix, _ = strings.Cut(rest, "/")
	if !ok || strings.ContainsAny(rest, ":@?") || s3utils.CheckValidBucketName(bucket) != nil {
		return "", "", errors.New("the URL must be s3://BUCKET/PREFIX; set endpoint and credentials with AWS_ENDPOINT_URL, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}
	if prefix = strings.Trim(prefix, "/"); prefix != "" {
		prefix += "/"
	}
	return bucket, prefix, nil
}

// newS3 takes endpoint, region and credentials from the environment, like the AWS tools.
func newS3(location string, stall time.Duration) (Store, error) {
	bucket, prefix, err := ParseS3(location)
	if err != nil {
		return nil, err
	}
	endpoint, err := url.Parse(cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), "https://s3.amazonaws.com"))
	if err != nil || endpoint.Scheme != "http" && endpoint.Scheme != "https" || endpoint.User != nil || len(endpoint.Path) > 1 {
		return nil, errors.New("AWS_ENDPOINT_URL_S3 or AWS_ENDPOINT_URL must be https://HOST[:PORT] or http://HOST[:PORT]")
	}
	secure := endpoint.Scheme == "https"
	transport, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, fmt.Errorf("making the S3 client: %w", err)
	}
	transport.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := (&net.Dialer{Timeout: stall}).DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return stallConn{conn, stall}, nil
	}
	core, err := minio.NewCore(endpoint.Host, &minio.Options{
		Creds: credentials.NewChainCredentials([]credentials.Provider{
			&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}, &credentials.IAM{},
		}),
		Region: cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")),
		Secure: secure, Transport: transport, MaxRetries: 3,
	})
	if err != nil {
		return nil, fmt.Errorf("making the S3 client: %w", err)
	}
	return &s3Store{core, bucket, prefix}, nil
}

// stallConn fails after a timeout without progress in either direction.
type stallConn struct {
	net.Conn
	timeout time.Duration
}

func (c stallConn) Read(b []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.timeout)) // if it fails, so does Read
	return c.Conn.Read(b)
}

func (c stallConn) Write(b []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.timeout)) // if it fails, so does Write
	return c.Conn.Write(b)
}

func (s *s3Store) String() string { return strings.TrimSuffix("s3://"+s.bucket+"/"+s.prefix, "/") }

func (s *s3Store) List(ctx context.Context, prefix string) (found []Info, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	first := ""
	for o := range s.core.ListObjectsIter(ctx, s.bucket, minio.ListObjectsOptions{Prefix: s.prefix + prefix, Recursive: true, FetchOwner: new(false)}) {
		if err = o.Err; err != nil {
			break
		}
		if o.Key == first { // the listing would grow until the timeout
			err = errors.New("the server repeats the first page: it must support the continuation tokens of ListObjectsV2")
			break
		}
		if first = cmp.Or(first, o.Key); strings.HasSuffix(o.Key, extension) {
			found = append(found, Info{Name: strings.TrimPrefix(o.Key, s.prefix), Size: o.Size})
		}
	}
	if minio.ToErrorResponse(err).StatusCode == http.StatusForbidden {
		err = fmt.Errorf("%w (check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and the permission s3:ListBucket)", err)
	}
	// The iterator ends without an error when ctx ends.
	if err := cmp.Or(err, ctx.Err()); err != nil {
		return nil, fmt.Errorf("listing %s at %s: %w", s, s.core.EndpointURL(), err)
	}
	return found, nil
}

func (s *s3Store) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	r, _, _, err := s.core.GetObject(ctx, s.bucket, s.prefix+name, minio.GetObjectOptions{})
	if minio.ToErrorResponse(err).Code == minio.NoSuchKey {
		return nil, ErrNotFound
	}
	return r, err
}

func (s *s3Store) Put(ctx context.Context, name string, r io.Reader) error {
	u := &upload{s3Store: s, key: s.prefix + name}
	for {
		done, err := u.next(ctx, r)
		if err != nil {
			u.abort(ctx)
			return fmt.Errorf("uploading to %s: %w", s, err)
		}
		if done {
			return nil
		}
	}
}

// upload stores an object of unknown size. minio's PutObject would allocate a complete part and
// send three requests for the smallest increment.
type upload struct {
	*s3Store
	key   string
	id    string // of the multipart upload, once it has begun
	parts []minio.CompletePart
	buf   bytes.Buffer
}

// next sends the next part of r, and completes the object after the last one.
func (u *upload) next(ctx context.Context, r io.Reader) (last bool, err error) {
	limit := int64(partSize) << (len(u.parts) / partsPerSize)
	u.buf.Reset()
	size, err := u.buf.ReadFrom(io.LimitReader(r, limit))
	if err != nil {
		return false, err
	}
	last = size < limit
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	// Every S3 server verifies Content-MD5, and a bucket with Object Lock requires it.
	digest := md5.Sum(u.buf.Bytes())
	body, sum := bytes.NewReader(u.buf.Bytes()), base64.StdEncoding.EncodeToString(digest[:])
	opts := minio.PutObjectOptions{DisableContentSha256: true}
	if u.id == "" {
		if last {
			_, err = u.core.PutObject(ctx, u.bucket, u.key, body, size, sum, "", opts)
			return true, err
		}
		if u.id, err = u.core.NewMultipartUpload(ctx, u.bucket, u.key, opts); err != nil {
			return false, err
		}
	}
	if size > 0 {
		part, err := u.core.PutObjectPart(ctx, u.bucket, u.key, u.id, len(u.parts)+1, body, size,
			minio.PutObjectPartOptions{Md5Base64: sum, DisableContentSha256: true})
		if err != nil {
			return false, err
		}
		u.parts = append(u.parts, minio.CompletePart{PartNumber: part.PartNumber, ETag: part.ETag})
	}
	if last {
		_, err = u.core.CompleteMultipartUpload(ctx, u.bucket, u.key, u.id, u.parts, opts)
	}
	return last, err
}

func (u *upload) abort(ctx context.Context) {
	if u.id == "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()
	_ = u.core.AbortMultipartUpload(ctx, u.bucket, u.key, u.id) // Sweep repeats it
}

func (s *s3Store) Remove(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return s.core.RemoveObject(ctx, s.bucket, s.prefix+name, minio.RemoveObjectOptions{})
}

func (s *s3Store) Sweep(ctx context.Context, log hclog.Logger) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	list, err := s.core.ListMultipartUploads(ctx, s.bucket, s.prefix+scheduledPrefix, "", "", "", 1000)
	for _, u := range list.Uploads {
		if err == nil && time.Since(u.Initiated) > abandonedAfter {
			err = s.core.AbortMultipartUpload(ctx, s.bucket, u.Key, u.UploadID)
		}
	}
	if err != nil && ctx.Err() == nil && minio.ToErrorResponse(err).Code != minio.NoSuchUpload {
		log.Warn("cannot remove unfinished uploads", "destination", s.String(), "error", err)
	}
}
