package checks

import (
	"cmp"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// pipeDelay is how long a run waits for more output after its program has ended. A child of the
// program can keep the pipe open for ever.
const pipeDelay = 250 * time.Millisecond

// runScript runs the program of a script check. The text that Konsul adds to the output omits the
// program's arguments, because they may be secret.
func (r *probe) runScript() result {
	args := r.check.Args
	if len(args) == 0 {
		return critical("the check has no program")
	}
	r.what = "running " + args[0]
	var out outputBuffer
	cmd := exec.CommandContext(r.ctx, args[0], args[1:]...)
	cmd.Env = slices.DeleteFunc(os.Environ(), isPrivate)
	cmd.Stdout = &out
	cmd.Stderr = &out
	cmd.WaitDelay = pipeDelay
	kill, killed := ownGroup(cmd), false
	cmd.Cancel = func() error {
		killed = true
		return kill()
	}
	if err := cmd.Run(); cmd.ProcessState == nil {
		return r.failed(err)
	}
	if killed {
		res := r.responded(record.Status_CRITICAL, "killed at the check's timeout", string(out))
		res.noResponse = true
		return res
	}
	res := critical(cmp.Or(string(out), r.what+": "+cmd.ProcessState.String()))
	switch cmd.ProcessState.ExitCode() {
	case 0:
		res.status = record.Status_PASSING
	case 1:
		res.status = record.Status_WARNING
	}
	return res
}

// isPrivate reports whether a script must not inherit an entry of the environment: a token, the
// name of its file, or the socket on which systemd expects the state of the agent.
func isPrivate(entry string) bool {
	return strings.HasPrefix(entry, "KONSUL_TOKEN") ||
		strings.HasPrefix(entry, "CONSUL_HTTP_TOKEN") ||
		strings.HasPrefix(entry, "NOTIFY_SOCKET=")
}

// outputBuffer keeps the start of an output. It discards the rest, so the writer never blocks.
type outputBuffer []byte

func (b *outputBuffer) Write(p []byte) (int, error) {
	*b = append(*b, p[:min(len(p), command.MaxCheckOutput-len(*b))]...)
	return len(p), nil
}
