package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/hashicorp/go-hclog"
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
	client     *s3Client
	bucket     string
	prefix     string                     // empty, or ends with a slash
	encryption types.ServerSideEncryption // empty for the bucket's default
	kmsKeyID   *string                    // nil for the server's default
	retryFor   time.Duration
	maxFiles   int
	partSize   int64
}

// bucketName also matches capitals and underscores, which old buckets and other servers allow.
var bucketName = regexp.MustCompile(`^[[:alnum:]][\w.-]{1,61}[[:alnum:]]$`)

// ParseS3 splits s3://bucket/prefix. The prefix is empty or ends with a slash. The error does not
// quote the location, which may contain a secret.
func ParseS3(location string) (bucket, prefix string, err error) {
	rest, ok := strings.CutPrefix(location, "s3://")
	bucket, prefix, _ = strings.Cut(rest, "/")
	if !ok || strings.ContainsAny(rest, ":@?") || !bucketName.MatchString(bucket) {
		return "", "", errors.New("the URL must be s3://BUCKET/PREFIX; " +
			"set endpoint and credentials with AWS_ENDPOINT_URL, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}
	prefix = strings.Trim(prefix, "/")
	if prefix != "" {
		prefix += "/"
	}
	return bucket, prefix, nil
}

func newS3(location string, o StoreOptions, dial dialFunc) (Store, error) {
	bucket, prefix, err := ParseS3(location)
	if err != nil {
		return nil, err
	}
	if o.Encryption != "" && o.Encryption != EncryptionS3 && o.Encryption != EncryptionKMS {
		return nil, fmt.Errorf("%q is no server-side encryption: use %s or %s",
			o.Encryption, EncryptionS3, EncryptionKMS)
	}
	client, err := newS3Client(dial)
	if err != nil {
		return nil, err
	}
	s := &s3Store{
		client:     client,
		bucket:     bucket,
		prefix:     prefix,
		encryption: types.ServerSideEncryption(o.Encryption),
		retryFor:   o.RetryFor,
		maxFiles:   maxFiles,
		partSize:   partSize,
	}
	if o.Encryption == EncryptionKMS && o.KMSKeyID != "" {
		s.kmsKeyID = &o.KMSKeyID
	}
	return s, nil
}

func (s *s3Store) String() string { return strings.TrimSuffix("s3://"+s.bucket+"/"+s.prefix, "/") }

func (s *s3Store) List(ctx context.Context, prefix string) ([]Info, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	found, err := s.list(ctx, s.prefix+prefix)
	if err != nil {
		endpoint := cmp.Or(aws.ToString(s.client.Options().BaseEndpoint), "Amazon S3")
		return nil, fmt.Errorf("listing %s at %s: %w", s, endpoint, s.client.advise(err))
	}
	return found, nil
}

var errRepeatedPage = errors.New("the server repeats a page: it must support the continuation tokens of ListObjectsV2")

// list returns the files whose keys begin with prefix.
func (s *s3Store) list(ctx context.Context, prefix string) ([]Info, error) {
	var found []Info
	var token *string
	seen := map[string]bool{}
	count := 0 // for maxFiles
	for {
		page, err := s.page(ctx, prefix, token)
		if err != nil {
			return nil, err
		}
		count += len(page.CommonPrefixes)
		for _, o := range page.Contents {
			key, etag := aws.ToString(o.Key), aws.ToString(o.ETag)
			count += 1 + (len(key)+len(etag))/listedSize
			if seen[key] {
				return nil, errRepeatedPage
			}
			seen[key] = !strings.HasSuffix(key, "/") // some servers list a directory on several pages
			// Not every server implements the delimiter.
			isBelow := strings.Contains(strings.TrimPrefix(key, prefix), "/")
			if !isBelow && strings.HasSuffix(key, extension) {
				name := strings.TrimPrefix(key, s.prefix)
				found = append(found, Info{Name: name, Size: aws.ToInt64(o.Size), revision: etag})
			}
		}
		token = page.NextContinuationToken
		switch {
		case count > s.maxFiles:
			return nil, errLongListing
		case !aws.ToBool(page.IsTruncated):
			return found, nil
		case aws.ToString(token) == "":
			return nil, errRepeatedPage
		}
	}
}

// page returns one page of a listing, with decoded keys. token is nil for the first.
func (s *s3Store) page(ctx context.Context, prefix string, token *string) (page *s3.ListObjectsV2Output, err error) {
	request := &s3.ListObjectsV2Input{
		Bucket: &s.bucket, Prefix: &prefix, Delimiter: new("/"), MaxKeys: new(int32(pageSize)),
		ContinuationToken: token,
		EncodingType:      types.EncodingTypeUrl, // XML cannot hold every key
	}
	err = s.retry(ctx, func() (err error) {
		page, err = s.client.ListObjectsV2(ctx, request, s.client.inRegion)
		return err
	})
	if err != nil || page.EncodingType != types.EncodingTypeUrl {
		return page, err
	}
	for i, o := range page.Contents {
		key, err := url.QueryUnescape(aws.ToString(o.Key))
		if err != nil {
			return nil, err
		}
		page.Contents[i].Key = &key
	}
	return page, nil
}

func (s *s3Store) Remove(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	request := &s3.DeleteObjectInput{Bucket: &s.bucket, Key: new(s.prefix + name)}
	return s.retry(ctx, func() error {
		_, err := s.client.DeleteObject(ctx, request, s.client.inRegion)
		if hasCode(err, "NoSuchKey") { // Google's response; Amazon's is a success
			return nil
		}
		return err
	})
}

func (s *s3Store) Sweep(ctx context.Context, log hclog.Logger) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	request := &s3.ListMultipartUploadsInput{Bucket: &s.bucket, Prefix: new(s.prefix + scheduledPrefix)}
	err := s.client.send(ctx, func() error {
		list, err := s.client.ListMultipartUploads(ctx, request, s.client.inRegion)
		if err != nil {
			return err
		}
		for _, u := range list.Uploads {
			if err == nil && u.Initiated != nil && time.Since(*u.Initiated) > abandonedAfter {
				err = s.abortUpload(ctx, u.Key, u.UploadId)
			}
		}
		return err
	})
	if err != nil && ctx.Err() == nil && !hasCode(err, "NoSuchUpload") {
		log.Warn("cannot remove unfinished uploads", "destination", s.String(), "error", err)
	}
}

func (s *s3Store) abortUpload(ctx context.Context, key, id *string) error {
	request := &s3.AbortMultipartUploadInput{Bucket: &s.bucket, Key: key, UploadId: id}
	_, err := s.client.AbortMultipartUpload(ctx, request, s.client.inRegion)
	return err
}
