package testkit

import (
	"cmp"
	"context"
	"errors"
	"net"
	"os"
	"regexp"
	"strings"
)

// nowhere refuses all connections, because no program can listen on port 0.
const nowhere = "127.0.0.1:0"

var errNoNameServer = errors.New("tests have no name server: give the code its own resolver")

// isolate keeps a test that forgets an address, or whose guard fails, away from the user's cluster,
// cloud account and network. Child processes inherit only the environment.
func isolate() {
	setting := regexp.MustCompile(`^(KONSUL|CONSUL|BADGER|AWS)_`)
	forTests := regexp.MustCompile(`^KONSUL_(TEST_|FAILPOINTS)`)
	for _, pair := range os.Environ() {
		if name, _, _ := strings.Cut(pair, "="); setting.MatchString(name) && !forTests.MatchString(name) {
			_ = os.Unsetenv(name)
		}
	}
	// The user's proxy stays, because tests that build programs may need it.
	direct := cmp.Or(os.Getenv("no_proxy"), os.Getenv("NO_PROXY"), "localhost")
	if direct != "*" {
		direct += ",.test,.example"
	}
	for name, value := range map[string]string{
		"KONSUL_AUTHOR":    "", // commands would otherwise state the name of the user
		"KONSUL_HTTP_ADDR": nowhere,
		"AWS_ENDPOINT_URL": "http://" + nowhere,
		// Otherwise the S3 client reads the user's profile, or asks the cloud's metadata service.
		"AWS_CONFIG_FILE":             os.DevNull,
		"AWS_SHARED_CREDENTIALS_FILE": os.DevNull,
		"AWS_EC2_METADATA_DISABLED":   "true",
		"AWS_ACCESS_KEY_ID":           "none",
		"AWS_SECRET_ACCESS_KEY":       "none",
		"NO_PROXY":                    direct,
		"no_proxy":                    direct,
	} {
		_ = os.Setenv(name, value)
	}
	net.DefaultResolver = &net.Resolver{ // it still reads /etc/hosts
		PreferGo: true,
		Dial:     func(context.Context, string, string) (net.Conn, error) { return nil, errNoNameServer },
	}
}
