package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/neogan74/konsul/internal/setting"
)

// ErrInvalid is wrapped by every error of [Load] and [Config.Check]: the configuration must be
// changed before the node can start.
var ErrInvalid = errors.New("configuration error")

// Input has the sources of a configuration.
type Input struct {
	File  string   // YAML file; empty for the one KONSUL_CONFIG names, or none
	Env   []string // as os.Environ
	Flags *Flags   // nil for none
}

// Result is a checked configuration and where each value came from.
type Result struct {
	Config
	sources map[string]string // option key -> "default", "file konsul.yaml", "environment KONSUL_PORT", "flag --port"
}

// layer has the options of one source, by their keys.
type layer map[string]entry

// entry is the value of an option before it is parsed, and the name of its source in messages.
type entry struct {
	raw    any
	source string
}

// Load merges the layers (flag over environment over file over default), parses every value and
// checks the result. It reports up to 50 problems, one line each, in an error that wraps
// [ErrInvalid].
func Load(in Input) (*Result, error) {
	var problems problems
	r := merge(&problems, in.fileLayer(&problems), envLayer(in.Env, &problems), in.Flags.layer(&problems))
	r.check(&problems)
	return r, problems.err()
}

// Check checks a configuration that a program has built from [Default]. It reads no file and no
// environment variable, and reports problems as [Load] does.
//
// An option counts as set if it differs from its default. The others may get a default that depends
// on it: with Raft.Join, for example, Raft.BootstrapExpect becomes 0.
func (c Config) Check() (*Result, error) {
	// A Config that is not built from Default would silently turn off persistence and fsync, whose
	// zero values are false.
	if c.Persistence.Badger == (Badger{}) {
		return nil, fmt.Errorf("%w: the options lack their defaults: "+
			"call config.Default and change the fields of its result", ErrInvalid)
	}
	r := &Result{Config: c, sources: map[string]string{}}
	defaults := Default()
	for _, o := range Options() {
		r.sources[o.Key] = sourceDefault
		if !reflect.DeepEqual(o.Get(&c), o.Get(&defaults)) {
			r.sources[o.Key] = "set by the program"
		}
	}
	r.deriveDefaults()
	var problems problems
	r.check(&problems)
	return r, problems.err()
}

// Check returns a checked copy of r, whose fields the program may have changed since [Load]. A nil
// Result stands for [Default].
func (r *Result) Check() (*Result, error) {
	if r == nil {
		return Default().Check()
	}
	checked := *r
	var problems problems
	checked.check(&problems)
	return &checked, problems.err()
}

// LoadPartial is [Load] for commands that work on a node's files. They do not have the node's
// flags, so it does not check the combination of options. It ignores unknown variables.
func LoadPartial(in Input) (*Result, error) {
	var found, ignored problems
	r := merge(&found, in.fileLayer(&found), envLayer(in.Env, &ignored))
	return r, found.err()
}

func (in Input) fileLayer(problems *problems) layer {
	if in.File != "" {
		return fileLayer(in.File, problems)
	}
	path, err := setting.Path.Clean(lookup(in.Env, "KONSUL_CONFIG"))
	if err != nil {
		problems.add("environment KONSUL_CONFIG", "--config", "%v", err)
	}
	return fileLayer(path, problems)
}

// merge parses the layers; a later one overrides an earlier one.
func merge(problems *problems, layers ...layer) *Result {
	merged := layer{}
	for _, l := range layers {
		maps.Copy(merged, l)
	}
	r := &Result{Config: Default(), sources: map[string]string{}}
	for _, o := range Options() {
		e, isSet := merged[o.Key]
		r.sources[o.Key] = cmp.Or(e.source, sourceDefault)
		if !isSet {
			continue
		}
		v, err := o.parse(e.raw)
		if err != nil {
			problems.add(e.source, o.Key, "%v", err)
			continue
		}
		o.value(&r.Config).Set(reflect.ValueOf(v))
	}
	r.deriveDefaults()
	return r
}

// sourceDefault is the source of options that are not set.
const sourceDefault = "default"

// deriveDefaults sets the defaults that depend on other options.
func (r *Result) deriveDefaults() {
	unset := func(key string) bool { return !r.IsSet(key) }
	if required := r.Headroom(); r.Persistence.MinFreeSpace < required && unset("persistence.min_free_space") {
		r.Persistence.MinFreeSpace = required
		r.sources["persistence.min_free_space"] = "the engine's minimum with this tuning"
	}
	if e := &r.Persistence.Encryption; e.KeyFile != "" && unset("persistence.encryption.enabled") {
		e.Enabled = true
		r.sources["persistence.encryption.enabled"] = "default with key_file"
	}
	if (r.Backup.Destination != "" || r.Backup.IncrementInterval > 0) && unset("backup.schedule") {
		r.Backup.Schedule = 24 * time.Hour
		r.sources["backup.schedule"] = "default with destination or increments"
	}
	if r.Backup.Destination != "" && unset("backup.increment_interval") {
		r.Backup.IncrementInterval = 10 * time.Second
		r.sources["backup.increment_interval"] = "default with destination"
	}
	raft := &r.Raft
	if len(raft.Join) > 0 && unset("raft.bootstrap_expect") {
		raft.BootstrapExpect = 0
		r.sources["raft.bootstrap_expect"] = "default with join"
	}
	if raft.ElectionTimeout < raft.HeartbeatTimeout {
		raft.ElectionTimeout = raft.HeartbeatTimeout
		r.sources["raft.election_timeout"] = "heartbeat_timeout, at least"
	}
}

// IsSet reports whether an option was configured, and does not have its default.
func (r *Result) IsSet(key string) bool { return r.sources[key] != sourceDefault }

// Source returns where an option's value came from.
func (r *Result) Source(key string) string { return r.sources[key] }

// maxProblems bounds the errors that are reported. A wrong file has one in each line.
const maxProblems = 50

// problems collects the errors in a configuration.
type problems struct {
	errs []error
	keys []string
}

// add records a problem with its source and key. Only the first problem of a key is kept: an
// unreadable value leaves the default in place, and errors about that default would mislead.
func (p *problems) add(source, key, msg string, args ...any) {
	if p.isFull() || slices.Contains(p.keys, key) {
		return
	}
	p.keys = append(p.keys, key)
	p.errs = append(p.errs, fmt.Errorf("%w: %.100s (%s): %.500s", ErrInvalid, key, source, fmt.Sprintf(msg, args...)))
	if p.isFull() {
		p.errs = append(p.errs, fmt.Errorf("%w: the rest is not checked; correct these errors first", ErrInvalid))
	}
}

func (p *problems) isFull() bool { return len(p.keys) == maxProblems }

func (p *problems) err() error { return errors.Join(p.errs...) }
