package backup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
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
	"github.com/minio/minio-go/v7/pkg/encrypt"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

const (
	// requestTimeout bounds a listing and a removal.
	requestTimeout = 10 * time.Minute
	// maxPageBytes bounds one response of a listing, which has at most 1,000 names of 1 KiB.
	maxPageBytes = 16 << 20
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
}

// ParseS3 splits s3://bucket/prefix. The prefix is empty or ends with a slash. The error does not
// quote the location, which may contain a secret.
func ParseS3(location string) (bucket, prefix string, err error) {
	rest, ok := strings.CutPrefix(location, "s3://")
	bucket, prefix, _ = strings.Cut(rest, "/")
	if !ok || strings.ContainsAny(rest, ":@?") || s3utils.CheckValidBucketName(bucket) != nil {
		return "", "", errors.New("the URL must be s3://BUCKET/PREFIX; set endpoint and credentials with AWS_ENDPOINT_URL, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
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
func newS3(location string, o StoreOptions, dial func(ctx context.Context, network, addr string) (net.Conn, error)) (Store, error) {
	bucket, prefix, err := ParseS3(location)
	if err != nil {
		return nil, err
	}
	endpoint, err := url.Parse(cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), "https://s3.amazonaws.com"))
	if err != nil || !validEndpoint(endpoint) {
		return nil, errors.New("AWS_ENDPOINT_URL_S3 or AWS_ENDPOINT_URL must be https://HOST[:PORT] or http://HOST[:PORT]")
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
	s := &s3Store{transport: &stallTransport{next: transport}, bucket: bucket, prefix: prefix, retryFor: o.RetryFor}
	s.encryption, err = serverSideEncryption(o)
	if err != nil {
		return nil, err
	}
	s.core, err = minio.NewCore(endpoint.Host, &minio.Options{
		Creds: credentials.NewChainCredentials([]credentials.Provider{
			&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}, &credentials.IAM{},
		}),
		Region: cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")),
		Secure: secure, Transport: listingCheck{s.transport},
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
	var found []Info
	var err error
	for done := false; !done && err == nil; {
		err = s.retry(ctx, func() error {
			more, err := s.listAfter(ctx, prefix, Catalog(found).Last().Name)
			found = append(found, more...)
			done = err == nil
			if len(more) > 0 && s.isTemporary(err) {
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
	return found, nil
}

var errRepeatedPage = errors.New("the server repeats a page: it must support the continuation tokens of ListObjectsV2")

// listAfter lists the files after a name, or all for "". With an error it returns those so far.
func (s *s3Store) listAfter(ctx context.Context, prefix, after string) (found []Info, err error) {
	opts := minio.ListObjectsOptions{Prefix: s.prefix + prefix, FetchOwner: new(false)}
	if after != "" {
		opts.StartAfter = s.prefix + after
	}
	seen := map[string]bool{}
	for o := range s.core.ListObjectsIter(ctx, s.bucket, opts) {
		if o.Err != nil {
			return found, o.Err
		}
		if seen[o.Key] { // the listing would grow until the timeout
			return found, errRepeatedPage
		}
		seen[o.Key] = !strings.HasSuffix(o.Key, "/") // some servers list a directory on several pages
		// Not every server implements the delimiter.
		isBelow := strings.Contains(strings.TrimPrefix(o.Key, opts.Prefix), "/")
		if !isBelow && o.Key > opts.StartAfter && strings.HasSuffix(o.Key, extension) {
			found = append(found, Info{Name: strings.TrimPrefix(o.Key, s.prefix), Size: o.Size, revision: o.ETag})
		}
	}
	return found, ctx.Err() // the iterator ends without an error when ctx ends
}

// listingCheck fails a request for a listing if its response is something else, such as a proxy's
// error page with the status 200. The library would take that for an empty last page, and a restore
// would then miss the newest backups.
type listingCheck struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (c listingCheck) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := c.next.RoundTrip(req)
	if err != nil || resp.StatusCode != http.StatusOK || !req.URL.Query().Has("list-type") {
		return resp, err
	}
	defer resp.Body.Close()
	page, err := io.ReadAll(io.LimitReader(resp.Body, maxPageBytes))
	if err != nil {
		return nil, err
	}
	// Servers name the root element ListBucketResult or ListObjectsV2Result.
	if !bytes.Contains(page, []byte("<List")) {
		return nil, errors.New("the response is not a listing of a bucket: check AWS_ENDPOINT_URL and proxies")
	}
	resp.Body = io.NopCloser(bytes.NewReader(page))
	return resp, nil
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
