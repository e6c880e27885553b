package cluster

import (
	"errors"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/raftstore"
)

// env has the settings and logs that all parts of a Manager share. Its fields do not change after
// New has returned.
type env struct {
	cfg     Config
	time    timing
	log     hclog.Logger
	notices *notices
}

// newEnv returns the env for a configuration that has its defaults.
func newEnv(cfg Config) *env {
	e := &env{cfg: cfg, time: defaultTiming(), log: cfg.Logger.Named("cluster")}
	e.notices = newNotices(e.log, e.time.repeat)
	return e
}

// audit reports a change of membership that has ended with err, unless it certainly had no effect.
// It returns err.
func (e *env) audit(event, id, addr string, err error) error {
	if e.cfg.Audit != nil && (err == nil || errors.Is(err, raftstore.ErrOutcomeUnknown)) {
		e.cfg.Audit(event, id, addr, err == nil)
	}
	return err
}
