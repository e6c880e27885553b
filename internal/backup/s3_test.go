package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/backup/s3test"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

func bucket(t *testing.T) (*s3test.Server, Store) {
	t.Helper()
	server := s3test.Start()
	return server, storeOf(t, server, StoreOptions{})
}

// storeOf returns a store in the server's bucket. The settings, NAME=value, replace the server's.
func storeOf(t *testing.T, server *s3test.Server, o StoreOptions, settings ...string) Store {
	t.Helper()
	t.Cleanup(server.Close)
	for _, setting := range append(server.Settings(), settings...) {
		name, value, _ := strings.Cut(setting, "=")
		t.Setenv(name, value)
	}
	s, err := newS3("s3://"+s3test.Bucket+"/a/b/", o, dialLoopback)
	require.NoError(t, err)
	return s
}

var errNotLoopback = errors.New("the test has no server at")

// dialLoopback refuses all addresses but that of the stand-ins, and names them in its error.
func dialLoopback(ctx context.Context, network, addr string) (net.Conn, error) {
	if !strings.HasPrefix(addr, "127.0.0.1:") {
		return nil, fmt.Errorf("%w %s", errNotLoopback, addr)
	}
	return bubble.Network{}.DialContext(ctx, network, addr)
}

func TestStores(t *testing.T) {
	_, s3 := bucket(t)
	ctx, data := t.Context(), make([]byte, partSize+1)
	rand.NewChaCha8([32]byte{}).Read(data)
	const name = scheduledPrefix + "a.snap"
	for s, sizes := range map[Store][]int{
		dirStore{open(t)}: {10},
		s3:                testkit.Size([]int{10, partSize + 1}, []int{10, partSize, partSize + 1}),
	} {
		require.NoError(t, s.Put(ctx, scheduledDir+"/other.snap", strings.NewReader("x")))
		for _, size := range sizes {
			torn := io.MultiReader(bytes.NewReader(data[:size]), iotest.ErrReader(io.ErrUnexpectedEOF))
			require.ErrorIs(t, s.Put(ctx, name, torn), io.ErrUnexpectedEOF)
			_, err := s.Open(ctx, name)
			require.ErrorIs(t, err, ErrNotFound)

			require.NoError(t, s.Put(ctx, name, bytes.NewReader(data[:size])))
			list, err := s.List(ctx, scheduledPrefix)
			require.NoError(t, err)
			require.NotEmpty(t, list[0].revision)
			require.Equal(t, []Info{{Name: name, Size: int64(size), revision: list[0].revision}}, list)
			r, err := s.Open(ctx, name)
			require.NoError(t, err)
			got, err := io.ReadAll(r)
			r.Close()
			require.NoError(t, err)
			require.True(t, bytes.Equal(data[:size], got))
			require.NoError(t, s.Remove(ctx, name))
			require.NoError(t, s.Remove(ctx, name))
		}
		ended, cancel := context.WithCancel(ctx)
		cancel()
		_, err := s.List(ended, "")
		require.ErrorIs(t, err, context.Canceled, "an incomplete listing")
	}
	request := &awss3.ListMultipartUploadsInput{Bucket: new(s3test.Bucket)}
	left, err := s3.(*s3Store).client.ListMultipartUploads(ctx, request)
	require.NoError(t, err)
	require.Empty(t, left.Uploads)
}

func TestServerSideEncryption(t *testing.T) {
	const header = "X-Amz-Server-Side-Encryption"
	for size, o := range map[int]StoreOptions{
		1:        {Encryption: EncryptionS3},
		partSize: {Encryption: EncryptionKMS, KMSKeyID: "key-1"},
	} {
		server := s3test.Start()
		server.Inject(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			got := StoreOptions{Encryption: r.Header.Get(header), KMSKeyID: r.Header.Get(header + "-Aws-Kms-Key-Id")}
			want := o
			if r.URL.Query().Has("uploadId") { // S3 refuses the headers after an upload has begun
				want = StoreOptions{}
			}
			if got.Encryption != want.Encryption || got.KMSKeyID != want.KMSKeyID {
				w.WriteHeader(http.StatusForbidden)
				return
			}
			next.ServeHTTP(w, r)
		})
		require.NoError(t, storeOf(t, server, o).Put(t.Context(), "a.snap", bytes.NewReader(make([]byte, size))))
	}
}

func TestAWrongListingIsAnError(t *testing.T) {
	server, s := bucket(t)
	for _, name := range []string{"a.snap", "b.snap"} {
		require.NoError(t, s.Put(t.Context(), name, strings.NewReader("x")))
	}
	server.Inject(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		r.URL.RawQuery = "list-type=2&max-keys=1" // without the continuation token
		next.ServeHTTP(w, r)
	})
	_, err := s.List(testkit.Context(t), "")
	require.ErrorContains(t, err, "repeats")

	server.Inject(func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		io.WriteString(w, "<html>Sorry</html>")
	})
	_, err = s.List(testkit.Context(t), "")
	require.ErrorContains(t, err, "not a listing")

	server.Inject(respond(http.StatusOK, "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>"))
	_, err = s.List(testkit.Context(t), "")
	require.ErrorIs(t, err, errRepeatedPage, "a further page without a token")
}

// respond is a fault with a fixed response.
func respond(status int, body string) s3test.Fault {
	return func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body)
	}
}

func TestAListingDecodesItsKeys(t *testing.T) {
	server, s := bucket(t)
	for encoding, want := range map[string]string{"<EncodingType>url</EncodingType>": "c d+.snap", "": "c+d%2B.snap"} {
		server.Inject(respond(http.StatusOK,
			"<ListBucketResult>"+encoding+"<Contents><Key>a/b/c+d%2B.snap</Key></Contents></ListBucketResult>"))
		list, err := s.List(t.Context(), "")
		require.NoError(t, err)
		require.Equal(t, []Info{{Name: want}}, list)
	}
}

func TestPartsHaveEqualSize(t *testing.T) {
	testkit.Long(t)
	server, s := bucket(t)
	s.(*s3Store).partSize = 2
	var parts atomic.Int64
	server.Inject(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if !r.URL.Query().Has("partNumber") {
			next.ServeHTTP(w, r)
		} else if r.ContentLength == 2 {
			parts.Add(1)
		}
	})
	err := s.Put(t.Context(), "a.snap", bytes.NewReader(make([]byte, 2*maxParts+1)))
	require.ErrorContains(t, err, "at most 156 GiB")
	require.EqualValues(t, maxParts, parts.Load())
}

func TestAnUploadNeedsItsConfirmation(t *testing.T) {
	server, s := bucket(t)
	s.(*s3Store).partSize = 2
	for _, body := range []string{" ", "<html>Sorry</html>", "<Error><Code>InternalError</Code></Error>"} {
		server.Inject(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			if r.Method == http.MethodPost && r.URL.Query().Has("uploadId") {
				respond(http.StatusOK, body)(w, r, next)
				return
			}
			next.ServeHTTP(w, r)
		})
		require.Error(t, s.Put(t.Context(), "a.snap", strings.NewReader("abc")), body)
	}
}

func TestSweepAbortsOnlyOldUploads(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *s3test.Server, s Store) {
		client, bucket := s.(*s3Store).client, new(s3test.Bucket)
		begin := func(name string) {
			request := &awss3.CreateMultipartUploadInput{Bucket: bucket, Key: new("a/b/" + scheduledPrefix + name)}
			_, err := client.CreateMultipartUpload(t.Context(), request)
			require.NoError(t, err)
		}
		begin("old")
		time.Sleep(abandonedAfter + time.Minute)
		begin("new")
		s.Sweep(t.Context(), hclog.NewNullLogger())
		left, err := client.ListMultipartUploads(t.Context(), &awss3.ListMultipartUploadsInput{Bucket: bucket})
		require.NoError(t, err)
		require.Len(t, left.Uploads, 1)
		require.Equal(t, "a/b/"+scheduledPrefix+"new", *left.Uploads[0].Key)
	})
}

func FuzzParseS3(f *testing.F) {
	for _, seed := range []string{"s3://backups", "s3://my.Old_bucket//a/b/", "s3://id:key@backups", "s3:///a"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, location string) {
		bucket, prefix, err := ParseS3(location)
		if err != nil {
			return
		}
		require.Equal(t, url.PathEscape(bucket), bucket)
		require.True(t, prefix == "" || (prefix[0] != '/' && strings.HasSuffix(prefix, "/")))
		sameBucket, samePrefix, err := ParseS3((&s3Store{bucket: bucket, prefix: prefix}).String())
		require.NoError(t, err)
		require.Equal(t, []string{bucket, prefix}, []string{sameBucket, samePrefix})
	})
}

func TestErrorsOfLocationsHaveNoSecret(t *testing.T) {
	t.Setenv("AWS_ENDPOINT_URL_S3", "https://id:hunter2@example.com")
	for _, location := range []string{"s3://id:hunter2@bucket/a", "s3://bucket/a?key=hunter2", "s3://bucket"} {
		_, err := NewStore(location, StoreOptions{})
		require.Error(t, err)
		require.NotContains(t, err.Error(), "hunter2")
	}
}
