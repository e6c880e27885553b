package testkit

import (
	"net"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestTheUsersSettingsLeadNowhere(t *testing.T) {
	cases := []struct{ name, user, want string }{
		{"KONSUL_HTTP_ADDR", "konsul.example", nowhere},
		{"CONSUL_HTTP_ADDR", "consul.example", ""},
		{"AWS_ENDPOINT_URL_S3", "https://s3.example", ""},
		{"AWS_ENDPOINT_URL", "", "http://" + nowhere},
		{"AWS_ACCESS_KEY_ID", "", "none"},
		{"AWS_CONFIG_FILE", "config", os.DevNull},
		{"AWS_SHARED_CREDENTIALS_FILE", "", os.DevNull},
		{"AWS_EC2_METADATA_DISABLED", "false", "true"},
		{"no_proxy", "mirror", "mirror,.test,.example"},
		{"KONSUL_TEST_KEEP", "logs", "logs"},
	}
	for _, c := range cases {
		t.Setenv(c.name, c.user)
	}
	isolate()
	for _, c := range cases {
		assert.Equal(t, c.want, os.Getenv(c.name), c.name)
	}
	require.True(t, net.DefaultResolver.PreferGo)
	_, err := net.DefaultResolver.Dial(t.Context(), "udp", nowhere)
	require.ErrorIs(t, err, errNoNameServer)
}
