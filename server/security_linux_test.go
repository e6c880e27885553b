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

// A node refuses a file that it may not read, and one that all users may read. In a container chmod
// fails, so the errors say what to change outside.
func TestErrorsAboutFilesWithSecretsSayWhatToDo(t *testing.T) {
	file := filepath.Join(t.TempDir(), "secret")
	require.NoError(t, os.WriteFile(file, []byte(encryption.NewKeyLine()), 0o600))
	for name, set := range map[string]func(*config.Result){
		"tls.cluster_key_file": func(c *config.Result) { c.TLS.ClusterKeyFile = file },
		"tls.peer.key_file": func(c *config.Result) {
			c.TLS.Peer.CertFile, c.TLS.Peer.KeyFile, c.TLS.Peer.CAFile = file, file, file
		},
		"acl.bootstrap_token_file": func(c *config.Result) { c.ACL.BootstrapTokenFile = file },
		"tls.key_file":             func(c *config.Result) { c.TLS.CertFile, c.TLS.KeyFile = file, file },
		"encryption.key_file":      func(c *config.Result) { c.Persistence.Encryption.KeyFile = file },
	} {
		s := &Server{cfg: new(config.Result), log: hclog.NewNullLogger()}
		set(s.cfg)
		read := func() (err error) {
			_, err = openCredentials(s.cfg, s.log)
			if err == nil {
				_, err = s.masterKeys()
			}
			return err
		}
		require.NoError(t, os.Chmod(file, 0))
		unreadable := withoutRoot(read)
		require.NoError(t, os.Chmod(file, 0o644))
		for _, err := range []error{unreadable, read()} {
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
