package main

import (
	"crypto/rand"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/security/certs/certstest"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/testkit"
)

// The node requires HTTPS, a client certificate and a token.
func TestProgramsAndCommandsReadTheSameEnvironment(t *testing.T) {
	testkit.Long(t)
	ca := certstest.New(t)
	user := ca.User("user", time.Hour)
	secret := rand.Text() + rand.Text()
	secretFile := tempFile(t, secret+"\n")
	n, _ := startSecure(t, t.TempDir(), ca.Node("node"), ca.Trust(user), "--tls-client-ca-file="+ca.File,
		"--tls-client-auth=require", "--acl-enabled", "--acl-bootstrap-token-file="+secretFile,
		"--tls-cluster-key-file="+tempFile(t, encryption.NewKeyLine()))
	address := strings.TrimPrefix(n.url, "https://")

	type env map[string]string
	setEnv := func(t *testing.T, changes env) {
		all := env{"HTTP_ADDR": address, "TOKEN": "", "TOKEN_FILE": secretFile,
			"CACERT": ca.File, "CLIENT_CERT": user.Cert, "CLIENT_KEY": user.Key, "TLS_SERVER_NAME": "node"}
		maps.Copy(all, changes)
		for name, value := range all {
			t.Setenv("KONSUL_"+name, value)
		}
	}
	put := func() error {
		cfg, err := client.ConfigFromEnv()
		if err != nil {
			return err
		}
		cfg.FailFast = true
		c, err := client.New(cfg)
		if err != nil {
			return err
		}
		defer c.CloseIdleConnections()
		_, err = c.Put(t.Context(), "k", nil)
		return err
	}
	setEnv(t, nil)
	testkit.Until(t, "the first token to work", func() bool { return put() == nil })

	for name, c := range map[string]struct {
		changes env
		failure string
	}{
		"several addresses":           {env{"HTTP_ADDR": testkit.Addr(t) + ", " + address + ","}, ""},
		"a secret":                    {env{"TOKEN_FILE": "", "TOKEN": secret}, ""},
		"the file overrides a secret": {env{"TOKEN": "wrong"}, ""},
		"no token":                    {env{"TOKEN_FILE": ""}, "token"},
		"the file overrides a login":  {env{"LOGIN_RULE": "ci", "JWT_FILE": secretFile}, ""},
		"a JWT instead of a path": {
			env{"TOKEN_FILE": "", "LOGIN_RULE": "ci", "JWT_FILE": secret},
			"reading the JWT file",
		},
		"an invalid author":           {env{"AUTHOR": "a\nb"}, "KONSUL_AUTHOR may"},
		"no authority":                {env{"CACERT": ""}, "not trusted"},
		"another server name":         {env{"TLS_SERVER_NAME": "other"}, "not other"},
		"a certificate without a key": {env{"CLIENT_KEY": ""}, "KONSUL_CLIENT_CERT and KONSUL_CLIENT_KEY must"},
		"an invalid key":              {env{"CLIENT_KEY": secretFile}, "KONSUL_CLIENT_KEY: "},
		"an invalid authority":        {env{"CACERT": secretFile}, "KONSUL_CACERT: "},
		"an empty token file":         {env{"TOKEN_FILE": tempFile(t, ""), "TOKEN": secret}, "KONSUL_TOKEN_FILE: "},
		"a secret instead of a path":  {env{"TOKEN_FILE": secret}, "KONSUL_TOKEN_FILE: "},
		"a key instead of a path":     {env{"CLIENT_KEY": secret}, "KONSUL_CLIENT_KEY: "},
		"a secret with a line break":  {env{"TOKEN_FILE": "", "TOKEN": secret + "\na"}, "KONSUL_TOKEN: "},
		"a secret in the address":     {env{"HTTP_ADDR": "me:" + secret + "@" + address}, "KONSUL_HTTP_ADDR: "},
	} {
		t.Run(name, func(t *testing.T) {
			setEnv(t, c.changes)
			err := put()
			code, _, stderr := command(t, nil, "kv", "put", "k", "v")
			if c.failure == "" {
				require.NoError(t, err)
				require.Zero(t, code, stderr)
				return
			}
			require.ErrorContains(t, err, c.failure)
			assert.Contains(t, stderr, c.failure)
			assert.NotContains(t, err.Error()+stderr, secret)
		})
	}

	t.Run("flags override variables", func(t *testing.T) {
		setEnv(t, env{"HTTP_ADDR": "ftp://x", "TOKEN_FILE": "missing", "CLIENT_KEY": "missing"})
		code, _, stderr := command(t, nil, "kv", "get", "k", "--http-addr", address, "--token-file", secretFile,
			"--client-key", user.Key)
		require.Zero(t, code, stderr)
	})
	t.Run("bench sends the token", func(t *testing.T) {
		code, _, stderr := command(t, nil, "bench", "--requests=1", "--clients=1", "--keys=1", "--warmup=0")
		require.Zero(t, code, stderr)
	})
	t.Run("only NewFromEnv reads the variables", func(t *testing.T) {
		c, err := client.NewFromEnv()
		require.NoError(t, err)
		assert.Equal(t, []string{n.url}, c.Addresses())
		c, err = client.New(client.Config{})
		require.NoError(t, err)
		assert.Equal(t, []string{client.DefaultAddress}, c.Addresses())
	})
}
