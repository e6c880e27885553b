package v1

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/neogan74/konsul/consul/internal/conffile"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
)

// Consul's API returns neither the tokens of registrations nor the full definitions of checks. Its
// agent saves both in its data directory, with one JSON file for each service and each check.

// These limits apply to each subdirectory. They are well above what a host agent can store.
const (
	maxSavedFiles = 16 << 10
	maxSavedBytes = 64 << 20
)

// savedService is a file in services/.
type savedService struct {
	Token   string
	Service registration
}

// savedCheck is a file in checks/. A maintenance has no ChkType.
type savedCheck struct {
	Check   struct{ CheckID, Name, Notes, ServiceID string }
	ChkType checkBody
}

// savedResult is a file in checks/state/, with the last result of a TTL check.
type savedResult struct {
	CheckID, Status string
	Expires         int64 // Unix time
}

// LoadAgent returns all services and checks of a Consul agent: those of LoadDefinitions, and those
// that requests have added, including maintenance. If both have an id, the definition file counts,
// as after a restart of Consul. scripts applies only to the definition files.
//
// Problems names all that a host agent cannot take over. Unlike LoadDefinitions, LoadAgent does not
// add the check konsul:definitions.
func LoadAgent(dataDir, configDir string, scripts bool) (*Definitions, error) {
	// An agent without registrations has no services/, so a wrong path would look like one.
	if _, err := os.Stat(filepath.Join(dataDir, "serf")); err != nil {
		return nil, fmt.Errorf("reading Consul's data directory: %w; "+
			"name the data_dir of its agent, as a user who may read it", err)
	}
	l, err := readDefinitions(configDir, scripts)
	if err != nil {
		return nil, err
	}
	if err := l.savedTokens(filepath.Join(dataDir, "acl-tokens.json")); err != nil {
		return nil, err
	}
	l.reportLostTokens()
	if err := l.readSaved(filepath.Join(dataDir, "services"), l.savedService); err != nil {
		return nil, err
	}
	if err := l.readSaved(filepath.Join(dataDir, "checks"), l.savedCheck); err != nil {
		return nil, err
	}
	if err := l.finish(); err != nil {
		return nil, err
	}
	if err := l.restoreResults(filepath.Join(dataDir, "checks", "state")); err != nil {
		return nil, err
	}
	l.reportEarlyDeregistrations()
	l.Problems = append(l.Problems, l.leftBehind...)
	return new(l.Definitions), nil
}

// readSaved decodes each file of a directory, which may be missing. A malformed file is only a
// problem, because Consul skips it, too.
func (l *loader) readSaved[T any](dir string, add func(conffile.Place, *T)) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("reading Consul's data directory: %w; run the command as root", err)
	}
	size := 0
	for i, e := range entries {
		if e.IsDir() || filepath.Ext(e.Name()) == ".tmp" {
			continue
		}
		at := conffile.Place{File: filepath.Join(dir, e.Name()), Line: 1}
		src, err := readDefinitionFile(at.File)
		if err != nil {
			return err
		}
		size += len(src)
		if i >= maxSavedFiles || size > maxSavedBytes {
			return fmt.Errorf("%s has more than %d files or %d bytes; deregister some services or checks",
				dir, maxSavedFiles, maxSavedBytes)
		}
		saved := new(T)
		if err := json.Unmarshal(src, saved); err != nil {
			l.report(at, "the file is omitted: %v", err)
			continue
		}
		add(at, saved)
	}
	return nil
}

func (l *loader) savedService(at conffile.Place, saved *savedService) {
	id := saved.Service.serviceID()
	if other := l.services[id]; other != nil {
		l.report(at, "service %.100q is replaced: %s has the same id", id, other.at)
		return
	}
	s := &definedService{at: at}
	s.Source = at.String()
	s.Token = saved.Token
	s.Service, s.refusal = saved.Service.record()
	if s.refusal != nil {
		s.Service = &record.Service{Name: saved.Service.serviceName(), Id: id}
	}
	l.services[id] = s
	l.ids = append(l.ids, id)
}

// savedCheck does not call takeProgram, so a script that came through Consul's API never runs.
func (l *loader) savedCheck(at conffile.Place, saved *savedCheck) {
	key := checkKey{saved.Check.ServiceID, saved.Check.CheckID}
	if key.instance != "" && l.services[key.instance] == nil {
		l.report(at, "check %.100q is omitted: no file defines its service %.100q", key.id, key.instance)
		return
	}
	c := &definedCheck{checkBody: saved.ChkType, at: at, key: key}
	c.Name = saved.Check.Name
	c.Notes = saved.Check.Notes
	c.Status = "" // the status of the registration may be months old
	maintenance := &record.Check{
		Id: key.id, NodeScoped: true, Name: c.Name, Notes: c.Notes,
		Kind: record.Check_PASSIVE, Status: record.Status_CRITICAL,
	}
	if registry.IsMaintenance(maintenance) {
		c.check = maintenance
	} else if err := c.build(key); err != nil {
		c.refusal = errors.Unwrap(err) // the report adds the place again
	}
	l.saved = append(l.saved, c)
}

// restoreResults gives TTL checks their last status, unless it has expired. The check of a daily
// job would otherwise be critical until the next day.
func (l *loader) restoreResults(dir string) error {
	byID := map[string]*record.Check{}
	for _, c := range slices.Concat(l.saved, l.nested, l.topLevel) {
		byID[c.key.id] = c.check
	}
	return l.readSaved(dir, func(_ conffile.Place, saved *savedResult) {
		check := byID[saved.CheckID]
		status, known := record.ParseStatus(saved.Status)
		expires := time.Unix(saved.Expires, 0)
		if check.GetTtl() > 0 && known && time.Now().Before(expires) {
			check.Status = status
		}
	})
}

// reportEarlyDeregistrations names the checks that could remove a healthy instance. A check may be
// critical after the move until it has new results, and no file would bring the instance back.
func (l *loader) reportEarlyDeregistrations() {
	for _, c := range l.saved {
		untilPassing := max(c.check.GetTtl(), c.check.GetInterval()*(int64(c.SuccessBeforePassing)-1))
		after := c.check.GetDeregisterAfter()
		if after > 0 && after < untilPassing {
			l.report(c.at, "check %.100q may deregister its service before it passes: "+
				"raise its DeregisterCriticalServiceAfter above %v",
				c.key.id, time.Duration(untilPassing))
		}
	}
}
