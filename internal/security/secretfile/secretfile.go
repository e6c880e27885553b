// Package secretfile checks who has access to a file with a secret, and explains how to correct it.
// The advice also covers mounted files, which cannot be changed from inside a container.
package secretfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/neogan74/konsul/internal/repository"
	"github.com/neogan74/konsul/internal/textfile"
)

// Check returns an error if all users have access to a file, or if its group may change it. The
// group may read it: that is how a container gets a secret that another user owns.
func Check(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if mode := info.Mode().Perm(); mode&0o027 != 0 {
		return fmt.Errorf("other users can use the secret in %s (mode %04o): run chmod 600 on it; %s",
			path, mode, mounted())
	}
	return nil
}

// The length of a token's secret that an operator may choose. It is stored as a plain SHA-256, so
// it must be random.
const shortestSecret, longestSecret = 32, 256

// ReadToken checks a file with the secret for a new token, and returns the secret. Errors do not
// quote it.
func ReadToken(path string) (string, error) {
	if err := Check(path); err != nil {
		return "", err
	}
	text, err := textfile.Read(path, textfile.Secret)
	if err != nil {
		return "", err
	}
	secret := strings.TrimSpace(string(text))
	unprintable := strings.ContainsFunc(secret, func(r rune) bool { return r <= ' ' || r > '~' })
	if len(secret) < shortestSecret || len(secret) > longestSecret || unprintable {
		return "", fmt.Errorf("%s needs one random secret of %d to %d printable ASCII characters without "+
			"spaces, such as `konsul keygen` prints", path, shortestSecret, longestSecret)
	}
	return secret, nil
}

// Explain adds advice to the error for a file that the process may not read. It returns other
// errors, and nil, unchanged.
func Explain(err error) error {
	if !errors.Is(err, fs.ErrPermission) {
		return err
	}
	return fmt.Errorf("%w: give user %d access to the file and its directory; %s", err, os.Getuid(), mounted())
}

func mounted() string {
	return fmt.Sprintf("with Docker, run chmod 640 on the host and add the file's group to the container (group_add); "+
		"with Kubernetes, set defaultMode: 0440 and fsGroup: %d; "+
		"see "+repository.URL+"docs/security.md#files-with-secrets", os.Getgid())
}
