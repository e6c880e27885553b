package apicall

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/textfile"
)

const (
	// readEvery is how long the content of a token file is used while the servers accept it.
	readEvery = time.Second
	// fileGrace is how long calls wait for the file to replace a refused secret. The rotation of a
	// token ends the old secret before the new one can be written.
	fileGrace = 2 * time.Second
)

// token is what an attempt sends. name is "" if the client does not know it.
type token struct{ secret, name string }

// tokenSource has the token of a Caller. It is a *TokenFile or a *login.
type tokenSource interface {
	// Secret returns the latest secret without a request; "" if there is none.
	Secret() string
	// get returns the token for an attempt. refused is a secret that a node has just refused, or
	// "". The result has that secret if there is no other.
	get(ctx context.Context, refused string) (token, *Error)
}

// newTokenSource returns the source that cfg selects. Logins are sent through c.
func newTokenSource(cfg Config, c *Caller) (tokenSource, error) {
	switch {
	case strings.ContainsAny(cfg.Token, "\r\n"):
		return nil, errors.New("the token has a line break in it")
	case (cfg.LoginRule == "") != (cfg.JWTFile == ""):
		return nil, errors.New("Config.LoginRule and Config.JWTFile must be used together")
	case cfg.Token != "" && cfg.TokenFile != "",
		cfg.Token != "" && cfg.LoginRule != "",
		cfg.TokenFile != "" && cfg.LoginRule != "":
		return nil, errors.New("set only one of Config.Token, Config.TokenFile and Config.LoginRule")
	case cfg.LoginRule != "":
		return &login{caller: c.WithToken(""), rule: cfg.LoginRule, jwt: FollowFile(cfg.JWTFile, "")}, nil
	}
	file := FollowFile(cfg.TokenFile, cfg.Token)
	if _, err := file.Read(); err != nil {
		return nil, fmt.Errorf("Config.TokenFile: %w", err)
	}
	return file, nil
}

// TokenFile is a secret that follows its file. It has no goroutine, and is safe for concurrent use.
type TokenFile struct {
	path    string
	created time.Time
	secret  atomic.Pointer[string]
	readAt  atomic.Int64 // as a duration since created

	mu       sync.Mutex // held while the file is read
	refused  string
	graceEnd time.Time // for refused
}

// FollowFile returns a TokenFile that begins with a secret. Without a path it keeps that one.
func FollowFile(path, secret string) *TokenFile {
	f := &TokenFile{path: path, created: time.Now()}
	f.secret.Store(&secret)
	return f
}

// Secret returns the secret. One call in each second reads the file; the others do not wait for it.
func (f *TokenFile) Secret() string {
	last, now := f.readAt.Load(), int64(time.Since(f.created))
	due := now-last >= int64(readEvery) && f.readAt.CompareAndSwap(last, now)
	if due {
		_, _ = f.Read() // the last secret stays
	}
	return *f.secret.Load()
}

// Read reads the file now. It returns the last secret while the file is missing or invalid, and an
// error only if there has never been one. A pipe is read once.
func (f *TokenFile) Read() (string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	last := *f.secret.Load()
	if f.path == "" || (last != "" && !IsRegularFile(f.path)) {
		return last, nil
	}
	text, err := textfile.Read(f.path, textfile.Secret)
	secret := strings.TrimSpace(string(text))
	if err == nil && secret != "" && !strings.ContainsAny(secret, "\r\n") {
		f.secret.Store(&secret)
		return secret, nil
	}
	if last != "" {
		return last, nil
	}
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		return "", failed.Err // without the path, which may be a secret by mistake
	}
	return "", fmt.Errorf("%s must have exactly one line", f.path)
}

// IsRegularFile reports whether path leads to a file that can be read repeatedly.
func IsRegularFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

func (f *TokenFile) get(ctx context.Context, refused string) (token, *Error) {
	if refused == "" || f.path == "" {
		return token{secret: f.Secret()}, nil
	}
	for ended := false; ; {
		secret, _ := f.Read() // it has a secret
		if secret != refused || !f.inGrace(refused) || ended {
			return token{secret: secret}, nil
		}
		ended = sleep.For(ctx, fileGrace/20) != nil
	}
}

// inGrace reports whether a secret was first refused only a moment ago. A new client waits less,
// so a command with a wrong secret fails quickly.
func (f *TokenFile) inGrace(refused string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.refused != refused {
		f.refused = refused
		f.graceEnd = time.Now().Add(min(fileGrace, time.Since(f.created)))
	}
	return time.Now().Before(f.graceEnd)
}
