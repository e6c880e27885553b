// Package helm tests the chart in deploy/helm/konsul without Kubernetes. docs/kubernetes.md
// says what these tests cover. They need root and helm on the PATH: `.ci/run helm`.
package helm

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	networking "k8s.io/api/networking/v1"
	policy "k8s.io/api/policy/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	strict "sigs.k8s.io/json"
	"sigs.k8s.io/yaml"
)

const (
	chart     = "../../../deploy/helm/konsul"
	namespace = "shop"
)

// release has the objects of one rendering. Those that the chart omits are nil.
type release struct {
	set              *apps.StatefulSet
	client, headless *core.Service
	secret, https    *core.Secret
	ca               *core.ConfigMap
	budget           *policy.PodDisruptionBudget
	policy           *networking.NetworkPolicy
	monitor          *serviceMonitor
}

// serviceMonitor has the fields of the Prometheus Operator's type that the chart uses.
type serviceMonitor struct {
	meta.TypeMeta   `json:",inline"`
	meta.ObjectMeta `json:"metadata"`
	Spec            struct {
		JobLabel  string             `json:"jobLabel"`
		Selector  meta.LabelSelector `json:"selector"`
		Endpoints []struct {
			Port      string `json:"port"`
			Scheme    string `json:"scheme"`
			TLSConfig struct {
				ServerName string `json:"serverName"`
				CA         struct {
					Secret core.SecretKeySelector `json:"secret"`
				} `json:"ca"`
			} `json:"tlsConfig"`
		} `json:"endpoints"`
	} `json:"spec"`
}

// output runs a command. Its error has the standard error of the command.
func output(cmd *exec.Cmd) (string, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", cmd, err, stderr.Bytes())
	}
	return string(out), err
}

func run(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := output(exec.Command(name, args...))
	require.NoError(t, err)
	return out
}

func template(name, values string, flags ...string) (string, error) {
	cmd := exec.Command("helm",
		append([]string{"template", name, chart, "--namespace", namespace, "--values", "-"}, flags...)...)
	cmd.Stdin = strings.NewReader(values)
	return output(cmd)
}

// decode refuses unknown and repeated fields, as the API server does.
func decode[T any](t *testing.T, document string) *T {
	t.Helper()
	text, err := yaml.YAMLToJSONStrict([]byte(document))
	require.NoError(t, err, document)
	object := new(T)
	faults, err := strict.UnmarshalStrict(text, object)
	require.NoError(t, err, document)
	require.Empty(t, faults, document)
	return object
}

// render renders the release "konsul" with values in YAML.
func render(t *testing.T, values string, flags ...string) (r release) {
	t.Helper()
	out, err := template("konsul", values, flags...)
	require.NoError(t, err)
	for document := range strings.SplitSeq(out, "\n---\n") {
		var head meta.PartialObjectMetadata
		require.NoError(t, yaml.Unmarshal([]byte(document), &head))
		require.Equal(t, namespace, head.Namespace, document)
		switch head.APIVersion + " " + head.Kind {
		case "apps/v1 StatefulSet":
			r.set = decode[apps.StatefulSet](t, document)
		case "v1 Service":
			if s := decode[core.Service](t, document); s.Spec.ClusterIP == core.ClusterIPNone {
				r.headless = s
			} else {
				r.client = s
			}
		case "v1 Secret":
			if s := decode[core.Secret](t, document); s.Type == core.SecretTypeTLS {
				r.https = s
			} else {
				r.secret = s
			}
		case "v1 ConfigMap":
			r.ca = decode[core.ConfigMap](t, document)
		case "policy/v1 PodDisruptionBudget":
			r.budget = decode[policy.PodDisruptionBudget](t, document)
		case "networking.k8s.io/v1 NetworkPolicy":
			r.policy = decode[networking.NetworkPolicy](t, document)
		case "monitoring.coreos.com/v1 ServiceMonitor":
			r.monitor = decode[serviceMonitor](t, document)
		default:
			t.Fatalf("unknown object:\n%s", document)
		}
	}
	return r
}

func (r release) container() core.Container { return r.set.Spec.Template.Spec.Containers[0] }

// port returns the number of the container's port with this name.
func (r release) port(t *testing.T, name string) int32 {
	t.Helper()
	ports := r.container().Ports
	i := slices.IndexFunc(ports, func(p core.ContainerPort) bool { return p.Name == name })
	require.NotEqual(t, -1, i, "the container has no port %q", name)
	return ports[i].ContainerPort
}

func selects(t *testing.T, selector *meta.LabelSelector, set map[string]string) bool {
	t.Helper()
	s, err := meta.LabelSelectorAsSelector(selector)
	require.NoError(t, err)
	return s.Matches(labels.Set(set))
}

// everything changes every value.
const everything = `
replicas: 5
image: {repository: registry.example/konsul, tag: "1.0", pullPolicy: Always}
imagePullSecrets: [{name: pull}]
nameOverride: store
fullnameOverride: shop-store
updateStrategy: {rollingUpdate: {partition: 2}}
service: {type: LoadBalancer, annotations: {internal: "true"}}
commonLabels: {team: shop, app.kubernetes.io/instance: ignored, app.kubernetes.io/component: store}
podLabels: {tier: data, app.kubernetes.io/name: ignored}
podAnnotations: {mesh: "false"}
priorityClassName: critical
podSecurityContext: {runAsUser: 4321, fsGroup: null}
securityContext: {readOnlyRootFilesystem: false}
affinity: {nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 7, preference: {}}]}}
topologySpreadConstraints: [{maxSkew: 1, topologyKey: rack, whenUnsatisfiable: DoNotSchedule}]
extraEnv: [{name: HTTPS_PROXY, valueFrom: {secretKeyRef: {name: proxy, key: url}}}]
extraVolumes: [{name: ca, configMap: {name: bucket-ca}}]
extraVolumeMounts: [{name: ca, mountPath: /ca}]
storage: {size: 1Ti, className: ssd}
resources: {limits: {memory: 2Gi}}
existingSecret: keys
encryption: true
httpsSecret: certificate
backup: {destination: "s3://backups/konsul", existingSecret: bucket}
dns: true
networkPolicy: {clients: [{namespaceSelector: {matchLabels: {team: shop}}}]}
serviceMonitor: {enabled: true, labels: {release: prometheus}}
antiAffinity: preferred
nodeSelector: {disk: ssd}
tolerations: [{key: storage, operator: Exists}]
serviceAccountName: backups
clusterDomain: k8s.example
allowedHosts: [konsul.example]
env: {KONSUL_DRAIN_DELAY: 9s, KONSUL_BACKUP_KEEP: "3"}
`

func TestTheChartPassesLint(t *testing.T) { run(t, "helm", "lint", "--strict", chart) }

func TestTheObjectsReferToEachOther(t *testing.T) {
	for _, values := range []string{"", everything} {
		r := render(t, values)
		pod := r.set.Spec.Template
		selectors := []*meta.LabelSelector{r.set.Spec.Selector, r.budget.Spec.Selector, &r.policy.Spec.PodSelector,
			r.policy.Spec.Ingress[0].From[0].PodSelector, {MatchLabels: r.client.Spec.Selector}, {
				MatchLabels: r.headless.Spec.Selector,
			}}
		for _, term := range pod.Spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution {
			selectors = append(selectors, term.LabelSelector)
		}
		for _, term := range pod.Spec.Affinity.PodAntiAffinity.PreferredDuringSchedulingIgnoredDuringExecution {
			selectors = append(selectors, term.PodAffinityTerm.LabelSelector)
		}
		other := maps.Clone(pod.Labels)
		other["app.kubernetes.io/instance"] = "other"
		for _, selector := range selectors {
			assert.True(t, selects(t, selector, pod.Labels), selector)
			assert.False(t, selects(t, selector, other), selector)
		}
		for _, p := range slices.Concat(r.client.Spec.Ports, r.headless.Spec.Ports) {
			assert.Equal(t, p.Port, r.port(t, p.TargetPort.StrVal))
		}
		assert.Equal(t, r.headless.Name, r.set.Spec.ServiceName)
	}
}

func TestTheDefaultsAreSafe(t *testing.T) {
	r := render(t, "")
	pod, c := r.set.Spec.Template.Spec, r.container()
	assert.Regexp(t, `^ghcr\.io/neogan74/konsul:\d+\.\d+\.\d+$`, c.Image)
	assert.True(t, *pod.SecurityContext.RunAsNonRoot)
	assert.Equal(t, core.SeccompProfileTypeRuntimeDefault, pod.SecurityContext.SeccompProfile.Type)
	assert.Equal(t, &core.SecurityContext{ReadOnlyRootFilesystem: new(true), AllowPrivilegeEscalation: new(false),
		Capabilities: &core.Capabilities{Drop: []core.Capability{"ALL"}}}, c.SecurityContext)
	assert.False(t, *pod.AutomountServiceAccountToken)
	assert.False(t, *pod.EnableServiceLinks)
	assert.Equal(t, "1Gi", c.Resources.Limits.Memory().String())
	assert.Len(t, pod.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution, 1)
	assert.Equal(t, 1, r.budget.Spec.MaxUnavailable.IntValue())
	assert.Equal(t, apps.ParallelPodManagement, r.set.Spec.PodManagementPolicy)
	assert.Equal(t, &apps.RollingUpdateStatefulSetStrategy{Partition: new(int32(0))},
		r.set.Spec.UpdateStrategy.RollingUpdate)
	assert.True(t, r.headless.Spec.PublishNotReadyAddresses)
	assert.False(t, r.client.Spec.PublishNotReadyAddresses)
	assert.Nil(t, r.monitor)
	assert.Contains(t, c.Env, core.EnvVar{Name: "KONSUL_TLS_CERT_FILE", Value: "/https/tls.crt"})
	assert.Equal(t, "https", render(t, "serviceMonitor: {enabled: true}").monitor.Spec.Endpoints[0].Scheme)
	// With --reuse-values, an earlier release has no such value.
	assert.Equal(t, r.set, render(t, "plainHTTP: null").set)

	audit := core.EnvVar{Name: "KONSUL_AUDIT_FILE", Value: "-"}
	assert.Contains(t, c.Env, audit)
	assert.NotContains(t, render(t, "audit: false").container().Env, audit)

	clients := r.policy.Spec.Ingress[1].Ports
	require.Len(t, clients, 1)
	assert.Equal(t, r.port(t, "api"), clients[0].Port.IntVal)
	assert.Len(t, render(t, "networkPolicy: {clients: []}").policy.Spec.Ingress, 1,
		"a rule without peers admits everyone")
}

func TestValuesReachTheObjects(t *testing.T) {
	r := render(t, everything)
	pod, c, claim := r.set.Spec.Template.Spec, r.container(), r.set.Spec.VolumeClaimTemplates[0].Spec
	assert.Equal(t, "registry.example/konsul:1.0", c.Image)
	assert.Equal(t, "pull", pod.ImagePullSecrets[0].Name)
	assert.Equal(t, "ssd", *claim.StorageClassName)
	assert.Equal(t, "1Ti", claim.Resources.Requests.Storage().String())
	assert.Equal(t, "2Gi", c.Resources.Limits.Memory().String())
	assert.Equal(t, "bucket", c.EnvFrom[0].SecretRef.Name)
	assert.Subset(t, c.Env, []core.EnvVar{{Name: "KONSUL_BACKUP_DESTINATION", Value: "s3://backups/konsul"},
		{Name: "KONSUL_DRAIN_DELAY", Value: "9s"}, {Name: "KONSUL_BACKUP_KEEP", Value: "3"}})
	assert.Empty(t, pod.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution)
	assert.Equal(t, "ssd", pod.NodeSelector["disk"])
	assert.Equal(t, "storage", pod.Tolerations[0].Key)
	assert.Equal(t, "backups", pod.ServiceAccountName)
	assert.Equal(t, "shop", r.policy.Spec.Ingress[1].From[0].NamespaceSelector.MatchLabels["team"])
	assert.Nil(t, render(t, "networkPolicy: {enabled: false}").policy)

	assert.Equal(t, "prometheus", r.monitor.Labels["release"])
	assert.True(t, selects(t, &r.monitor.Spec.Selector, r.headless.Labels))
	assert.False(t, selects(t, &r.monitor.Spec.Selector, r.client.Labels))
	assert.Equal(t, "konsul", r.headless.Labels[r.monitor.Spec.JobLabel])
}

func TestTheCustomaryValuesReachTheObjects(t *testing.T) {
	r := render(t, everything)
	pod, c := r.set.Spec.Template, r.container()
	assert.Equal(t, "shop-store", r.set.Name)
	assert.EqualValues(t, 2, *r.set.Spec.UpdateStrategy.RollingUpdate.Partition)
	assert.Equal(t, apps.StatefulSetUpdateStrategy{Type: "OnDelete"},
		render(t, "updateStrategy: {type: OnDelete}").set.Spec.UpdateStrategy)
	assert.Equal(t, core.ServiceTypeLoadBalancer, r.client.Spec.Type)
	assert.Equal(t, "true", r.client.Annotations["internal"])
	assert.Equal(t, "shop", r.budget.Labels["team"])
	assert.Subset(t, pod.Labels, map[string]string{"team": "shop", "tier": "data", "app.kubernetes.io/name": "store"})
	assert.Equal(t, "false", pod.Annotations["mesh"])
	assert.Equal(t, "critical", pod.Spec.PriorityClassName)
	assert.EqualValues(t, 4321, *pod.Spec.SecurityContext.RunAsUser)
	assert.Nil(t, pod.Spec.SecurityContext.FSGroup)
	assert.NotNil(t, pod.Spec.Affinity.NodeAffinity)
	assert.NotNil(t, pod.Spec.Affinity.PodAntiAffinity)
	assert.Equal(t, "rack", pod.Spec.TopologySpreadConstraints[0].TopologyKey)
	assert.Equal(t, "bucket-ca", pod.Spec.Volumes[len(pod.Spec.Volumes)-1].ConfigMap.Name)
	assert.Contains(t, c.VolumeMounts, core.VolumeMount{Name: "ca", MountPath: "/ca"})
	assert.Equal(t, "proxy", c.Env[len(c.Env)-1].ValueFrom.SecretKeyRef.Name)
	assert.Equal(t, core.PullAlways, c.ImagePullPolicy)
	assert.False(t, *c.SecurityContext.ReadOnlyRootFilesystem)
}

func TestNullMeansEmpty(t *testing.T) {
	r := render(t, "{podLabels: null, commonLabels: null, affinity: null, env: null, allowedHosts: null}")
	assert.Equal(t, render(t, "").set, r.set)
}

func TestTheChartWorksAsADependency(t *testing.T) {
	parent := t.TempDir()
	require.NoError(t, os.CopyFS(filepath.Join(parent, "charts/konsul"), os.DirFS(chart)))
	require.NoError(t, os.WriteFile(filepath.Join(parent, "Chart.yaml"), []byte(`
apiVersion: v2
name: shop
version: 1.0.0
dependencies:
  - {name: konsul, version: "*", condition: konsul.enabled}
  - {name: konsul, version: "*", alias: locks}
`), 0o600))
	both := run(t, "helm", "template", "shop", parent, "--set", "konsul.enabled=true,global.team=shop")
	assert.Contains(t, both, "serviceName: shop-konsul-nodes")
	assert.Contains(t, both, "serviceName: shop-locks-nodes")
	one := run(t, "helm", "template", "shop", parent, "--set", "konsul.enabled=false")
	assert.NotContains(t, one, "shop-konsul")
	assert.NotContains(t, one, "app.kubernetes.io/name: konsul", "the selectors of the two would overlap")
}

func TestGeneratedKeyFilesAreWholeLines(t *testing.T) {
	files := render(t, "").secret.Data
	assert.Regexp(t, `^\S+\n$`, string(files["cluster.key"]))
	assert.Regexp(t, `^\S+\n$`, string(files["encryption.key"]))
}

func TestBadValuesAreRefused(t *testing.T) {
	for values, want := range map[string]string{
		"replicas: 2":                                          "replicas",
		"{plainHTTP: true, httpsSecret: a}":                    "exclude each other",
		"updateStrategy: {rollingUpdate: {maxUnavailable: 2}}": "maxUnavailable",
		"replica: 3":                                           "replica",
		"storage: {class: ssd}":                                "class",
		"backup: {destination: /backups}":                      "destination",
		"env: {KONSUL_BACKUP_KEEP: 3}":                         "KONSUL_BACKUP_KEEP",
	} {
		_, err := template("konsul", values)
		assert.ErrorContains(t, err, want)
	}
	for _, name := range []string{"1st", "a.b", strings.Repeat("a", 46)} {
		_, err := template(name, "")
		assert.ErrorContains(t, err, "choose a release name")
	}
}

func TestRenderingWithAnExistingSecretIsRepeatable(t *testing.T) {
	r := render(t, everything)
	assert.Nil(t, r.secret)
	assert.Equal(t, r, render(t, everything))
	const plain = "{existingSecret: keys, plainHTTP: true}"
	assert.Equal(t, render(t, plain), render(t, plain))
}

func TestAnUpgradeKeepsTheGeneratedSecret(t *testing.T) {
	first := render(t, "").secret
	assert.True(t, *first.Immutable)
	assert.Equal(t, "keep", first.Annotations["helm.sh/resource-policy"])
	assert.NotEqual(t, first.Data["cluster.key"], first.Data["admin.token"])
	assert.NotEqual(t, first.Data, render(t, "").secret.Data)

	second := render(t, "", upgradeFlags(t, "v1.37.0", map[string]any{"secrets/konsul": first})...)
	assert.Equal(t, first.Data, second.secret.Data)
}

func TestAnUpgradeKeepsTheGeneratedCertificate(t *testing.T) {
	first := render(t, "")
	assert.True(t, *first.https.Immutable)
	assert.ElementsMatch(t, []string{"ca.crt", "tls.crt", "tls.key"}, slices.Collect(maps.Keys(first.https.Data)))
	assert.Equal(t, map[string]string{"ca.crt": string(first.https.Data["ca.crt"])}, first.ca.Data)
	assert.NotEqual(t, first.ca, render(t, "").ca)

	second := render(t, "", upgradeFlags(t, "v1.37.0", map[string]any{"secrets/konsul-https": first.https})...)
	assert.Equal(t, first.https, second.https)
	assert.Equal(t, first.ca, second.ca)
}

func TestAnUpgradeThatWouldStopTheMajorityIsRefused(t *testing.T) {
	const old, current = "v1.36.2-eks-1", "v1.37.0-gke.1"
	for _, c := range []struct {
		name, version string
		pods          string // a letter for each: ready, down, terminating or missing
		values, want  string
	}{
		{"all are ready", old, "rrr", "", ""},
		{"the first is down", old, "drr", "", "not ready: konsul-0;"},
		{"the second is missing", old, "rmr", "", "not ready: konsul-1;"},
		{"the first is terminating", old, "trr", "", "not ready: konsul-0;"},
		{"the repair of a failed upgrade", old, "rrd", "", ""},
		{"the repair of all", old, "ddd", "", ""},
		{"the operator replaces the pods", old, "drr", "updateStrategy: {type: OnDelete}", ""},
		{"Kubernetes waits by itself", current, "drr", "", ""},
		{"one of five is down", old, "drrrr", "replicas: 5", ""},
		{"two of five are down", old, "drdrr", "replicas: 5", "not ready: konsul-0, konsul-2;"},
		{"a single pod", old, "r", "replicas: 1", ""},
		{"more replicas", old, "rrr", "replicas: 7", ""},
		{"fewer replicas, and a member remains", current, "rrrdr", "", "cluster leave konsul-4"},
		{"fewer replicas, and the surplus pods are not ready", old, "rrrdd", "", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			objects := map[string]any{}
			for i, state := range c.pods {
				p := podObject(state != 'd')
				if state == 't' {
					p.DeletionTimestamp = new(meta.Now())
				}
				if state != 'm' {
					objects[fmt.Sprint("pods/konsul-", i)] = p
				}
			}
			_, err := template("konsul", c.values, upgradeFlags(t, c.version, objects)...)
			if c.want == "" {
				assert.NoError(t, err)
			} else {
				assert.ErrorContains(t, err, c.want)
			}
		})
	}
}

func podObject(ready bool) *core.Pod {
	status := core.ConditionFalse
	if ready {
		status = core.ConditionTrue
	}
	p := &core.Pod{TypeMeta: meta.TypeMeta{APIVersion: "v1", Kind: "Pod"}}
	p.Status.Conditions = []core.PodCondition{
		{Type: core.PodScheduled, Status: core.ConditionTrue},
		{Type: core.PodReady, Status: status},
	}
	return p
}

// upgradeFlags returns the flags with which Helm renders an upgrade. It starts an API server for
// them, which serves only discovery and the objects, under names such as "pods/konsul-0".
func upgradeFlags(t *testing.T, kubernetes string, objects map[string]any) []string {
	t.Helper()
	var groups meta.APIGroupList
	responses := map[string]any{
		"/version": map[string]string{"gitVersion": kubernetes},
		"/api":     meta.APIVersions{Versions: []string{"v1"}},
		"/apis":    &groups,
	}
	for name, object := range objects {
		responses["/api/v1/namespaces/"+namespace+"/"+name] = object
	}
	for version, kinds := range map[string][]string{
		"v1": {"ConfigMap", "Pod", "Secret", "Service"}, "apps/v1": {"StatefulSet"},
		"policy/v1": {"PodDisruptionBudget"}, "networking.k8s.io/v1": {"NetworkPolicy"},
	} {
		list := meta.APIResourceList{GroupVersion: version}
		for _, kind := range kinds {
			list.APIResources = append(list.APIResources, meta.APIResource{
				Name:       strings.ToLower(kind) + "s",
				Kind:       kind,
				Namespaced: true,
			})
		}
		path := "/api/v1"
		if group, _, ok := strings.Cut(version, "/"); ok {
			path = "/apis/" + version
			groups.Groups = append(groups.Groups, meta.APIGroup{
				Name:     group,
				Versions: []meta.GroupVersionForDiscovery{{GroupVersion: version, Version: "v1"}},
			})
		}
		responses[path] = list
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		response, ok := responses[r.URL.Path]
		if !ok {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		assert.NoError(t, json.NewEncoder(w).Encode(response))
	}))
	t.Cleanup(server.Close)
	home := t.TempDir()
	t.Setenv("KUBECACHEDIR", home)
	config := filepath.Join(home, "config")
	require.NoError(t, os.WriteFile(config, nil, 0o600))
	return []string{
		"--is-upgrade", "--dry-run=server", "--disable-openapi-validation", "--kubeconfig", config,
		"--kube-apiserver", server.URL,
	}
}
