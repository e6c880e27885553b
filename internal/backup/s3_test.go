package backup

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/backup/s3test"
	"github.com/neogan74/konsul/internal/testkit"
)

func bucket(t *testing.T) (*s3test.Server, Store) {
	t.Helper()
	server := s3test.Start()
	return server, storeOf(t, server, StoreOptions{}, nil)
}

func storeOf(
	t *testing.T, server *s3test.Server, o StoreOptions, dial func(context.Context, string, string) (net.Conn, error),
) Store {
	t.Helper()
	t.Cleanup(server.Close)
	for _, e := range server.Env() {
		name, value, _ := strings.Cut(e, "=")
		t.Setenv(name, value)
	}
	s, err := newS3("s3://"+s3test.Bucket+"/a/b/", o, dial)
	require.NoError(t, err)
	return s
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
	left, err := s3.(*s3Store).core.ListMultipartUploads(ctx, s3test.Bucket, "", "", "", "", 10)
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
		require.NoError(t, storeOf(t, server, o, nil).Put(t.Context(), "a.snap", bytes.NewReader(make([]byte, size))))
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
}

func TestErrorsOfLocationsHaveNoSecret(t *testing.T) {
	t.Setenv("AWS_ENDPOINT_URL_S3", "https://id:hunter2@example.com")
	for _, location := range []string{"s3://id:hunter2@bucket/a", "s3://bucket/a?key=hunter2", "s3://bucket"} {
		_, err := NewStore(location, StoreOptions{})
		require.Error(t, err)
		require.NotContains(t, err.Error(), "hunter2")
	}
}
