package v1

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/neogan74/konsul/consul/internal/conffile"
	"github.com/neogan74/konsul/internal/bounded"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/spelling"
	"github.com/neogan74/konsul/internal/textfile"
	"github.com/neogan74/konsul/service/convert"
	"github.com/neogan74/konsul/service/registry"
)

const (
	maxDefinitionFiles = 1024
	maxDefinitionFile  = 512 << 10 // bytes of one file
	maxDefinitionBytes = 4 << 20   // bytes of all files
	maxSkippedNames    = 20

	// defaultScriptTimeout is the same as in Consul.
	defaultScriptTimeout = 30 * time.Second
)

// Definitions are the services and checks in a directory of Consul's configuration files.
type Definitions struct {
	Instances  []DefinedInstance
	NodeChecks []*record.Check
	// Ignored names the keys that have no effect, without their values: "FILE: key" at the top
	// level of a file, and "FILE:LINE: key" in a service or a check.
	Ignored []string
	// Skipped names the entries of the directory that are not read, apart from hidden ones and the
	// leftovers of editors. If there are many, the last element has the number of the others.
	Skipped []string
	// Hints say what replaces some of the settings of Consul's agent: "FILE: key: hint".
	Hints []string
	// Settings names all settings that a host agent does not take from the files, without their
	// values: "FILE:LINE: key: advice". A key in a block has the form acl.tokens.agent.
	Settings []string
	// Problems describes the definitions that are not served as they are written:
	// "FILE:LINE: effect: reason". If there are any, NodeChecks has a check that lists them.
	Problems []string
	// DataDir is Consul's data_dir, where its agent keeps further records; "" if no file has it.
	DataDir string
}

// DefinedInstance is an instance with all its checks. It has no node, and an address only if its
// definition has one.
type DefinedInstance struct {
	*record.Service
	Token  string // the secret in the definition; "" if it has none
	Source string // "FILE:LINE"
}

// LoadDefinitions reads the files *.json and *.hcl of a directory in lexical order. It follows
// symbolic links and skips subdirectories. A script check is an error unless scripts is set. Apart
// from script checks, all records pass the validation of package service. If dir is "", there are
// no definitions.
//
// A malformed file is an error, as in Consul. A definition that only Konsul cannot serve, and a
// repeated id, are in Definitions.Problems instead.
//
// An error in a file has the form "FILE:LINE: problem". An error about a whole file, such as its
// size, has no line.
func LoadDefinitions(dir string, scripts bool) (*Definitions, error) {
	l, err := readDefinitions(dir, scripts)
	if err != nil {
		return nil, err
	}
	if err := l.finish(); err != nil {
		return nil, err
	}
	l.addProblemsCheck()
	return new(l.Definitions), nil
}

func readDefinitions(dir string, scripts bool) (*loader, error) {
	l := &loader{scripts: scripts, services: map[string]*definedService{}}
	if dir == "" {
		return l, nil
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("reading the definition files: %w", err)
	}
	var files, size int
	for _, e := range entries {
		name := filepath.Join(dir, e.Name())
		if ext := filepath.Ext(name); e.IsDir() || (ext != ".json" && ext != ".hcl") {
			if !leftover.MatchString(e.Name()) {
				l.Skipped = append(l.Skipped, name)
			}
			continue
		}
		src, err := readDefinitionFile(name)
		if err != nil {
			return nil, err
		}
		files++
		size += len(src)
		if files > maxDefinitionFiles || size > maxDefinitionBytes {
			return nil, fmt.Errorf("%s: the directory may have at most %d definition files with %d bytes in all",
				dir, maxDefinitionFiles, maxDefinitionBytes)
		}
		if err := l.file(name, src); err != nil {
			return nil, err
		}
	}
	if more := len(l.Skipped) - maxSkippedNames; more > 1 {
		l.Skipped = append(l.Skipped[:maxSkippedNames:maxSkippedNames], fmt.Sprintf("%d more in %s", more, dir))
	}
	return l, nil
}

// leftover matches hidden names, and the copies that editors make.
var leftover = regexp.MustCompile(`^[.#]|(~|\.(bak|orig|save|sw[op]|tmp))$`)

// readDefinitionFile returns nothing for a directory.
func readDefinitionFile(name string) ([]byte, error) {
	switch info, err := os.Stat(name); {
	case err != nil || info.IsDir():
		return nil, err
	case !info.Mode().IsRegular(): // opening a pipe would block
		return nil, fmt.Errorf("%s: not a regular file", name)
	}
	src, err := textfile.Read(name, maxDefinitionFile)
	if errors.As(err, new(*bounded.TooLargeError)) {
		return nil, fmt.Errorf("%s: the file has more than %d bytes; split it", name, maxDefinitionFile)
	}
	return src, err
}

// serviceKeys has the keys of a service in a file, apart from its checks.
type serviceKeys struct {
	ID, Name, Address, Token string
	Tags                     []string
	Meta                     map[string]string
	Port                     uint16
	Weights                  weights
	convert.Extra
	tenancy
}

// The keys that are valid in Consul and have no effect in Konsul.
var (
	unusedServiceKeys = strings.Fields("SidecarService")
	unusedCheckKeys   = strings.Fields("Token Shell OutputMaxSize H2PingUseTLS")
)

// loader collects the definitions of several files.
type loader struct {
	Definitions
	scripts bool
	// services has the last definition of each id, and ids their order.
	services map[string]*definedService
	ids      []string
	// nested has the checks inside services, and topLevel the others. The instance of a top-level
	// check may be in a later file.
	nested, topLevel []*definedCheck
	// saved has the checks from Consul's data directory.
	saved []*definedCheck
	// leftBehind describes the ignored keys for which Consul's agent runs or registers something.
	leftBehind []string
	// hasRegistrationToken is set if a file sets registrationToken.
	hasRegistrationToken bool
}

// definedService is a service in a file.
type definedService struct {
	DefinedInstance
	at      conffile.Place
	refusal error // why Konsul cannot serve it; Service then has only the name and the id
}

// definedCheck is a check in a file. Until finish, a script check has the form of a TCP check with
// the same schedule, so the defaults and limits of active checks apply to it.
type definedCheck struct {
	checkBody
	at      conffile.Place
	program []string

	// build sets these fields.
	key     checkKey
	check   *record.Check
	refusal error // why Konsul cannot run it
}

// checkKey names a check of an instance, or of the node if instance is empty.
type checkKey struct{ instance, id string }

func (l *loader) file(name string, src []byte) error {
	members, err := conffile.Parse(name, src)
	if err != nil {
		return err
	}
	ignored := map[string]bool{}
	for _, m := range members {
		switch {
		case m.Is("service", "services"):
			for _, n := range m.Elements() {
				if err := l.service(n); err != nil {
					return err
				}
			}
		case m.Is("check", "checks"):
			checks, err := l.checks(m)
			if err != nil {
				return err
			}
			l.topLevel = append(l.topLevel, checks...)
		case resemblesDefinition(m.Key):
			return m.Errorf("unknown key %q: write service, services, check or checks", m.Key)
		default:
			if !ignored[m.Key] {
				l.Ignored = append(l.Ignored, name+": "+m.Key)
			}
			ignored[m.Key] = true
			l.setting("", m)
			if m.Is("watches") && len(m.Elements()) > 0 {
				l.leftBehind = append(l.leftBehind, m.Place.String()+": watches do not run: "+settingHints["watches"])
			}
			if dir, ok := m.Value.(string); ok && m.Key == "data_dir" {
				l.DataDir = dir
			}
		}
	}
	return nil
}

// resemblesDefinition reports whether a top-level key is probably misspelt. No setting of Consul is
// so similar, and an instance would be healthy without an ignored check.
func resemblesDefinition(key string) bool {
	return slices.ContainsFunc([]string{"service", "services", "check", "checks"}, func(known string) bool {
		return len(key) <= len(known)+1 && spelling.Distance(strings.ToLower(key), known) == 1
	})
}

// shape is conffile.Shape. It notes the unused keys.
func (l *loader) shape(members conffile.Object, t reflect.Type, unused []string) (map[string]any, error) {
	return conffile.Shape(members, t, func(m conffile.Node) bool {
		if m.Is(unused...) {
			l.Ignored = append(l.Ignored, m.Place.String()+": "+m.Key)
			l.addSetting(m.Place, m.Key, "")
		}
		if m.Is("SidecarService") {
			l.leftBehind = append(l.leftBehind, m.Place.String()+": the sidecar is omitted: Konsul has no service mesh")
		}
		return m.Is(unused...)
	})
}

// decodeFields decodes the fields as the body of a request.
func decodeFields(fields map[string]any, v any) error {
	body, err := json.Marshal(fields)
	if err != nil {
		return err
	}
	return decodeNamed(body, v)
}

func (l *loader) service(n conffile.Node) error {
	members, err := n.Members()
	if err != nil {
		return err
	}
	var checks []*definedCheck
	for _, key := range []string{"checks", "check"} { // Consul numbers the checks of a file in this order
		for _, m := range members {
			if m.Is(key) {
				more, err := l.checks(m)
				if err != nil {
					return err
				}
				checks = append(checks, more...)
			}
		}
	}
	members = slices.DeleteFunc(members, func(m conffile.Node) bool { return m.Is("checks", "check") })
	fields, err := l.shape(members, reflect.TypeFor[serviceKeys](), unusedServiceKeys)
	if err != nil {
		return err
	}
	name, _ := fields["Name"].(string)
	if name == "" {
		return n.Errorf("Missing service name")
	}
	s := &definedService{at: n.Place}
	s.Source = n.Place.String()
	s.Token, _ = fields["Token"].(string)
	s.Service, s.refusal = instanceOf(fields)
	if s.refusal != nil {
		id, _ := fields["ID"].(string)
		s.Service = &record.Service{Name: name, Id: cmp.Or(id, name)}
	}
	for i, c := range checks {
		if err := c.build(checkKey{s.Id, c.idIn(s.Service, i, len(checks))}); err != nil {
			return err
		}
	}
	l.nested = append(l.nested, checks...)
	if earlier := l.services[s.Id]; earlier != nil {
		l.report(earlier.at, "service %.100q is replaced: %s has the same id", s.Id, s.at)
	} else {
		l.ids = append(l.ids, s.Id)
	}
	l.services[s.Id] = s
	return nil
}

// instanceOf returns the instance for the fields of a service, without checks.
func instanceOf(fields map[string]any) (*record.Service, error) {
	var r registration
	if fields["Weights"] != nil {
		r.Weights = weights{1, 1} // in a file, each weight has its own default
	}
	if err := decodeFields(fields, &r); err != nil {
		return nil, err
	}
	return r.record()
}

// checks decodes the value of a key check or checks. It omits empty checks.
func (l *loader) checks(m conffile.Node) (all []*definedCheck, err error) {
	for _, n := range m.Elements() {
		members, err := n.Members()
		if err != nil {
			return nil, err
		}
		fields, err := l.shape(members, reflect.TypeFor[checkBody](), unusedCheckKeys)
		if err != nil {
			return nil, err
		}
		c := &definedCheck{at: n.Place}
		if err := decodeFields(fields, &c.checkBody); err != nil {
			return nil, n.Errorf("%w", err)
		}
		if err := c.takeProgram(l.scripts); err != nil {
			return nil, n.Errorf("%w", err)
		}
		if !reflect.ValueOf(c.checkBody).IsZero() {
			all = append(all, c)
		}
	}
	return all, nil
}

// takeProgram gives a script check the form of a TCP check.
func (c *definedCheck) takeProgram(allowed bool) error {
	c.program = c.Args
	if len(c.Args) == 0 {
		c.program = c.ScriptArgs
	}
	switch text := strings.Join(c.program, " "); {
	case c.Script != "":
		return errors.New(`"script" is not supported, as in Consul since 1.1; use args = ["sh", "-c", "..."]`)
	case len(c.program) == 0, c.DockerContainerID != "":
		return nil
	case !allowed:
		return errors.New("script checks are disabled; start the agent with --enable-local-script-checks")
	case c.TTL != 0 || c.HTTP != "" || c.TCP != "" || c.GRPC != "":
		return errors.New("a check with args may not have ttl, http, tcp or grpc")
	case c.Interval <= 0:
		return errors.New("a check with args needs an interval")
	case c.program[0] == "" || strings.Contains(text, "\x00") || len(text) > registry.MaxCheckDetails:
		return fmt.Errorf("args must begin with a program, and have no null character and at most %d bytes",
			registry.MaxCheckDetails)
	}
	c.Args = nil
	c.ScriptArgs = nil
	c.TCP = "localhost:1"
	c.TCPUseTLS = false
	c.Timeout = cmp.Or(c.Timeout, duration(defaultScriptTimeout))
	return nil
}

// build makes the record of a check, or notes why Konsul cannot run it. It returns an error for a
// malformed check.
func (c *definedCheck) build(key checkKey) error {
	c.key = key
	if record.BuiltInCheck(key.id) || key.id == record.NodeMaintenance || key.id == problemsCheck {
		return c.at.Errorf("the check id %q is reserved; choose another id", key.id)
	}
	c.refusal = c.unsupported()
	if c.DockerContainerID != "" {
		c.refusal = errors.New(`"docker_container_id" is not supported; use args = ["docker", "exec", ...]`)
	}
	if c.refusal == nil {
		check, err := c.record(key.id)
		if err != nil {
			return c.at.Errorf("%w", err)
		}
		c.check = check
		c.refusal = registry.ValidateCheck(check)
	}
	return nil
}

// finish joins the services and the checks of all files.
func (l *loader) finish() error {
	for _, c := range l.topLevel {
		id := cmp.Or(c.CheckID, c.ID, c.Name)
		switch {
		case id == "":
			return c.at.Errorf("a check outside a service needs a name or an id")
		case c.ServiceID != "" && l.services[c.ServiceID] == nil:
			return c.at.Errorf("no file defines a service with the id %q", c.ServiceID)
		}
		if err := c.build(checkKey{c.ServiceID, id}); err != nil {
			return err
		}
	}
	checks := l.resolveCheckIDs(slices.Concat(l.saved, l.nested, l.topLevel)) // Consul's order
	for _, c := range checks {
		l.addCheck(c)
	}
	for _, id := range l.ids {
		l.addInstance(l.services[id])
	}
	for _, c := range checks {
		if c.refusal == nil && len(c.program) > 0 {
			c.check.Kind = record.Check_SCRIPT
			c.check.Target = ""
			c.check.Args = c.program
		}
	}
	return nil
}
