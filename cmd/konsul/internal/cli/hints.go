package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client/clientenv"
	"github.com/neogan74/konsul/internal/spelling"
)

// commandHints maps the common commands of other tools to Konsul's commands. Names of two words
// have precedence.
var commandHints = map[string]string{
	// consul
	"catalog":             "service list",
	"catalog nodes":       "cluster peers",
	"force-leave":         "cluster leave",
	"info":                "cluster status",
	"join":                "cluster join",
	"kv export":           "export",
	"kv import":           "import",
	"login":               "acl login",
	"members":             "cluster peers",
	"operator raft":       "cluster peers",
	"policy create":       "acl policy set",
	"policy read":         "acl policy get",
	"policy update":       "acl policy set",
	"services":            "service list",
	"services deregister": "service deregister",
	"services register":   "service register",
	"token read":          "acl token get",
	"validate":            "agent --print-config",

	// etcdctl
	"compaction":      "cluster compact",
	"defrag":          "cluster compact",
	"del":             "kv delete",
	"endpoint":        "cluster status",
	"endpoint health": "health",
	"get":             "kv get",
	"kv del":          "kv delete",
	"lease":           "session",
	"member":          "cluster peers",
	"member add":      "cluster join",
	"member remove":   "cluster leave",
	"move-leader":     "cluster transfer",
	"put":             "kv put",

	// git
	"kv revert": "kv undo",
	"undo":      "kv undo",

	// consul and etcdctl
	"snapshot":         "backup save",
	"snapshot inspect": "backup inspect",
	"snapshot restore": "backup restore",
	"snapshot status":  "backup inspect",
	"watch":            "kv watch",

	// other tools
	"kv history": "kv log --key KEY",
	"log":        "kv log",
	"show":       "kv show",
}

// absent maps commands of consul that have no single equivalent here to what to do instead.
var absent = map[string]string{
	"leave": "for a host agent, use `konsul host leave`; for a server, `konsul cluster leave`",
	"reload": "for a host agent, use `konsul host reload`; for a server, send SIGHUP to the node's process: " +
		"it reads the log level again; other options need a restart",
}

// destructive are the commands that remove or replace data, members or secrets. A similar spelling
// is too little evidence to suggest one of them.
var destructive = []string{
	"apply", "compact", "copy", "delete", "deregister", "destroy", "end-delay", "import", "leave", "logout", "move",
	"recover", "reset", "restore", "rollback", "rotate", "undo",
}

// nearestCommand returns the subcommand of cmd that was probably meant, or "". Short words must be
// very similar: "ttl" does not mean "txn".
func nearestCommand(cmd *cobra.Command, typed string) string {
	typed = strings.ToLower(typed)
	for _, near := range cmd.SuggestionsFor(typed) {
		if slices.Contains(destructive, near) {
			continue
		}
		if strings.HasPrefix(near, typed) || 3*spelling.Distance(typed, near) <= len(typed) {
			return near
		}
	}
	return ""
}

// commandHint returns the command that was probably meant by words, or "".
func commandHint(words ...string) string {
	for i := range words {
		words[i] = strings.ToLower(words[i])
	}
	if len(words) > 1 {
		if here := commandHints[words[0]+" "+words[1]]; here != "" {
			return here
		}
	}
	return commandHints[words[0]]
}

// pointHints maps a command and a flag that it lacks to its own flag for that point in the history.
var pointHints = map[string]string{
	"log from": "since", "log to": "at", "log until": "at", "log after": "since", "log before": "at",
	"diff since": "from", "diff at": "to", "diff until": "to",
	"watch since": "from", "rollback at": "to", "apply from": "keep-after",
	"rollback from": "keep-after, or `konsul kv undo INDEX` for one change",
}

// flagHint returns a hint for a flag of another tool, or "". name has no dashes.
func flagHint(cmd *cobra.Command, name string) string {
	if flag := pointHints[cmd.Name()+" "+name]; flag != "" {
		return "use --" + flag
	}
	switch name {
	case "rev", "revision":
		return "use --at INDEX to read an earlier state"
	case "endpoints", "endpoint":
		return "the node's address is --http-addr"
	case "token":
		return "every user of this machine could see the secret: " +
			"put it into a file, and name that with --token-file or in " + clientenv.TokenFileVar
	case "lease":
		return "--ttl sets the lifetime of a key; --acquire locks a key for a session"
	case "modify-index":
		return "the index is the value of --cas"
	case "dev", "server":
		return "`konsul` alone runs a durable node on 127.0.0.1:8500, for servers and for development"
	case "recurse", "prefix", "keys", "keys-only", "from-key":
	default:
		return ""
	}
	switch cmd.Name() {
	case "get":
		return "keys that start with a prefix are listed by `konsul kv list PREFIX --values`"
	case "delete":
		return "keys that start with a prefix are deleted by `konsul kv delete PREFIX --prefix`"
	case "list", "watch", "log", "diff":
		return fmt.Sprintf("the prefix is an argument: `%s PREFIX`", cmd.CommandPath())
	}
	return ""
}

// unknownCommand improves cobra's error about an unknown command. It returns other errors as they
// are.
func unknownCommand(root *cobra.Command, args []string, err error) error {
	var typed string
	if _, ok := errors.AsType[*ExitError](err); ok {
		return err
	}
	if _, scanErr := fmt.Sscanf(err.Error(), "unknown command %q", &typed); scanErr != nil {
		return usage(root, "%w", err)
	}
	words := []string{typed}
	if i := slices.Index(args, typed); i >= 0 && i+1 < len(args) && !strings.HasPrefix(args[i+1], "-") {
		words = append(words, args[i+1])
	}
	near := commandHint(words...)
	if why := absent[strings.ToLower(typed)]; near == "" && why != "" {
		return usage(root, "unknown command %q: %s", typed, why)
	}
	if near == "" {
		near = nearestCommand(root, typed)
	}
	if near == "" {
		return usage(root, "unknown command %q", typed)
	}
	return usage(root, "unknown command %q, did you mean `%s %s`?", typed, root.Name(), near)
}
