package admin

import (
	"slices"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/request"
)

// Diagnosis is the permission for profiles, the configuration and the log level. They reveal no
// data, but they can slow a node down or fill its log, so the token of a monitoring system
// (cluster: read) is not enough.
var Diagnosis = permission.On(acl.Cluster, acl.Write)

// requireProcess authorizes an operation that affects the whole process.
func (a *Admin) requireProcess(c *request.Caller) error {
	if err := request.Require(c, Diagnosis); err != nil {
		return err
	}
	if a.cfg.SharedProcess {
		return apierror.New("not_found",
			"this node is embedded in another program, which must set server.Config.AllowDebug "+
				"to offer profiles and changes of the log level")
	}
	return nil
}

// Options returns Config.Options. It needs Diagnosis, and no leader.
func (a *Admin) Options(c *request.Caller) (string, error) {
	if err := request.Require(c, Diagnosis); err != nil {
		return "", err
	}
	return a.cfg.Options, nil
}

// LogLevel returns the level of this node's log. It needs Diagnosis, and no leader.
func (a *Admin) LogLevel(c *request.Caller) (wire.LogLevel, error) {
	if err := request.Require(c, Diagnosis); err != nil {
		return wire.LogLevel{}, err
	}
	return wire.LogLevel{Level: a.backend.Config().Logger.GetLevel().String()}, nil
}

// SetLogLevel sets the level of Config.Logger, which all loggers of the node share. It needs
// Diagnosis, and no leader.
func (a *Admin) SetLogLevel(c *request.Caller, in wire.LogLevel) error {
	if err := a.requireProcess(c); err != nil {
		return err
	}
	if !slices.Contains(wire.LogLevels, in.Level) {
		return apierror.BadRequest("level must be trace, debug, info, warn or error")
	}
	c.AddSubject([]byte(in.Level))
	log, level := a.backend.Config().Logger, hclog.LevelFromString(in.Level)
	before := log.GetLevel()
	log.SetLevel(min(level, hclog.Info)) // so that the next line appears at every level
	log.Info("log level changed", "from", before.String(), "to", in.Level, "request_id", c.RequestID)
	log.SetLevel(level)
	return nil
}
