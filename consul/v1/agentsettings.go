package v1

import (
	"cmp"
	"errors"
	"io/fs"
	"strings"

	"github.com/neogan74/konsul/consul/internal/conffile"
)

// A host agent takes no setting from Consul's files. This file names those settings, so that none
// is lost unnoticed. It never reports a value, which may be a secret.

// registrationToken is the setting with which Consul registers the services of its files.
const registrationToken = "acl.tokens.config_file_service_registration"

// settingHints says what replaces a setting of Consul's agent on a host agent.
var settingHints = map[string]string{
	"watches":                      "run each watch as a process of `consul watch`, which works with this agent",
	"retry_join":                   "use --servers, with the port of the API",
	"start_join":                   "use --servers, with the port of the API",
	"node_name":                    "use --node-name",
	"node_meta":                    "use --node-meta",
	"advertise_addr":               "use --advertise-addr",
	"bind_addr":                    "use --advertise-addr",
	"client_addr":                  "use --http-addr, --https-addr and --dns-addr",
	"addresses.http":               "use --http-addr",
	"addresses.https":              "use --https-addr",
	"addresses.dns":                "use --dns-addr",
	"ports.http":                   "use --http-addr",
	"ports.https":                  "use --https-addr",
	"ports.dns":                    "use --dns-addr",
	"recursors":                    "use --dns-recursors",
	"domain":                       "set dns.domain on the servers",
	"dns_config.node_ttl":          "set dns.ttl on the servers",
	"dns_config.service_ttl":       "set dns.ttl on the servers",
	"dns_config.only_passing":      "set dns.only_passing on the servers",
	"acl.tokens.agent":             "use --token-file",
	"acl.tokens.default":           "use --default-token-file",
	"acl.tokens.dns":               "set the policy dns on the servers",
	"acl_agent_token":              "use --token-file",
	"acl_token":                    "use --default-token-file",
	registrationToken:              "set token in each service of the definition files",
	"tls.defaults.cert_file":       "use --tls-cert-file",
	"tls.defaults.key_file":        "use --tls-key-file",
	"tls.defaults.ca_file":         "use --cacert",
	"tls.defaults.verify_incoming": "use --tls-client-ca-file",
	"tls.https.cert_file":          "use --tls-cert-file",
	"tls.https.key_file":           "use --tls-key-file",
	"tls.https.ca_file":            "use --tls-client-ca-file",
	"tls.https.verify_incoming":    "use --tls-client-ca-file",
	"cert_file":                    "use --tls-cert-file",
	"key_file":                     "use --tls-key-file",
	"ca_file":                      "use --cacert",
	"verify_incoming":              "use --tls-client-ca-file",
	"verify_incoming_https":        "use --tls-client-ca-file",
	"enable_script_checks":         "use --enable-local-script-checks",
	"enable_local_script_checks":   "use --enable-local-script-checks",
	"data_dir":                     "use --data-dir, with another directory than Consul's",
	"leave_on_terminate":           "use --leave-on-stop",
	"log_level":                    "use --log-level",
	"log_json":                     "use --log-format",
}

// hasHintsBelow reports whether a setting in the block at path has a replacement.
func hasHintsBelow(path string) bool {
	for setting := range settingHints {
		if strings.HasPrefix(setting, path+".") {
			return true
		}
	}
	return false
}

// setting notes the setting n, whose enclosing blocks form prefix. If only some members of a block
// have a replacement, it notes each member.
func (l *loader) setting(prefix string, n conffile.Node) {
	path := prefix + strings.ToLower(n.Key)
	if members, err := n.Members(); err == nil && hasHintsBelow(path) {
		for _, m := range members {
			l.setting(path+".", m)
		}
		return
	}
	hint := settingHints[path]
	if hint != "" {
		l.Hints = append(l.Hints, n.File+": "+path+": "+hint)
	}
	if path == registrationToken && n.Value != nil && n.Value != "" {
		l.hasRegistrationToken = true
	}
	l.addSetting(n.Place, path, hint)
}

func (l *loader) addSetting(at conffile.Place, path, hint string) {
	l.Settings = append(l.Settings, at.String()+": "+path+": "+cmp.Or(hint, "the host agent has no such setting"))
}

// savedTokens notes the tokens that `consul acl set-agent-token` has saved in a file, which may be
// missing. Its keys are those of acl.tokens.
func (l *loader) savedTokens(name string) error {
	src, err := readDefinitionFile(name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	tokens, err := conffile.Parse(name, src)
	if err != nil { // Consul continues without them, too
		l.Problems = append(l.Problems, err.Error())
	}
	for _, token := range tokens {
		l.setting("acl.tokens.", token)
	}
	return nil
}

// reportLostTokens names the services that depend on registrationToken. It must run while the
// loader has only the services of the definition files.
func (l *loader) reportLostTokens() {
	for _, id := range l.ids {
		if s := l.services[id]; l.hasRegistrationToken && s.Token == "" {
			l.report(s.at, "service %.100q loses its token: add the secret of %s to its definition as token",
				id, registrationToken)
		}
	}
}
