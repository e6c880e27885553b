package certs_test

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/security/certs"
	"github.com/neogan74/konsul/internal/security/certs/certstest"
)

func leaf(t *testing.T, p certs.Pair) *x509.Certificate {
	t.Helper()
	block, rest := pem.Decode(p.Cert)
	cert, err := x509.ParseCertificate(block.Bytes)
	require.NoError(t, err)
	require.NotEmpty(t, rest, "the authority follows")
	return cert
}

func TestWhatTheAuthoritySigns(t *testing.T) {
	ca := certstest.New(t)
	roots := ca.Trust().RootCAs
	server, err := ca.Server([]string{"node1.example", "10.0.0.1", "fd00::1"}, 90*24*time.Hour)
	require.NoError(t, err)
	cert := leaf(t, server)
	for _, name := range []string{"node1.example", "10.0.0.1", "fd00::1", "localhost", "127.0.0.1", "::1"} {
		_, err := cert.Verify(x509.VerifyOptions{Roots: roots, DNSName: name})
		require.NoError(t, err, name)
	}
	_, err = cert.Verify(x509.VerifyOptions{Roots: roots, DNSName: "node2.example"})
	require.Error(t, err)
	_, err = cert.Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	require.NoError(t, err, "nodes ask each other")

	user, err := ca.Client("backup", 100*365*24*time.Hour)
	require.NoError(t, err)
	cert = leaf(t, user)
	_, err = cert.Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	require.NoError(t, err)
	_, err = cert.Verify(x509.VerifyOptions{Roots: roots})
	require.Error(t, err, "a client cannot act as a server")
	require.Less(t, time.Until(cert.NotAfter), 11*365*24*time.Hour, "not longer than the authority")

	_, err = certs.ParseAuthority(server)
	require.ErrorContains(t, err, "authority")
}

func TestNewFilesReplaceOldOnesOnlyIfTheyAreGood(t *testing.T) {
	ca := certstest.New(t)
	files := ca.Node("node")
	var log bytes.Buffer
	open, err := certs.Open(certs.Options{
		CertFile: files.Cert,
		KeyFile:  files.Key,
		Logger:   hclog.New(&hclog.LoggerOptions{Output: &log}),
	})
	require.NoError(t, err)
	inUse := func() *x509.Certificate {
		cfg, err := open.Server().GetConfigForClient(nil)
		require.NoError(t, err)
		return cfg.Certificates[0].Leaf
	}
	first := inUse()
	open.Reload()
	require.Empty(t, log.String(), "nothing has changed")

	good, err := os.ReadFile(files.Cert)
	require.NoError(t, err)
	other, err := ca.Server([]string{"node"}, time.Hour)
	require.NoError(t, err)
	expired, err := ca.Server([]string{"node"}, -time.Minute)
	require.NoError(t, err)
	for name, bad := range map[string]func(){
		"a certificate of another key": func() { require.NoError(t, os.WriteFile(files.Cert, other.Cert, 0o600)) },
		"no certificate":               func() { require.NoError(t, os.WriteFile(files.Cert, []byte("x"), 0o600)) },
		"no file":                      func() { require.NoError(t, os.Remove(files.Cert)) },
		"an expired one":               func() { ca.Write("node", expired) },
		"a key that all can read":      func() { require.NoError(t, os.Chmod(files.Key, 0o644)) },
	} {
		t.Run(name, func(t *testing.T) {
			key, err := os.ReadFile(files.Key)
			require.NoError(t, err)
			log.Reset()
			bad()
			open.Reload()
			open.Reload()
			require.Equal(t, first, inUse())
			require.ErrorContains(t, open.Problem(), "was not replaced")
			require.Equal(t, 1, strings.Count(log.String(), "[ERROR]"), log.String())
			require.NoError(t, os.WriteFile(files.Cert, good, 0o600))
			require.NoError(t, os.WriteFile(files.Key, key, 0o600))
			require.NoError(t, os.Chmod(files.Key, 0o640))
			open.Reload()
			require.NoError(t, open.Problem())
			first = inUse()
		})
	}
	ca.Write("node", other)
	open.Reload()
	require.NotEqual(t, first.SerialNumber, inUse().SerialNumber)

	files = ca.Write("old", expired)
	old, err := certs.Open(certs.Options{CertFile: files.Cert, KeyFile: files.Key, Logger: hclog.NewNullLogger()})
	require.NoError(t, err, "a node starts with an expired certificate: the others need it")
	require.ErrorContains(t, old.Problem(), "has expired")
}

func TestACertificateIsUsedOnceItBecomesValid(t *testing.T) {
	early, err := certstest.New(t).Server([]string{"node"}, time.Hour)
	require.NoError(t, err)
	valid := time.Now().Round(0)
	synctest.Test(t, func(t *testing.T) { // its clock begins in the year 2000
		ca := certstest.New(t)
		files := ca.Node("node")
		open, err := certs.Open(certs.Options{CertFile: files.Cert, KeyFile: files.Key, Logger: hclog.NewNullLogger()})
		require.NoError(t, err)
		ca.Write("node", early)
		open.Reload()
		require.ErrorContains(t, open.Problem(), "not valid yet")
		time.Sleep(time.Until(valid))
		open.Reload()
		require.NoError(t, open.Problem())
	})
}
