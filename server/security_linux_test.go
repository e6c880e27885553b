package server

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/server/config"
)

// In a container chmod fails, so the errors say what to change outside.
func TestErrorsAboutFilesWithSecretsSayWhatToDo(t *testing.T) {
	file := filepath.Join(t.TempDir(), "secret")
	require.NoError(t, os.WriteFile(file, []byte(encryption.NewKeyLine()), 0o600))
	for name, c := range map[string]struct {
		set     func(*config.Result)
		private bool // the node refuses a file that all users may read
	}{
		"tls.cluster_key_file": {func(c *config.Result) { c.TLS.ClusterKeyFile = file }, true},
		"tls.peer.key_file": {func(c *config.Result) {
			c.TLS.Peer.CertFile, c.TLS.Peer.KeyFile, c.TLS.Peer.CAFile = file, file, file
		}, true},
		"acl.bootstrap_token_file": {func(c *config.Result) { c.ACL.BootstrapTokenFile = file }, true},
		"tls.key_file":             {func(c *config.Result) { c.TLS.CertFile, c.TLS.KeyFile = file, file }, false},
		"encryption.key_file":      {func(c *config.Result) { c.Persistence.Encryption.KeyFile = file }, false},
	} {
		s := &Server{cfg: new(config.Result), log: hclog.NewNullLogger()}
		c.set(s.cfg)
		read := func() (err error) {
			_, err = openCredentials(s.cfg, s.log)
			if err == nil {
				_, err = s.masterKeys()
			}
			return err
		}
		require.NoError(t, os.Chmod(file, 0))
		errs := []error{withoutRoot(read)}
		if c.private {
			require.NoError(t, os.Chmod(file, 0o644))
			errs = append(errs, read())
		}
		for _, err := range errs {
			for _, says := range []string{file, "group_add", "defaultMode"} {
				require.ErrorContains(t, err, says, name)
			}
		}
	}
}

// withoutRoot calls f on a thread that does not have root's access to files.
func withoutRoot(f func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	_ = unix.Setfsuid(65532) // has no effect for other users than root
	defer func() { _ = unix.Setfsuid(os.Geteuid()) }()
	return f()
}
