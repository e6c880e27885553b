package backup

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/encrypt"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/neogan74/konsul/internal/outbound"
)

const (
	// requestTimeout bounds a listing and a removal.
	requestTimeout = 10 * time.Minute
	// abandonedAfter is the age at which Sweep removes an unfinished upload.
	abandonedAfter = 24 * time.Hour
)

// The kinds of server-side encryption, by their names in S3.
const (
	EncryptionS3  = "AES256"
	EncryptionKMS = "aws:kms"
)

// s3Store is a prefix in an S3 bucket as a Store. It lists only names that end in ".snap".
type s3Store struct {
	core       *minio.Core
	transport  *stallTransport
	bucket     string
	prefix     string             // empty, or ends with a slash
	encryption encrypt.ServerSide // nil for the bucket's default
	retryFor   time.Duration
	maxFiles   int
}

// ParseS3 splits s3://bucket/prefix. The prefix is empty or ends with a slash. The error does not
// quote the location, which may contain a secret.
func ParseS3(location string) (bucket, prefix string, err error) {
	rest, ok := strings.CutPrefix(location, "s3://")
	bucket, prefix, _ = strings.Cut(rest, "/")
	if !ok || strings.ContainsAny(rest, ":@?") || s3utils.CheckValidBucketName(bucket) != nil {
		return "", "", errors.New("the URL must be s3://BUCKET/PREFIX; " +
			"set endpoint and credentials with AWS_ENDPOINT_URL, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}
	prefix = strings.Trim(prefix, "/")
	if prefix != "" {
		prefix += "/"
	}
	return bucket, prefix, nil
}

// validEndpoint reports whether u is an HTTP or HTTPS URL without credentials and without a path.
func validEndpoint(u *url.URL) bool {
	isHTTP := u.Scheme == "http" || u.Scheme == "https"
	return isHTTP && u.User == nil && len(u.Path) <= len("/")
}

// newS3 takes endpoint, region and credentials from the environment, like the AWS tools. dial is
// nil except in tests.
func newS3(
	location string, o StoreOptions, dial func(ctx context.Context, network, addr string) (net.Conn, error),
) (Store, error) {
	bucket, prefix, err := ParseS3(location)
	if err != nil {
		return nil, err
	}
	configured := cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"))
	endpoint, err := url.Parse(cmp.Or(configured, "https://s3.amazonaws.com"))
	if err != nil || !validEndpoint(endpoint) {
		return nil, errors.New("AWS_ENDPOINT_URL_S3 or AWS_ENDPOINT_URL " +
			"must be https://HOST[:PORT] or http://HOST[:PORT]")
	}
	secure := endpoint.Scheme == "https"
	transport, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, fmt.Errorf("making the S3 client: %w", err)
	}
	transport.ResponseHeaderTimeout = 0 // stallTransport has the timeouts
	if dial != nil {
		transport.DialContext = dial
	}
	s := &s3Store{
		transport: &stallTransport{next: outbound.Transport(transport)},
		bucket:    bucket,
		prefix:    prefix,
		retryFor:  o.RetryFor,
		maxFiles:  maxFiles,
	}
	s.encryption, err = serverSideEncryption(o)
	if err != nil {
		return nil, err
	}
	s.core, err = minio.NewCore(endpoint.Host, &minio.Options{
		Creds: credentials.NewChainCredentials([]credentials.Provider{
			&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}, &credentials.IAM{},
		}),
		Region: cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")),
		Secure: secure, Transport: documentCheck{s.transport},
		MaxRetries: 2, // the library needs a second try to find the region; s3Store.retry does the rest
	})
	if err != nil {
		return nil, fmt.Errorf("making the S3 client: %w", err)
	}
	return s, nil
}

func serverSideEncryption(o StoreOptions) (encrypt.ServerSide, error) {
	switch o.Encryption {
	case "":
		return nil, nil
	case EncryptionS3:
		return encrypt.NewSSE(), nil
	case EncryptionKMS:
		return encrypt.NewSSEKMS(o.KMSKeyID, nil)
	}
	return nil, fmt.Errorf("%q is no server-side encryption: use %s or %s", o.Encryption, EncryptionS3, EncryptionKMS)
}

func (s *s3Store) String() string { return strings.TrimSuffix("s3://"+s.bucket+"/"+s.prefix, "/") }

func (s *s3Store) List(ctx context.Context, prefix string) ([]Info, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	l := &listing{prefix: prefix}
	var err error
	for done := false; !done && err == nil; {
		err = s.retry(ctx, func() error {
			before := len(l.found)
			err := s.continueListing(ctx, l)
			done = err == nil
			if len(l.found) > before && s.isTemporary(err) {
				return nil // progress renews the time for retries
			}
			return err
		})
	}
	if minio.ToErrorResponse(err).StatusCode == http.StatusForbidden {
		err = fmt.Errorf("%w (check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and the permission s3:ListBucket)", err)
	}
	if errors.As(err, new(x509.UnknownAuthorityError)) {
		err = fmt.Errorf("%w (set SSL_CERT_FILE to a readable file with the certificate authority of the bucket)", err)
	}
	if err != nil {
		return nil, fmt.Errorf("listing %s at %s: %w", s, s.core.EndpointURL(), err)
	}
	return l.found, nil
}

var errRepeatedPage = errors.New("the server repeats a page: it must support the continuation tokens of ListObjectsV2")

// listing is a listing in progress.
type listing struct {
	prefix string
	found  []Info
	count  int // for maxFiles
}

// continueListing adds the files after the last one of l. After an error, l has those so far.
func (s *s3Store) continueListing(ctx context.Context, l *listing) error {
	opts := minio.ListObjectsOptions{Prefix: s.prefix + l.prefix, FetchOwner: new(false), MaxKeys: pageSize}
	if after := Catalog(l.found).Last().Name; after != "" {
		opts.StartAfter = s.prefix + after
	}
	seen := map[string]bool{}
	for o := range s.core.ListObjectsIter(ctx, s.bucket, opts) {
		if o.Err != nil {
			return o.Err
		}
		l.count += 1 + (len(o.Key)+len(o.ETag))/listedSize
		if l.count > s.maxFiles {
			return errLongListing
		}
		if seen[o.Key] {
			return errRepeatedPage
		}
		seen[o.Key] = !strings.HasSuffix(o.Key, "/") // some servers list a directory on several pages
		// Not every server implements the delimiter.
		isBelow := strings.Contains(strings.TrimPrefix(o.Key, opts.Prefix), "/")
		if !isBelow && o.Key > opts.StartAfter && strings.HasSuffix(o.Key, extension) {
			l.found = append(l.found, Info{Name: strings.TrimPrefix(o.Key, s.prefix), Size: o.Size, revision: o.ETag})
		}
	}
	return ctx.Err() // the iterator ends without an error when ctx ends
}

func (s *s3Store) Remove(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return s.retry(ctx, func() error {
		return s.core.RemoveObject(ctx, s.bucket, s.prefix+name, minio.RemoveObjectOptions{})
	})
}

func (s *s3Store) Sweep(ctx context.Context, log hclog.Logger) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	list, err := s.core.ListMultipartUploads(ctx, s.bucket, s.prefix+scheduledPrefix, "", "", "", pageSize)
	for _, u := range list.Uploads {
		if err == nil && time.Since(u.Initiated) > abandonedAfter {
			err = s.core.AbortMultipartUpload(ctx, s.bucket, u.Key, u.UploadID)
		}
	}
	if err != nil && ctx.Err() == nil && minio.ToErrorResponse(err).Code != minio.NoSuchUpload {
		log.Warn("cannot remove unfinished uploads", "destination", s.String(), "error", err)
	}
}
