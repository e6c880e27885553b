package hostagent

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/client/apicall"
	v1 "github.com/neogan74/konsul/consul/v1"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// maxReportedProblems bounds the problems of definitions in the log and in a response.
const maxReportedProblems = 100

func (a *Agent) prepareReloads(cfg Config) {
	a.readSettings = cfg.ReadSettings
	a.certificates = cfg.Certificates
	a.expiry = monitorCertificates(cfg)
	a.reloading = fair.NewPool(1)
	a.problems = prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "konsul_host_definition_problems",
		Help: "Services and checks in the definition files that are not served as they are written.",
	})
	cfg.Metrics.MustRegister(a.problems)
}

// Reload reads the agent's files again, and returns the problems of definitions that did not
// prevent that. It logs its result, and waits briefly until the servers have the changes. The
// certificates and the settings are independent: an error in one of them does not prevent the
// reload of the other.
func (a *Agent) Reload(ctx context.Context) (problems []string, err error) {
	slot := new(fair.Reservation)
	if err := a.reloading.Wait(ctx, slot); err != nil {
		return nil, err
	}
	defer a.reloading.Release(slot)

	certificateErr := reloadCertificates(a.certificates, a.expiry)
	settings, err := a.readSettings()
	if err == nil {
		err = a.apply(settings)
	}
	if err != nil {
		a.log.Error("reloading failed; the previous definitions and tokens stay", "error", err)
		return nil, fmt.Errorf("the previous definitions and tokens stay: %w", err)
	}
	a.log.Info("reloaded", "services", len(settings.Definitions.Instances))
	a.syncer.flush(ctx)
	if certificateErr != nil {
		return nil, fmt.Errorf("the definitions and tokens are reloaded, but %w", certificateErr)
	}
	return firstProblems(settings.Definitions), nil
}

// Check returns the errors that Reload would find in the files. It opens no port and does not read
// the data directory, so it counts only the files' records against the limits of a host.
func Check(cfg Config, settings Settings) error {
	d := emptyDraft(&record.Node{Id: cfg.Name, Name: cfg.Name})
	if err := cmp.Or(d.define(settings.Definitions), d.checkLimits()); err != nil {
		return fmt.Errorf("the definitions: %w", err)
	}
	return reloadCertificates(cfg.Certificates, monitorCertificates(cfg))
}

// apply uses new settings, and reports the parts that have no effect. After an error the old
// settings stay.
func (a *Agent) apply(settings Settings) error {
	files := settings.Definitions
	if err := a.store.define(files); err != nil {
		return fmt.Errorf("storing the definitions: %w", err)
	}
	a.tokens.agent.Store(apicall.FollowFile(settings.AgentFile, settings.Tokens.Agent))
	a.tokens.byDefault.Store(apicall.FollowFile(settings.DefaultFile, settings.Tokens.Default))

	if len(files.Skipped) > 0 {
		a.log.Warn("these entries of --config-dir are skipped; only files named *.json or *.hcl are read",
			"skipped", strings.Join(files.Skipped, ", "))
	}
	if len(files.Ignored) > 0 {
		a.log.Warn("these keys of the definition files have no effect",
			"keys", strings.Join(slices.Compact(files.Ignored), ", "))
	}
	for _, hint := range files.Hints {
		a.log.Warn("an ignored setting of Consul has a replacement", "hint", hint)
	}
	for _, problem := range firstProblems(files) {
		a.log.Error("a definition is not served as it is written; correct it and reload", "problem", problem)
	}
	a.problems.Set(float64(len(files.Problems)))
	return nil
}

func firstProblems(files *v1.Definitions) []string {
	return files.Problems[:min(len(files.Problems), maxReportedProblems)]
}
