package backup

import (
	"context"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/backup/s3test"
)

func TestRefusedCredentialsAreReadAgain(t *testing.T) {
	profile := func(key string) string {
		return "[default]\naws_access_key_id = " + key + "\naws_secret_access_key = secret-" + key
	}
	for code, status := range map[string]int{"InvalidAccessKeyId": 403, "ExpiredToken": 400} {
		server, path := s3test.Start(), fileWith(t, profile("old"))
		s := storeOf(t, server, StoreOptions{},
			"AWS_ACCESS_KEY_ID=", "AWS_SECRET_ACCESS_KEY=", "AWS_SHARED_CREDENTIALS_FILE="+path)
		require.NoError(t, s.Put(t.Context(), "a.snap", strings.NewReader("x")))

		var refused atomic.Int64
		server.Inject(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			if strings.Contains(r.Header.Get("Authorization"), "Credential=new/") {
				next.ServeHTTP(w, r)
				return
			}
			refused.Add(1)
			respond(status, "<Error><Code>"+code+"</Code></Error>")(w, r, next)
		})
		_, err := s.List(t.Context(), "")
		require.ErrorContains(t, err, path)
		require.EqualValues(t, 1, refused.Load(), "the same credentials are not tried again")

		require.NoError(t, os.WriteFile(path, []byte(profile("new")), 0o600))
		require.NoError(t, s.Put(t.Context(), "b.snap", strings.NewReader("x")))
	}
}

func TestAProviderThatHangsIsReplaced(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *s3test.Server, s Store) {
		hang := aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			<-t.Context().Done()
			return aws.Credentials{}, t.Context().Err()
		})
		s.(*s3Store).client.provider.Store(new(aws.CredentialsProvider(aws.NewCredentialsCache(hang))))
		require.ErrorContains(t, s.Put(t.Context(), "a.snap", strings.NewReader("x")), "credential_process")
		require.NoError(t, s.Put(t.Context(), "a.snap", strings.NewReader("x")))
	})
}
