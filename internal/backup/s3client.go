package backup

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/logging"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/neogan74/konsul/internal/outbound"
	"github.com/neogan74/konsul/internal/setting"
)

type dialFunc func(ctx context.Context, network, addr string) (net.Conn, error)

// s3Client is Amazon's client with Konsul's bounds. It sends each request once.
type s3Client struct {
	*s3.Client
	transport stallTransport
	provider  atomic.Pointer[aws.CredentialsProvider]
	last      atomic.Pointer[aws.Credentials] // nil before the first
	region    atomic.Pointer[string]          // the configured one, until the bucket names another
}

// newS3Client takes endpoint, region and credentials from the environment and the profile, like
// Amazon's tools. dial is nil except in tests, where it also replaces the proxy.
func newS3Client(dial dialFunc) (*s3Client, error) {
	trimAWSVariables()
	c := new(s3Client)
	cfg, err := c.load()
	if err != nil {
		return nil, fmt.Errorf("reading the AWS_ variables and the AWS profile: %w", err)
	}
	c.region.Store(&cfg.Region)
	c.Client = s3.NewFromConfig(cfg, forAllServers, func(o *s3.Options) { o.Credentials = c })
	if !validEndpoint(cfg.BaseEndpoint) || !validEndpoint(c.Options().BaseEndpoint) {
		return nil, errors.New("AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL and the endpoint_url of the profile " +
			"must be https://HOST[:PORT] or http://HOST[:PORT]")
	}

	// It has only HTTP/1.1, where the end of a stalled request also ends its connection.
	transport := &http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		DialContext:         (&net.Dialer{Timeout: stallTimeout}).DialContext,
		TLSHandshakeTimeout: stallTimeout,
		IdleConnTimeout:     time.Minute,
		MaxIdleConnsPerHost: 16,
		TLSClientConfig: &tls.Config{
			RootCAs: cfg.HTTPClient.(*awshttp.BuildableClient).GetTransport().TLSClientConfig.RootCAs,
		},
	}
	if dial != nil {
		transport.DialContext, transport.Proxy = dial, nil
	}
	c.transport.next = outbound.Transport(transport)
	return c, nil
}

// trimAWSVariables removes stray characters from the variables of the SDK. It changes the
// environment, because the SDK reads them only from there.
func trimAWSVariables() {
	for _, pair := range os.Environ() {
		name, value, _ := strings.Cut(pair, "=")
		if clean := setting.Trim(value); clean != value && strings.HasPrefix(name, "AWS_") {
			_ = os.Setenv(name, clean) // the name is valid
		}
	}
}

// load reads the variables and the profile, and replaces the provider of credentials. It sends no
// request. After an error, the client keeps its provider.
func (c *s3Client) load() (aws.Config, error) {
	// The SDK adds AWS_CA_BUNDLE only to its own kind of HTTP client, which takes no RoundTripper.
	// So that client only carries the authorities, and sendBounded replaces it.
	cfg, err := config.LoadDefaultConfig(context.Background(),
		config.WithHTTPClient(awshttp.NewBuildableClient()),
		config.WithAPIOptions([]func(*middleware.Stack) error{c.sendBounded}),
		config.WithRetryer(func() aws.Retryer { return aws.NopRetryer{} }),
		config.WithDefaultsMode(aws.DefaultsModeLegacy), // "auto" would ask the metadata service
		config.WithCredentialsCacheOptions(func(o *aws.CredentialsCacheOptions) { o.ExpiryWindow = refreshBefore }),
		config.WithDefaultRegion("us-east-1"),
		config.WithLogger(logging.Nop{}),
	)
	if err == nil {
		c.provider.Store(&cfg.Credentials)
	}
	return cfg, err
}

// validEndpoint reports whether endpoint is unset, or an HTTP or HTTPS URL with only a host.
func validEndpoint(endpoint *string) bool {
	if endpoint == nil {
		return true
	}
	u, err := url.Parse(*endpoint)
	return err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != "" &&
		u.User == nil && len(u.Path) <= len("/") && u.RawQuery == ""
}

// forAllServers turns off the defaults of the SDK that servers other than Amazon's refuse.
func forAllServers(o *s3.Options) {
	// Few servers have a host name for each bucket, but Alibaba's requires it.
	o.UsePathStyle = o.BaseEndpoint != nil && !strings.Contains(*o.BaseEndpoint, ".aliyuncs.com")
	// The default is a checksum in a trailer. Uploads have Content-MD5, and backups their own sums.
	o.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
	o.ResponseChecksumValidation = aws.ResponseChecksumValidationWhenRequired
	o.ContinueHeaderThresholdBytes = -1
	// The SDK would sign the header Accept-Encoding, which Google's front end changes.
	o.APIOptions = append(o.APIOptions, func(stack *middleware.Stack) error {
		_, err := stack.Finalize.Remove("DisableAcceptEncodingGzip")
		return err
	})
}

// sendBounded adds the last step of every request, also of those for credentials. It sends the
// request within the bounds, and follows no redirect.
func (c *s3Client) sendBounded(stack *middleware.Stack) error {
	sender := smithyhttp.NewClientHandlerWithOptions(smithyhttp.ClientDoFunc(documentCheck{&c.transport}.RoundTrip))
	send := func(
		ctx context.Context, in middleware.DeserializeInput, _ middleware.DeserializeHandler,
	) (middleware.DeserializeOutput, middleware.Metadata, error) {
		response, metadata, err := sender.Handle(ctx, in.Request)
		return middleware.DeserializeOutput{RawResponse: response}, metadata, err
	}
	return stack.Deserialize.Add(middleware.DeserializeMiddlewareFunc("SendBounded", send), middleware.After)
}

// inRegion is the option that sends a request to the region of the bucket.
func (c *s3Client) inRegion(o *s3.Options) { o.Region = *c.region.Load() }

// send runs a request that has the option inRegion. It repeats the request if the bucket refuses
// outdated credentials, or is in another region. Later requests go to that region at once.
func (c *s3Client) send(ctx context.Context, request func() error) error {
	used, credentials := *c.region.Load(), c.last.Load()
	err := request()
	if refusesCredentials(err) && c.renew(ctx, credentials) {
		err = request()
	}
	region := regionOf(err)
	if region == "" {
		return err
	}
	if region != used {
		c.region.Store(&region)
		err = request()
	}
	if regionOf(err) != "" && statusOf(err) != http.StatusBadRequest {
		return fmt.Errorf("%w (the bucket is in %s: set AWS_REGION to that, and use no endpoint of another region)",
			err, region)
	}
	return err
}

// regionOf returns the region that a redirect names, or a response with the status 400. Amazon
// sends the latter if the signature is for another region.
func regionOf(err error) string {
	failure, ok := errors.AsType[*awshttp.ResponseError](err)
	if !ok || failure.HTTPStatusCode() < 300 || failure.HTTPStatusCode() > http.StatusBadRequest {
		return ""
	}
	region := failure.Response.Header.Get("X-Amz-Bucket-Region")
	if !smithyhttp.ValidHostLabel(region) { // it becomes part of a host name
		return ""
	}
	return region
}

// advise adds to the error of a listing, which is the first request, what the operator can check.
func (c *s3Client) advise(err error) error {
	switch {
	case errors.Is(err, errCredentials):
		return err
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return fmt.Errorf("%w (set SSL_CERT_FILE to a readable file with the certificate authority of the bucket)", err)
	case hasCode(err, "NoSuchBucket"):
		return fmt.Errorf("%w (create the bucket, or check its name and AWS_ENDPOINT_URL)", err)
	case !refusesCredentials(err):
		return err
	}
	source := cmp.Or(c.last.Load(), new(aws.Credentials)).Source
	if source == config.CredentialsSourceName {
		source = "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
	}
	return fmt.Errorf("%w (check the credentials from %s, and their permission s3:ListBucket)", err, source)
}

// statusOf returns the HTTP status of a failed request, or 0 if it has got no response.
func statusOf(err error) int {
	var failure interface{ HTTPStatusCode() int }
	if !errors.As(err, &failure) {
		return 0
	}
	return failure.HTTPStatusCode()
}

// hasCode reports whether the server has responded with one of these error codes.
func hasCode(err error, codes ...string) bool {
	failure, ok := errors.AsType[smithy.APIError](err)
	return ok && slices.Contains(codes, failure.ErrorCode())
}
