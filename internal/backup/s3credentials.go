package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
	"github.com/aws/smithy-go"
)

const (
	// refreshBefore is how long before their expiry credentials are replaced. Otherwise they could
	// expire during a request.
	refreshBefore = 5 * time.Minute
	// credentialsTimeout bounds the wait for credentials. The SDK kills a credential_process after
	// a minute, but then waits without a limit for the children of that process.
	credentialsTimeout = processcreds.DefaultTimeout + 5*time.Second
)

var errCredentials = errors.New("cannot get credentials")

// Retrieve implements aws.CredentialsProvider. Its errors wrap errCredentials.
func (c *s3Client) Retrieve(ctx context.Context) (aws.Credentials, error) {
	bounded, cancel := context.WithTimeout(ctx, credentialsTimeout)
	defer cancel()
	credentials, err := (*c.provider.Load()).Retrieve(bounded)
	if err == nil {
		c.last.Store(&credentials)
		return credentials, nil
	}
	_, _ = c.load() // a provider that hangs would block all later requests
	if bounded.Err() != nil && ctx.Err() == nil {
		err = fmt.Errorf("no result within %v: check the profile's credential_process or role", credentialsTimeout)
	}
	if process, ok := errors.AsType[*processcreds.ProviderError](err); ok {
		// The outer error quotes the output of the process, which has the secret key.
		err = fmt.Errorf("credential_process: %w", cmp.Or(errors.Unwrap(process.Err), process.Err))
	}
	if failed, ok := errors.AsType[*smithy.OperationError](err); ok && failed.ServiceID == imds.ServiceID {
		err = fmt.Errorf("%w (without the role of an instance, set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY)", err)
	}
	return credentials, fmt.Errorf("%w: %w", errCredentials, err)
}

// refusesCredentials reports whether the bucket may accept a request with other credentials.
func refusesCredentials(err error) bool {
	refused := statusOf(err) == http.StatusForbidden || hasCode(err, "ExpiredToken") // its status is 400
	return refused && !errors.Is(err, errCredentials)
}

// renew gets the credentials again, and reports whether they differ from the refused ones, which
// are nil for the first request. The SDK reads a profile only once, and keeps a role's credentials
// until they expire by the local clock.
func (c *s3Client) renew(ctx context.Context, refused *aws.Credentials) bool {
	_, _ = c.load() // the refusal is the error to report
	fresh, err := c.Retrieve(ctx)
	return err == nil && refused != nil && fresh.SecretAccessKey != refused.SecretAccessKey
}
