package config_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/server/config"
)

func TestAnAPIBeyondLoopbackNeedsAChoiceAboutTokens(t *testing.T) {
	for _, host := range []string{"0.0.0.0", "::", "[::]", "192.0.2.1", "node1.example"} {
		for _, more := range []string{"--port=8500", "--persistence-type=memory", "--tls-insecure"} {
			_, err := load(t, "", nil, "--host="+host, more)
			require.ErrorIs(t, err, config.ErrInvalid, host)
			require.ErrorContains(t, err, "acl.enabled (default): must be set", host)
		}
		mustLoad(t, "", nil, "--host="+host, "--acl-enabled", "--tls-cluster-key-file=s")
		mustLoad(t, "", nil, "--host="+host, "--acl-enabled=false")
		mustLoad(t, "", []string{"KONSUL_ACL_ENABLED=false"}, "--host="+host)
		mustLoad(t, "acl: {enabled: false}", nil, "--host="+host)
	}
	for _, host := range []string{"127.0.0.1", "127.9.0.1", "::1", "localhost"} {
		assert.False(t, mustLoad(t, "", nil, "--host="+host).TokensDeclined())
	}
}

func TestAnEmptyValueIsNoChoiceAboutTokens(t *testing.T) {
	_, err := load(t, "", []string{"KONSUL_ACL_ENABLED="}, "--host=0.0.0.0")
	require.ErrorContains(t, err, "acl.enabled")
	_, err = load(t, "acl:\n  enabled:\n", nil, "--host=0.0.0.0")
	require.ErrorContains(t, err, "acl.enabled")
}

func TestAProgramDeclinesTokens(t *testing.T) {
	c := config.Default()
	c.HTTP.Host = "0.0.0.0"
	_, err := c.Check()
	require.ErrorContains(t, err, "ACL.Disabled")

	c.ACL.Disabled = true
	r, err := c.Check()
	require.NoError(t, err)
	require.True(t, r.TokensDeclined())

	c.ACL.Enabled = true
	_, err = c.Check()
	require.ErrorContains(t, err, "contradicts")
}

func TestAPrintedConfigurationKeepsTheChoiceAboutTokens(t *testing.T) {
	for flag, declined := range map[string]bool{"--port=8500": false, "--acl-enabled=false": true} {
		var out strings.Builder
		require.NoError(t, mustLoad(t, "", nil, flag).Print(&out))
		assert.Equal(t, declined, mustLoad(t, out.String(), nil).TokensDeclined(), flag)
	}
}
