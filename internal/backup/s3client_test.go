package backup

import (
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/backup/s3test"
	"github.com/neogan74/konsul/internal/outbound"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// fileWith returns the path of a new file.
func fileWith(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// onlyIn is a bucket of a region. It responds to requests for other regions with status, and counts
// them.
func onlyIn(region string, status int, refused *atomic.Int64) s3test.Fault {
	return func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if strings.Contains(r.Header.Get("Authorization"), "/"+region+"/s3/") {
			next.ServeHTTP(w, r)
			return
		}
		refused.Add(1)
		w.Header().Set("X-Amz-Bucket-Region", region)
		w.WriteHeader(status)
	}
}

func TestABucketInAnotherRegionWorks(t *testing.T) {
	for status, configured := range map[int]string{301: "eu-central-1", 307: "", 400: "us-east-1"} {
		server := s3test.Start()
		s := storeOf(t, server, StoreOptions{}, "AWS_REGION="+configured)
		s.(*s3Store).partSize = 2
		var refused atomic.Int64
		server.Inject(onlyIn("eu-west-1", status, &refused))
		require.NoError(t, s.Put(t.Context(), "a.snap", strings.NewReader("x")))
		require.NoError(t, s.Put(t.Context(), "b.snap", strings.NewReader("xyz")))
		require.NoError(t, s.Remove(t.Context(), "a.snap"))
		list, err := s.List(t.Context(), "")
		require.NoError(t, err)
		require.Len(t, list, 1)
		r, err := s.Open(t.Context(), "b.snap")
		require.NoError(t, err)
		r.Close()
		require.EqualValues(t, 1, refused.Load(), "the store keeps the region")
	}
}

func TestOnlyTheRegionOfARedirectIsFollowed(t *testing.T) {
	server, s := bucket(t)
	for _, region := range []string{"eu-west-1", "example.com/"} {
		server.Inject(func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
			assert.NotEqual(t, "/moved", r.URL.Path)
			w.Header().Set("X-Amz-Bucket-Region", region)
			http.Redirect(w, r, "/moved", http.StatusTemporaryRedirect)
		})
		_, err := s.List(t.Context(), "")
		require.Equal(t, http.StatusTemporaryRedirect, statusOf(err))
		require.Equal(t, region == "eu-west-1", strings.Contains(err.Error(), region+": set AWS_REGION"), err)
		require.Equal(t, "eu-west-1", *s.(*s3Store).client.region.Load())
	}
}

func TestTheHostOfABucket(t *testing.T) {
	const private = "bucket.vpce-1.s3.eu-west-1.vpce.amazonaws.com"
	for endpoint, want := range map[string]string{
		"":                                   "backups.s3.eu-west-1.amazonaws.com:443",
		"https://s3.eu-west-1.amazonaws.com": "s3.eu-west-1.amazonaws.com:443",
		"https://" + private:                 private + ":443",
		"http://minio.example:9000/":         "minio.example:9000",
		"https://oss-eu-west-1.aliyuncs.com": "backups.oss-eu-west-1.aliyuncs.com:443",
	} {
		s := storeOf(t, s3test.Start(), StoreOptions{},
			"AWS_REGION=eu-west-1", "AWS_ENDPOINT_URL_S3=", "AWS_ENDPOINT_URL="+endpoint)
		_, err := s.List(t.Context(), "")
		require.ErrorContains(t, err, fmt.Sprint(errNotLoopback, " ", want))
	}
}

// The SDK uses trailers only with TLS.
func TestRequestsSuitOtherServers(t *testing.T) {
	server := s3test.Start()
	secure := httptest.NewTLSServer(server.Config.Handler)
	defer secure.Close()
	server.Inject(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		assert.NotRegexp(t, "(?i)checksum|trailer|-encoding|expect", fmt.Sprint(r.Header))
		assert.Equal(t, r.Method == http.MethodPut, r.Header.Get("Content-MD5") != "")
		next.ServeHTTP(w, r)
	})
	endpoint := "AWS_ENDPOINT_URL_S3=" + secure.URL
	_, err := storeOf(t, server, StoreOptions{}, endpoint).List(t.Context(), "")
	require.ErrorContains(t, err, "SSL_CERT_FILE")

	authority := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw})
	s := storeOf(t, server, StoreOptions{}, endpoint, "AWS_CA_BUNDLE="+fileWith(t, string(authority)))
	s.(*s3Store).partSize = 2
	for _, content := range []string{"x", "xyz"} {
		require.NoError(t, s.Put(t.Context(), "a.snap", strings.NewReader(content)))
	}
	r, err := s.Open(t.Context(), "a.snap")
	require.NoError(t, err)
	r.Close()
}

func TestStrayCharactersOfAWSVariablesAreRemoved(t *testing.T) {
	for _, form := range []string{"%s=%s\r", `%s="%s"`, "%s='%s' \r"} {
		server := s3test.Start()
		var settings []string
		for _, pair := range server.Settings() {
			name, value, _ := strings.Cut(pair, "=")
			settings = append(settings, fmt.Sprintf(form, name, value))
		}
		server.Inject(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			assert.Regexp(t, `Credential=test/\d+/us-east-1/`, r.Header.Get("Authorization"))
			next.ServeHTTP(w, r)
		})
		s := storeOf(t, server, StoreOptions{}, settings...)
		_, err := s.List(t.Context(), "")
		require.NoError(t, err)
		require.Equal(t, "test-secret", s.(*s3Store).client.last.Load().SecretAccessKey)
	}
}

func TestTheDefaultsModeAsksNoMetadataService(t *testing.T) {
	server := s3test.Start()
	server.Inject(func(http.ResponseWriter, *http.Request, http.Handler) { t.Error("the service got a request") })
	storeOf(t, server, StoreOptions{},
		"AWS_DEFAULTS_MODE=auto", "AWS_EC2_METADATA_SERVICE_ENDPOINT="+server.URL, "AWS_EC2_METADATA_DISABLED=false")
}

func TestAMissingBucketGetsAdvice(t *testing.T) {
	_, s := bucket(t)
	s.(*s3Store).bucket = "missing"
	_, err := s.List(t.Context(), "")
	require.ErrorContains(t, err, "create the bucket")
}

// issueRole is a stand-in for the services that issue the key "role" for an hour: STS, and those of
// a container and of an instance.
func issueRole(w http.ResponseWriter, r *http.Request) {
	expiry := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
	switch action := r.PostFormValue("Action"); {
	case action != "":
		fmt.Fprintf(w, "<%[1]sResponse><%[1]sResult><Credentials><AccessKeyId>role</AccessKeyId>"+
			"<SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken><Expiration>%s</Expiration>"+
			"</Credentials></%[1]sResult></%[1]sResponse>", action, expiry)
	case r.Method == http.MethodPut: // the token of an instance does not reach a container
		s3test.Hang(w, r, nil)
	case strings.HasSuffix(r.URL.Path, "/security-credentials/"):
		fmt.Fprint(w, "konsul")
	default:
		fmt.Fprintf(w, `{"Code": "Success", "AccessKeyId": "role", "SecretAccessKey": "s", "Expiration": %q}`, expiry)
	}
}

// roleTest has a store without a key of its own. Its bucket fails the test for any key but "role".
type roleTest struct {
	Store
	server *s3test.Server
	refuse atomic.Pointer[s3test.Fault] // replaces the next response of the issuer
}

// withEachRole runs a test in a bubble for each source of temporary credentials.
func withEachRole(t *testing.T, test func(*testing.T, *roleTest)) {
	t.Helper()
	const role = "arn:aws:iam::123456789012:role/konsul"
	profiles := fileWith(t, "[profile backup]\nrole_arn = "+role+"\nsource_profile = user\n"+
		"[profile user]\naws_access_key_id = user\naws_secret_access_key = s\n")
	for name, settings := range map[string]string{
		"profile":      "AWS_ENDPOINT_URL_STS=ISSUER AWS_PROFILE=backup AWS_CONFIG_FILE=" + profiles,
		"web identity": "AWS_ENDPOINT_URL_STS=ISSUER AWS_ROLE_ARN=" + role + " AWS_WEB_IDENTITY_TOKEN_FILE=" + profiles,
		"container":    "AWS_CONTAINER_CREDENTIALS_FULL_URI=ISSUER",
		"instance":     "AWS_EC2_METADATA_SERVICE_ENDPOINT=ISSUER AWS_EC2_METADATA_DISABLED=false",
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Serial(t, func(t *testing.T) {
				rt := &roleTest{server: s3test.StartOn(bubble.Listen(t))}
				issuer := bubble.NewServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					if r.Method != http.MethodPut && rt.refuse.Load() != nil {
						(*rt.refuse.Swap(nil))(w, r, nil)
						return
					}
					issueRole(w, r)
				}))
				all := "AWS_ACCESS_KEY_ID= AWS_SECRET_ACCESS_KEY= " + strings.ReplaceAll(settings, "ISSUER", issuer.URL)
				rt.Store = storeOf(t, rt.server, StoreOptions{RetryFor: time.Minute}, strings.Fields(all)...)
				rt.server.Inject(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
					assert.Contains(t, r.Header.Get("Authorization"), "Credential=role/")
					sendOnly(100, false)(w, r, next)
				})
				test(t, rt)
			})
		})
	}
}

const refusal = "<ErrorResponse><Error><Code>AccessDenied</Code><Message>wrong role</Message></Error></ErrorResponse>"

func TestAFailedRefreshDoesNotEndADownload(t *testing.T) {
	withEachRole(t, func(t *testing.T, rt *roleTest) {
		content := strings.Repeat("x", 300)
		require.NoError(t, rt.Put(t.Context(), "a.snap", strings.NewReader(content)))
		r, err := rt.Open(t.Context(), "a.snap")
		require.NoError(t, err)
		defer r.Close()
		rt.refuse.Store(new(respond(http.StatusForbidden, refusal)))
		time.Sleep(2 * time.Hour)
		got, err := io.ReadAll(r)
		require.NoError(t, err)
		require.Equal(t, content, string(got))
		require.Nil(t, rt.refuse.Load(), "a refresh has failed")
	})
}

func TestARefusedRoleIsReportedAtOnce(t *testing.T) {
	withEachRole(t, func(t *testing.T, rt *roleTest) {
		for _, status := range []int{http.StatusForbidden, http.StatusNotFound} {
			rt.refuse.Store(new(respond(status, refusal)))
			_, err := rt.List(t.Context(), "")
			require.ErrorIs(t, err, errCredentials)
			require.NotContains(t, err.Error(), "s3:ListBucket")
		}
		rt.refuse.Store(new(respond(http.StatusOK, strings.Repeat(" ", maxDocument+1))))
		_, err := rt.List(t.Context(), "")
		require.ErrorIs(t, err, outbound.ErrTooMuch)

		rt.server.Inject(respond(http.StatusForbidden, ""))
		_, err = rt.List(t.Context(), "")
		require.ErrorContains(t, err, "s3:ListBucket")
		require.NotContains(t, err.Error(), "AWS_ACCESS_KEY_ID")
	})
}

func TestWithoutCredentialsNothingIsSent(t *testing.T) {
	sts := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		respond(http.StatusForbidden, refusal)(w, r, nil)
	}))
	defer sts.Close()
	const role = "role_arn = arn:aws:iam::123456789012:role/konsul\nweb_identity_token_file = "
	for profile, want := range map[string]string{
		"":                                  "set AWS_ACCESS_KEY_ID",
		role + fileWith(t, "hunter2"):       "AccessDenied: wrong role",
		role + t.TempDir() + "/lost":        "/lost",
		"credential_process = echo hunter2": "credential_process: invalid character",
	} {
		server := s3test.Start()
		server.Inject(func(http.ResponseWriter, *http.Request, http.Handler) { t.Error("the bucket got a request") })
		s := storeOf(t, server, StoreOptions{}, "AWS_ACCESS_KEY_ID=", "AWS_SECRET_ACCESS_KEY=",
			"AWS_ENDPOINT_URL_STS="+sts.URL, "AWS_CONFIG_FILE="+fileWith(t, "[default]\n"+profile))
		_, err := s.List(t.Context(), "")
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "hunter2")
	}
}
