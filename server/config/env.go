package config

import (
	"regexp"
	"slices"
	"strings"

	"github.com/neogan74/konsul/client/clientenv"
)

// otherEnv are KONSUL_ variables that are not options of a node: those of the client, of the
// configuration file, of the fault tests, and those that `konsul lock` sets for its command.
var otherEnv = []string{
	clientenv.AddrVar, clientenv.TokenVar, clientenv.TokenFileVar, clientenv.LoginRuleVar, clientenv.JWTFileVar,
	clientenv.AuthorVar, clientenv.CACertVar, clientenv.ClientCertVar, clientenv.ClientKeyVar, clientenv.ServerNameVar,
	"KONSUL_CONFIG",
	"KONSUL_FAILPOINTS",
	"KONSUL_LOCK_KEY", "KONSUL_LOCK_INDEX", "KONSUL_LOCK_SESSION",
}

// serviceEnv matches the variables that Kubernetes sets in every container for each Service of the
// namespace, as NAME=value. Only its value distinguishes the KONSUL_PORT of a Service named konsul
// from the option.
var serviceEnv = regexp.MustCompile(
	`^\w+_(SERVICE_HOST=|SERVICE_PORT(_\w+)?=|PORT=(tcp|udp|sctp)://|PORT_\d+_(TCP|UDP|SCTP)(_PROTO|_PORT|_ADDR)?=)`)

// envLayer reads the options from the environment. An empty variable counts as not set, because
// templates produce empty values (`KONSUL_JOIN=${JOIN:-}`). An unknown KONSUL_ variable is a
// problem. An unknown BADGER_ variable is one only if it resembles an option, because other
// programs use that prefix, too.
func envLayer(environ []string, problems *problems) layer {
	l := layer{}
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
		case isOption && cleaned == "" && err == nil:
		case serviceEnv.MatchString(pair), slices.Contains(otherEnv, name), strings.HasPrefix(name, "KONSUL_TEST_"):
		case isOption:
			l[o.Key] = entry{value, source}
		case strings.HasPrefix(name, "KONSUL_"):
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
