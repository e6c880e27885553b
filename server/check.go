package server

import (
	"fmt"

	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/server/config"
)

// Check finds the mistakes in a configuration before a restart. It checks the options as [Start]
// does, reads the files with certificates, keys and secrets, and compares the node id and the
// encryption key with the data directory. Unlike Start, it also refuses an expired certificate of
// the API.
//
// Check opens no port, takes no lock and writes nothing, so the node may be running. It therefore
// does not find an address that is in use, or a directory that is not writable.
func Check(cfg Config) error {
	s, err := newServer(cfg)
	if err != nil {
		return err
	}
	if s.creds.api != nil {
		if err := s.creds.api.Problem(); err != nil {
			return fmt.Errorf("%w: %w", config.ErrInvalid, err)
		}
	}
	if err := checkDataDir(s.cfg); err != nil {
		return err
	}
	keys, err := s.masterKeys()
	if err != nil {
		return err
	}
	if err := s.openBackups(keys); err != nil {
		return err
	}
	if err := raftstore.Check(s.storeConfig(keys, nil, nil)); err != nil {
		return explainOpen(s.cfg, err)
	}
	return nil
}
