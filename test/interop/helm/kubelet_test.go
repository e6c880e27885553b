package helm

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	core "k8s.io/api/core/v1"
)

const (
	// waitTimeout bounds every wait.
	waitTimeout = 2 * time.Minute
	// endpointLag is how long the Service sends new connections to a pod after its SIGTERM.
	endpointLag = 2 * time.Second
)

// TestMain starts the tests again in their own namespaces, so that no mount, link or process
// outlives them.
func TestMain(m *testing.M) {
	const inside = "HELM_TEST_INSIDE_NAMESPACES"
	if os.Getenv(inside) != "" {
		m.Run()
		return
	}
	unshare, err := exec.LookPath("unshare")
	if err == nil {
		args := []string{"unshare", "--mount", "--net", "--pid", "--mount-proc", "--kill-child", "sh", "-ec", `
			mkdir -p /run/netns; mount -t tmpfs tmpfs /run/netns; ip link set lo up
			ip link add pods type bridge; ip link set pods address 02:00:00:00:00:01 up
			ip addr add 10.213.0.254/24 dev pods; exec "$@"`, "sh"}
		err = syscall.Exec(unshare, append(args, os.Args...), append(os.Environ(), inside+"=1"))
	}
	fmt.Fprintln(os.Stderr, "these tests need root and unshare(1):", err)
	os.Exit(1)
}

// cluster runs the pods of a release in place of Kubernetes. A pod has its own network namespace,
// host name and read-only root directory, and a new IP address at each start. Files /etc/hosts
// replace the DNS records of the headless Service.
type cluster struct {
	release
	t       *testing.T
	dir     string
	domain  string                       // of the Kubernetes cluster
	secrets map[string]map[string][]byte // by name
	pods    map[int]*pod                 // by ordinal

	mu        sync.Mutex
	endpoints []string // addresses of the client Service
}

type pod struct {
	name, ip, root string
	spec           core.PodSpec
	mustRestart    bool // set by kubectl rollout restart
	env            []string
	cmd            *exec.Cmd
	exited         chan struct{}
}

// addresses counts the IP addresses of pods. The tests run one after the other.
var addresses int

func newCluster(t *testing.T, r release, domain string) *cluster {
	require.NotEmpty(t, os.Getenv("KONSUL_TEST_BINARY"),
		"KONSUL_TEST_BINARY does not name the program to test: run .ci/run helm")
	c := &cluster{
		release: r,
		t:       t,
		dir:     t.TempDir(),
		domain:  domain,
		secrets: map[string]map[string][]byte{},
		pods:    map[int]*pod{},
	}
	for _, s := range []*core.Secret{r.secret, r.https} {
		if s != nil {
			c.secrets[s.Name] = s.Data
		}
	}
	return c
}

// scale stops the surplus pods, and starts the missing ones together.
func (c *cluster) scale() {
	for i := range c.pods {
		if i >= int(*c.set.Spec.Replicas) {
			c.stop(i)
		}
	}
	for i := range int(*c.set.Spec.Replicas) {
		if c.pods[i] == nil {
			c.start(i)
		}
	}
}

// install scales, and waits until all pods are ready.
func (c *cluster) install() {
	c.scale()
	for i := range c.pods {
		c.awaitReady(i)
	}
}

// update replaces the outdated pods as the StatefulSet controller does: one at a time, the last one
// first.
func (c *cluster) update(r release) {
	c.release = r
	c.install()
	for i := len(c.pods) - 1; i >= 0; i-- {
		if !c.pods[i].mustRestart && reflect.DeepEqual(c.pods[i].spec, r.set.Spec.Template.Spec) {
			continue
		}
		c.stop(i)
		c.start(i)
		c.awaitReady(i)
		time.Sleep(time.Duration(c.set.Spec.MinReadySeconds) * time.Second)
	}
}

// start starts a pod of the StatefulSet.
func (c *cluster) start(i int) {
	c.startPod(i, fmt.Sprintf("%s-%d", c.set.Name, i), c.set.Spec.Template.Spec)
}

func (c *cluster) startPod(i int, name string, spec core.PodSpec) {
	t, container := c.t, spec.Containers[0]
	addresses++
	p := &pod{name: name, spec: spec, ip: fmt.Sprintf("10.213.0.%d", addresses), exited: make(chan struct{})}
	p.root = filepath.Join(c.dir, p.ip)
	link := fmt.Sprint("pod", addresses)
	const prepare = `ip netns add $1; ip link add $1 type veth peer name eth0 netns $1; ip link set $1 master pods up
		nsenter --net=/run/netns/$1 sh -ec "ip addr add $2/24 dev eth0; ip link set eth0 up; ip link set lo up"
		umask 022; mkdir -p "$3/etc" "$3/proc"; install -D "$KONSUL_TEST_BINARY" "$3/usr/local/bin/konsul"`
	run(t, "sh", "-ec", prepare, "sh", link, p.ip, p.root)

	script := "hostname " + p.name + "; mount --bind . .; cd \"$PWD\"; mount -t proc proc proc\n"
	for _, mount := range container.VolumeMounts {
		require.NoError(t, os.Mkdir(p.root+mount.MountPath, 0o755))
		script += fmt.Sprintf("mount --bind -o %s '%s' .%s\n",
			map[bool]string{true: "ro", false: "rw"}[mount.ReadOnly], c.volume(p, mount.Name), mount.MountPath)
	}
	script += `mount -o remount,bind,ro "$PWD"; exec "$@"`

	p.env = []string{"PATH=/usr/local/bin"}
	var references []string
	for _, v := range container.Env {
		value := strings.NewReplacer(references...).Replace(v.Value)
		if v.ValueFrom != nil {
			require.Equal(t, "metadata.name", v.ValueFrom.FieldRef.FieldPath)
			value = p.name
		}
		references = append(references, "$("+v.Name+")", value)
		p.env = append(p.env, v.Name+"="+value)
	}
	c.pods[i] = p
	c.publish()

	nsenter, err := exec.LookPath("nsenter")
	require.NoError(t, err)
	p.cmd = exec.Command("nsenter", slices.Concat([]string{
		"--net=/run/netns/" + link, "unshare", "--mount", "--uts", "sh", "-ec", script, "sh", "env", "-i",
	},
		p.env, []string{nsenter, "--root=.", "--wd=." + container.WorkingDir}, user(spec), []string{"konsul"},
		container.Args)...)
	log, err := os.Create(p.root + ".log")
	require.NoError(t, err)
	defer log.Close()
	p.cmd.Dir, p.cmd.Stdout, p.cmd.Stderr = p.root, log, log
	require.NoError(t, p.cmd.Start())
	go func() {
		_ = p.cmd.Wait() // stop checks the status
		close(p.exited)
	}()
	t.Cleanup(func() {
		_ = p.cmd.Process.Kill()
		<-p.exited
		if t.Failed() {
			text, _ := os.ReadFile(log.Name())
			t.Logf("log of %s at %s:\n%s", p.name, p.ip, text)
		}
	})
}

// user returns the options of nsenter for the user of a pod.
func user(spec core.PodSpec) []string {
	return []string{
		fmt.Sprint("--setuid=", *spec.SecurityContext.RunAsUser),
		fmt.Sprint("--setgid=", *spec.SecurityContext.RunAsGroup),
	}
}

// volume returns the directory of a volume, with the owners and modes that the kubelet gives it.
// Only the volume of the claim outlives its pod.
func (c *cluster) volume(p *pod, name string) string {
	spec := p.spec
	dir := filepath.Join(c.dir, name+"-"+p.ip)
	i := slices.IndexFunc(spec.Volumes, func(v core.Volume) bool { return v.Name == name })
	if i < 0 {
		require.Equal(c.t, c.set.Spec.VolumeClaimTemplates[0].Name, name)
		dir = filepath.Join(c.dir, name+"-"+p.name)
	} else if spec.Volumes[i].PersistentVolumeClaim != nil {
		dir = filepath.Join(c.dir, spec.Volumes[i].PersistentVolumeClaim.ClaimName)
	}
	own := func(path string, mode os.FileMode) {
		require.NoError(c.t, os.Chown(path, 0, int(*spec.SecurityContext.FSGroup)))
		require.NoError(c.t, os.Chmod(path, mode))
	}
	require.NoError(c.t, os.MkdirAll(dir, 0o700))
	own(dir, 0o775|os.ModeSetgid)
	if i >= 0 && spec.Volumes[i].Secret != nil {
		source := spec.Volumes[i].Secret
		require.Contains(c.t, c.secrets, source.SecretName)
		require.NoError(c.t, os.Mkdir(dir+"/..data", 0o700))
		own(dir+"/..data", 0o755)
		for key, value := range c.secrets[source.SecretName] {
			require.NoError(c.t, os.WriteFile(dir+"/..data/"+key, value, 0o600))
			own(dir+"/..data/"+key, os.FileMode(*source.DefaultMode))
			require.NoError(c.t, os.Symlink("..data/"+key, dir+"/"+key))
		}
	}
	return dir
}

// publish gives every pod the current records of the headless Service.
func (c *cluster) publish() {
	hosts := "127.0.0.1 localhost\n"
	for _, p := range c.pods {
		service := fmt.Sprintf("%s.%s.svc.%s", c.headless.Name, namespace, c.domain)
		hosts += fmt.Sprintf("%s %s.%s %[3]s\n", p.ip, p.name, service)
	}
	for _, p := range c.pods {
		require.NoError(c.t, os.WriteFile(p.root+"/etc/next", []byte(hosts), 0o600))
		require.NoError(c.t, os.Chmod(p.root+"/etc/next", 0o644))
		require.NoError(c.t, os.Rename(p.root+"/etc/next", p.root+"/etc/hosts"))
	}
}

func (c *cluster) probe(p *pod, probe *core.Probe) bool {
	get := probe.HTTPGet
	client := http.Client{Timeout: time.Duration(probe.TimeoutSeconds) * time.Second,
		// as the kubelet
		Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	response, err := client.Get(fmt.Sprintf("%s://%s:%d%s", get.Scheme, p.ip, c.port(c.t, get.Port.StrVal), get.Path))
	if err != nil {
		return false
	}
	response.Body.Close()
	return response.StatusCode == http.StatusOK
}

func (c *cluster) isReady(p *pod) bool { return c.probe(p, p.spec.Containers[0].ReadinessProbe) }

func (c *cluster) log(i int) string { return run(c.t, "cat", c.pods[i].root+".log") }

// await waits until a condition holds.
func (c *cluster) await(what string, holds func() bool) {
	c.t.Helper()
	deadline := time.Now().Add(waitTimeout)
	for !holds() {
		require.True(c.t, time.Now().Before(deadline), "timeout while waiting for %s", what)
		time.Sleep(100 * time.Millisecond)
	}
}

// awaitReady waits for the three probes of a pod, and adds the pod to the client Service.
func (c *cluster) awaitReady(i int) {
	p := c.pods[i]
	container := p.spec.Containers[0]
	deadline := time.After(waitTimeout)
	for _, probe := range []*core.Probe{container.StartupProbe, container.LivenessProbe, container.ReadinessProbe} {
		for !c.probe(p, probe) {
			select {
			case <-p.exited:
				c.t.Fatalf("%s ended with %v", p.name, p.cmd.ProcessState)
			case <-deadline:
				c.t.Fatalf("%s does not pass %s", p.name, probe.HTTPGet.Path)
			case <-time.After(100 * time.Millisecond):
			}
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.endpoints = append(slices.DeleteFunc(c.endpoints, func(ip string) bool { return ip == p.ip }), p.ip)
}

// stop deletes a pod. The node must end without an error within the grace period.
func (c *cluster) stop(i int) {
	p := c.pods[i]
	grace := time.After(time.Duration(*c.set.Spec.Template.Spec.TerminationGracePeriodSeconds) * time.Second)
	require.NoError(c.t, p.cmd.Process.Signal(syscall.SIGTERM))
	time.Sleep(endpointLag)
	c.mu.Lock()
	c.endpoints = slices.DeleteFunc(c.endpoints, func(ip string) bool { return ip == p.ip })
	c.mu.Unlock()
	select {
	case <-p.exited:
		require.True(c.t, p.cmd.ProcessState.Success(), "%s ended with %v", p.name, p.cmd.ProcessState)
	case <-grace:
		c.t.Fatalf("%s outlives its grace period", p.name)
	}
	c.kill(i)
}

// kill deletes a pod at once.
func (c *cluster) kill(i int) {
	p := c.pods[i]
	_ = p.cmd.Process.Kill() // it may have ended
	<-p.exited
	run(c.t, "ip", "link", "del", "pod"+strings.TrimPrefix(p.ip, "10.213.0."))
	delete(c.pods, i)
	c.publish()
}

// konsul runs the command line in a pod, as kubectl exec does.
func (c *cluster) konsul(i int, args ...string) string {
	c.t.Helper()
	p := c.pods[i]
	cmd := exec.Command("nsenter",
		slices.Concat([]string{"--target", strconv.Itoa(p.cmd.Process.Pid), "--net", "--uts", "--root", "--wd"},
			user(c.set.Spec.Template.Spec), []string{"konsul"}, args)...)
	cmd.Env = p.env
	out, err := output(cmd)
	require.NoError(c.t, err)
	return out
}
