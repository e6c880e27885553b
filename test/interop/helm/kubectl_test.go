package helm

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// substitutes replaces kubectl and helm in a script. Each sends its arguments and its input to the
// test, and prints the response.
const substitutes = `
call() { curl -fsS --noproxy '*' -H "Command: $*" --data-binary @- "$TEST_URL"; }
kubectl() { call kubectl "$@"; }
helm() { call helm "$@"; }
konsul() { "$KONSUL_TEST_BINARY" "$@"; }
`

// offlinePod is the key in cluster.pods of the pod that a script creates.
const offlinePod = -1

// operator runs commands of the guide against a cluster. It knows only the commands that the guide
// uses, so it tests their order and their effect on the nodes, but not the syntax of kubectl.
type operator struct {
	*cluster
	values   string
	orphaned bool              // the StatefulSet is deleted, and its pods run
	sizes    map[string]string // of the patched claims
}

// installed returns the operator of a cluster in which the key color is blue.
func installed(t *testing.T, values, domain string) *operator {
	t.Helper()
	values += "\nclusterDomain: " + domain + "\nenv: {KONSUL_DRAIN_DELAY: 0s}"
	o := &operator{cluster: newCluster(t, render(t, values), domain), values: values, sizes: map[string]string{}}
	o.install()
	o.konsul(0, "kv", "put", "color", "blue")
	return o
}

// shell runs a script and returns its output. The calls of the script run in the test's goroutine,
// so that they can end the test.
func (o *operator) shell(script string) string {
	type call struct{ command, input string }
	calls, responses := make(chan call), make(chan string)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		input, _ := io.ReadAll(r.Body) // an incomplete object fails when it is decoded
		select {
		case calls <- call{r.Header.Get("Command"), string(input)}:
			fmt.Fprint(w, <-responses)
		case <-o.t.Context().Done():
		}
	}))
	o.t.Cleanup(server.Close)
	defer close(responses)

	var out strings.Builder
	cmd := exec.CommandContext(o.t.Context(), "bash", "-eo", "pipefail", "-c", substitutes+script)
	cmd.Dir, cmd.Stdout, cmd.Stderr = o.t.TempDir(), &out, &out
	cmd.Env = append(os.Environ(), "TEST_URL="+server.URL)
	ended := make(chan error, 1)
	go func() { ended <- cmd.Run() }()
	for {
		select {
		case c := <-calls:
			o.t.Log(c.command)
			responses <- o.execute(c.command, c.input)
		case err := <-ended:
			require.NoError(o.t, err, out.String())
			return out.String()
		}
	}
}

// execute runs one call of helm or kubectl, and returns its output.
func (o *operator) execute(command, input string) string {
	value, isHelm := strings.CutPrefix(command,
		"helm upgrade konsul deploy/helm/konsul -n konsul --reuse-values --set ")
	if isHelm {
		o.upgrade(value)
		return ""
	}
	args := strings.Fields(strings.TrimPrefix(command, "kubectl -n konsul "))
	switch args[0] {
	case "exec": // POD -- konsul ARGUMENT...
		return o.konsul(o.lastNumber(args[1]), args[4:]...)
	case "get":
		return o.get(args[1])
	case "logs":
		return o.log(offlinePod)
	case "create":
		o.create(input)
	case "patch":
		o.patch(args[1], strings.Join(args[3:], " "), input)
	case "delete":
		o.delete(args[1:])
	case "wait":
		o.wait(args[1], args[2:])
	case "scale":
		o.set.Spec.Replicas = new(int32(o.lastNumber(args[2])))
		o.scale()
	case "rollout":
		o.rollout(args[1])
	default:
		o.t.Fatalf("unknown command: %s", command)
	}
	return ""
}

// lastNumber returns the 3 of pod/konsul-3 or --replicas=3.
func (o *operator) lastNumber(arg string) int {
	n, err := strconv.Atoi(arg[strings.LastIndexAny(arg, "-=")+1:])
	require.NoError(o.t, err)
	return n
}

func (o *operator) upgrade(value string) {
	objects := map[string]any{
		"secrets/konsul": o.secretObject("konsul"), "secrets/konsul-https": o.secretObject("konsul-https"),
	}
	for _, p := range o.pods {
		objects["pods/"+p.name] = podObject(o.isReady(p))
	}
	next := render(o.t, o.values, append(upgradeFlags(o.t, "v1.36.0", objects), "--set", value)...)
	if !o.orphaned {
		require.Equal(o.t, o.set.Spec.VolumeClaimTemplates, next.set.Spec.VolumeClaimTemplates,
			"Kubernetes refuses this change")
	}
	o.release, o.orphaned = next, false
	o.scale()
}

func (o *operator) secretObject(name string) *core.Secret {
	require.Contains(o.t, o.secrets, name)
	return &core.Secret{TypeMeta: meta.TypeMeta{APIVersion: "v1", Kind: "Secret"}, Data: o.secrets[name]}
}

func (o *operator) get(name string) string {
	var object any
	switch name {
	case "statefulset/konsul":
		object = o.set
	case "pod/konsul-offline":
		end := &core.ContainerStateTerminated{ExitCode: int32(o.pods[offlinePod].cmd.ProcessState.ExitCode())}
		status := core.ContainerStatus{State: core.ContainerState{Terminated: end}}
		object = core.Pod{Status: core.PodStatus{ContainerStatuses: []core.ContainerStatus{status}}}
	default:
		object = o.secretObject(strings.TrimPrefix(name, "secret/"))
	}
	text, err := json.Marshal(object)
	require.NoError(o.t, err)
	return string(text)
}

func (o *operator) create(object string) {
	var head meta.PartialObjectMetadata
	require.NoError(o.t, json.Unmarshal([]byte(object), &head))
	if head.Kind == "Secret" {
		o.secrets[head.Name] = decode[core.Secret](o.t, object).Data
		return
	}
	p := decode[core.Pod](o.t, object)
	require.Empty(o.t, o.pods, "the volume may be in use")
	require.Equal(o.t, core.RestartPolicyNever, p.Spec.RestartPolicy)
	require.Nil(o.t, p.Spec.Containers[0].StartupProbe, "the kubelet would end a long command")
	o.startPod(offlinePod, p.Name, p.Spec)
}

// patch changes a claim by the argument, or a Secret by the input.
func (o *operator) patch(object, argument, input string) {
	kind, name, _ := strings.Cut(object, "/")
	if kind == "secret" {
		maps.Copy(o.secrets[name], decode[core.Secret](o.t, input).Data)
		return
	}
	require.DirExists(o.t, filepath.Join(o.dir, name))
	o.sizes[name] = decode[core.PersistentVolumeClaim](o.t, argument).Spec.Resources.Requests.Storage().String()
}

func (o *operator) delete(objects []string) {
	var claims []string
	for _, object := range objects {
		kind, name, _ := strings.Cut(object, "/")
		switch {
		case object == "--cascade=orphan":
			o.orphaned = true
		case kind == "statefulset":
			require.True(o.t, o.orphaned, "Kubernetes would stop all pods")
		case kind == "pvc":
			claims = append(claims, name)
		case name == "konsul-offline":
			o.kill(offlinePod)
		default:
			o.stop(o.lastNumber(name))
		}
	}
	// Kubernetes keeps a claim until its pod has ended.
	for _, name := range claims {
		require.NotContains(o.t, o.pods, o.lastNumber(name))
		require.NoError(o.t, os.RemoveAll(filepath.Join(o.dir, name)))
	}
	o.scale()
}

func (o *operator) wait(condition string, objects []string) {
	switch {
	case condition == "--for=delete":
		require.Empty(o.t, o.pods)
	case condition == "--for=condition=Ready=false":
		for _, name := range objects {
			o.await(name, func() bool { return !o.isReady(o.pods[o.lastNumber(name)]) })
		}
	case strings.Contains(condition, ".readyReplicas"):
		o.await(condition, func() bool { return o.readyPods() == o.lastNumber(condition) })
	case strings.Contains(condition, ".terminated"):
		p := o.pods[offlinePod]
		<-p.exited
		require.True(o.t, p.cmd.ProcessState.Success(), o.log(offlinePod))
	default:
		o.t.Fatalf("unknown condition: %s", condition)
	}
}

func (o *operator) readyPods() int {
	n := 0
	for _, p := range o.pods {
		if o.isReady(p) {
			n++
		}
	}
	return n
}

// rollout replaces pods only while the script waits for it, so that a missing wait fails the test.
func (o *operator) rollout(verb string) {
	if verb == "status" {
		o.update(o.release)
		return
	}
	require.Equal(o.t, "restart", verb)
	for _, p := range o.pods {
		p.mustRestart = true
	}
}
