package config

import (
	"regexp"
	"strings"
)

// otherEnv are KONSUL_ variables that are not options of a node: those of the client, of the
// configuration file, of the fault tests, and those that `konsul lock` sets for its command.
var otherEnv = map[string]bool{
	"KONSUL_CONFIG":          true,
	"KONSUL_HTTP_ADDR":       true,
	"KONSUL_TOKEN":           true,
	"KONSUL_TOKEN_FILE":      true,
	"KONSUL_LOGIN_RULE":      true,
	"KONSUL_JWT_FILE":        true,
	"KONSUL_AUTHOR":          true,
	"KONSUL_CACERT":          true,
	"KONSUL_CLIENT_CERT":     true,
	"KONSUL_CLIENT_KEY":      true,
	"KONSUL_TLS_SERVER_NAME": true,
	"KONSUL_FAILPOINTS":      true,
	"KONSUL_LOCK_KEY":        true,
	"KONSUL_LOCK_INDEX":      true,
	"KONSUL_LOCK_SESSION":    true,
}

// serviceEnv matches the variables that Kubernetes sets in every container for each Service of the
// namespace, as NAME=value. Only its value distinguishes the KONSUL_PORT of a Service named konsul
// from the option.
var serviceEnv = regexp.MustCompile(
	`^\w+_(SERVICE_HOST=|SERVICE_PORT(_\w+)?=|PORT=(tcp|udp|sctp)://|PORT_\d+_(TCP|UDP|SCTP)(_PROTO|_PORT|_ADDR)?=)`)

// injected reports whether Kubernetes has set this variable for a Service. It is then not an
// option.
func injected(name, value string) bool { return serviceEnv.MatchString(name + "=" + value) }

// envLayer reads the options from the environment. An empty variable counts as not set, because
// templates produce empty values (`KONSUL_JOIN=${JOIN:-}`). An unknown KONSUL_ variable is a
// problem. An unknown BADGER_ variable is one only if it resembles an option, because other
// programs use that prefix, too.
func envLayer(environ []string, problems *problems) layer {
	l := newLayer()
	known := map[string]Option{}
	var names []string
	for _, o := range Options() {
		known[o.Env] = o
		names = append(names, o.Env)
	}
	for _, pair := range environ {
		name, value, _ := strings.Cut(pair, "=")
		source := "environment " + name
		o, isOption := known[name]
		cleaned, err := o.strays().Clean(value)
		switch {
		case isOption && cleaned == "" && err == nil, injected(name, value):
		case isOption:
			l.values[o.Key] = value
			l.names[o.Key] = source
		case strings.HasPrefix(name, "KONSUL_") && !otherEnv[name] && !strings.HasPrefix(name, "KONSUL_TEST_"):
			problems.add(source, name, "unknown variable%s", didYouMean(name, names))
		case strings.HasPrefix(name, "BADGER_"):
			if hint := didYouMean(name, names); hint != "" {
				problems.add(source, name, "unknown variable%s", hint)
			}
		}
	}
	return l
}

// lookup returns the value of one variable in an environment.
func lookup(environ []string, name string) string {
	for _, pair := range environ {
		if k, v, _ := strings.Cut(pair, "="); k == name {
			return v
		}
	}
	return ""
}
