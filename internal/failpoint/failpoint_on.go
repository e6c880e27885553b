//go:build failpoints

package failpoint

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Handler takes the place of the actions in KONSUL_FAILPOINTS. Its methods run on the goroutines of
// the nodes.
type Handler interface {
	Hit(name string)
	Applying(Entry)
}

var handler atomic.Pointer[Handler]

// Intercept sends all later calls of Hit and Applying in this process to h.
func Intercept(h Handler) { handler.Store(&h) }

// actions are the actions in KONSUL_FAILPOINTS, by name. They are read once.
var actions = sync.OnceValue(func() map[string]string {
	m := make(map[string]string)
	for _, part := range strings.Split(os.Getenv("KONSUL_FAILPOINTS"), ";") {
		if name, action, ok := strings.Cut(strings.TrimSpace(part), "="); ok {
			m[name] = action
		}
	}
	return m
})

// Hit performs the action that the environment sets for name.
func Hit(name string) {
	if h := handler.Load(); h != nil {
		(*h).Hit(name)
		return
	}
	action, found := actions()[name]
	if !found {
		action = actions()["*"]
	}
	verb, arguments, _ := strings.Cut(strings.TrimSuffix(action, ")"), "(")
	switch verb {
	case "kill":
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
		select {} // the signal may arrive slightly later
	case "sleep":
		time.Sleep(must(time.ParseDuration(arguments)))
	case "random":
		probability, longest, _ := strings.Cut(arguments, ",")
		if rand.Float64() < must(strconv.ParseFloat(probability, 64)) {
			time.Sleep(rand.N(must(time.ParseDuration(longest))))
		}
	}
}

// On reports whether the environment switches name on.
func On(name string) bool { return actions()[name] == "on" }

// journal is nil if the environment asks for none.
var journal = sync.OnceValue(func() *os.File {
	path := actions()["journal"]
	if path == "" {
		return nil
	}
	return must(os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600))
})

// Applying appends e to the journal. The write has no buffer, so the journal of a killed process
// has every entry whose effect a client may have seen.
func Applying(e Entry) {
	if h := handler.Load(); h != nil {
		(*h).Applying(e)
		return
	}
	if file := journal(); file != nil {
		line := append(must(json.Marshal(e)), '\n')
		must(file.Write(line))
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(fmt.Sprintf("KONSUL_FAILPOINTS: %v", err))
	}
	return value
}
