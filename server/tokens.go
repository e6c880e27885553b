package server

import (
	"fmt"

	"github.com/neogan74/konsul/internal/repository"
	"github.com/neogan74/konsul/server/config"
)

// keepTokens refuses to serve data without tokens that they have protected so far, unless the
// operator has chosen that. It then records this start's choice.
func (s *Server) keepTokens() error {
	if s.cfg.TokensUndecided() && s.store.RequiredTokens() {
		return droppedTokens(s.cfg)
	}
	return s.store.RecordTokens(s.cfg.ACL.Enabled)
}

func droppedTokens(cfg *config.Result) error {
	return fmt.Errorf("%w: acl.enabled is not set, but tokens protect the data in %s: set it to true, "+
		"or to false to serve the data to every caller (ACL.Disabled in Go; "+
		repository.URL+"docs/tokens.md#turn-tokens-off)",
		config.ErrInvalid, cfg.Persistence.DataDir)
}
