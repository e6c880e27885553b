package v1

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/neogan74/konsul/consul/internal/conffile"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service/registry"
)

// This file decides what becomes of the parts of Consul's files that Konsul cannot serve. A service
// must not affect the others of the host, and an instance must not look healthy because one of its
// checks, or one of its node, is missing.

const (
	// problemsCheck is the id of the node's check that lists Definitions.Problems.
	problemsCheck = "konsul:definitions"
	// maxProblemOutput bounds the output of a check that reports problems, in bytes. Responses
	// repeat the checks of a node for each of its instances.
	maxProblemOutput = 2000
)

// report adds a problem and returns its text.
func (l *loader) report(at conffile.Place, format string, args ...any) string {
	problem := at.String() + ": " + fmt.Sprintf(format, args...)
	l.Problems = append(l.Problems, problem)
	return problem
}

// resolveCheckIDs returns checks with unique ids. As in Consul, the last check with an id gets it.
// Consul then drops the check of another instance or of the node, and instances would look healthy
// without it. Here that check stays, with a derived id.
func (l *loader) resolveCheckIDs(all []*definedCheck) (kept []*definedCheck) {
	byID := map[string]*definedCheck{}
	byKey := map[checkKey]*definedCheck{}
	for _, c := range all {
		byID[c.key.id] = c
		byKey[c.key] = c
	}
	for _, c := range all {
		id := c.key.id
		switch last := byID[id]; {
		case last == c:
		case byKey[c.key] != c:
			l.report(c.at, "check %.100q is replaced: %s has the same id", id, last.at)
			continue
		default:
			for byID[c.key.id] != nil {
				c.key.id += ":" + cmp.Or(c.key.instance, "node")
			}
			byID[c.key.id] = c
			l.report(c.at, "check %.100q is renamed to %.100q: %s has the same id", id, c.key.id, last.at)
		}
		kept = append(kept, c)
	}
	return kept
}

// addCheck adds a check to its instance or to the node. A critical check takes the place of one
// that cannot run.
func (l *loader) addCheck(c *definedCheck) {
	check := c.check
	if c.refusal != nil {
		problem := l.report(c.at, "check %.100q stays critical: %v", c.key.id, c.refusal)
		check = fixedCheck(c.key.id, "Check that cannot run", record.Status_CRITICAL, problem)
	}
	check.Id = c.key.id
	if s := l.services[c.key.instance]; s != nil {
		s.Checks = append(s.Checks, check)
	} else {
		l.NodeChecks = append(l.NodeChecks, check)
	}
}

// addInstance adds an instance that has all its checks, unless Konsul cannot serve it.
func (l *loader) addInstance(s *definedService) {
	if err := cmp.Or(s.refusal, registry.ValidateInstance(s.Service)); err != nil {
		l.report(s.at, "service %.100q is omitted: %v", s.Id, err)
		return
	}
	l.Instances = append(l.Instances, s.DefinedInstance)
}

// addProblemsCheck shows the problems in the health of the node. The check passes, because even a
// warning would hide all instances of the host from queries with ?passing.
func (l *loader) addProblemsCheck() {
	if len(l.Problems) > 0 {
		output := strings.Join(l.Problems, "\n")
		check := fixedCheck(problemsCheck, "Problems in definition files", record.Status_PASSING, output)
		l.NodeChecks = append(l.NodeChecks, check)
	}
}

// fixedCheck returns a check whose result changes only with the files. Its notes repeat the output,
// because an agent sends a new definition to the catalog at once, but delays a new output.
func fixedCheck(id, name string, status record.Status, output string) *record.Check {
	if len(output) > maxProblemOutput {
		output = output[:maxProblemOutput] + "..."
	}
	output = strings.ToValidUTF8(output, "?")
	return &record.Check{
		Id: id, NodeScoped: true, Name: name, Kind: record.Check_PASSIVE,
		Status: status, Output: output, Notes: output,
	}
}
