package helm

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var shellBlock = regexp.MustCompile("(?s)```sh\n(.*?)```")

// blocks returns the blocks of commands below a heading of the guide.
func (o *operator) blocks(heading string) (blocks []string) {
	guide, err := os.ReadFile("../../../docs/kubernetes.md")
	require.NoError(o.t, err)
	_, section, _ := strings.Cut(string(guide), "## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n##")
	for _, match := range shellBlock.FindAllStringSubmatch(section, -1) {
		blocks = append(blocks, match[1])
	}
	require.NotEmpty(o.t, blocks, "the guide has no commands below %q", heading)
	return blocks
}

// follow runs the commands below these headings of the guide, and returns their output.
func (o *operator) follow(headings ...string) string {
	var script []string
	for _, heading := range headings {
		script = append(script, o.blocks(heading)...)
	}
	return o.shell(strings.Join(script, ""))
}

// requireOneCluster checks that there are n pods, which are all members and have the data.
func (o *operator) requireOneCluster(n int) {
	o.t.Helper()
	require.Len(o.t, o.pods, n)
	for i := range o.pods {
		require.Equal(o.t, "blue", o.konsul(i, "kv", "get", "color"))
		require.Equal(o.t, n, strings.Count(o.konsul(i, "cluster", "peers"), ":7000"))
	}
}

func (o *operator) awaitLog(i int, text string) {
	o.t.Helper()
	o.await(fmt.Sprintf("%q in the log of pod %d", text, i), func() bool { return strings.Contains(o.log(i), text) })
}

func TestTheGuideScalesDownAndUp(t *testing.T) {
	o := installed(t, "replicas: 5\nallowedHosts: [konsul.example]", "k8s.example")
	for _, host := range []string{"konsul", "konsul.shop.svc", "konsul.shop.svc.k8s.example", "konsul.example"} {
		require.NoError(t,
			request(o.service(), "GET", "https://"+host+":8500/kv/color", string(o.secret.Data["admin.token"])))
	}
	o.follow("Scale")
	o.requireOneCluster(3)

	o.upgrade("replicas=5")
	o.rollout("status")
	o.requireOneCluster(5)
}

func TestTheGuideSwitchesToHTTPS(t *testing.T) {
	o := installed(t, "plainHTTP: true", "cluster.local")
	token := string(o.secret.Data["admin.token"])
	client := o.service() // it gets the authority before the switch
	require.NoError(t, request(client, "GET", "http://konsul:8500/kv/color", token))
	o.follow("Plain HTTP")
	o.requireOneCluster(3)
	require.NoError(t, request(client, "GET", "https://konsul:8500/kv/color", token))
}

func TestACommandInAPodReachesAllMembersByOneName(t *testing.T) {
	o := installed(t, "", "cluster.local")
	levels := o.konsul(0, "cluster", "log-level", "--http-addr", "https://konsul-nodes.shop.svc.cluster.local:8500")
	require.Equal(t, "konsul-0: info\nkonsul-1: info\nkonsul-2: info\n", levels)
}

func TestTheGuideRecoversFromALostMajority(t *testing.T) {
	o := installed(t, "replicas: 5\nencryption: true\npodSecurityContext: {runAsUser: 4321}", "cluster.local")
	o.requireOneCluster(5)
	for i := range 5 {
		o.kill(i)
	}
	for i := range 3 {
		require.NoError(t, os.RemoveAll(filepath.Join(o.dir, fmt.Sprint("data-konsul-", i))))
		o.start(i)
	}

	// The empty pods form no cluster, neither before the survivors have an address nor afterwards.
	o.awaitLog(0, "waiting for 2 more node(s): seen konsul-0 (this node), konsul-1, konsul-2")
	require.Zero(t, o.readyPods())
	o.scale()
	o.awaitLog(0, "docs/repair.md#lost-majority")
	require.Zero(t, o.readyPods())

	out := o.follow("Run offline commands", "Recover from a lost majority")
	assert.Contains(t, out, "The log of node konsul-3")
	o.requireOneCluster(5)
}

func TestTheGuideResetsTheManagementToken(t *testing.T) {
	o := installed(t, "", "cluster.local")
	for i := range 3 {
		o.kill(i)
	}
	o.secrets["konsul"] = render(t, "").secret.Data
	o.install()
	o.awaitLog(0, "/secret/admin.token (acl.bootstrap_token_file) is not a token of this cluster")

	o.follow("Run offline commands", "Reset the management token")
	o.requireOneCluster(3)
}

func TestTheGuideReplacesTheClusterSecret(t *testing.T) {
	o := installed(t, "encryption: true", "cluster.local")
	old := strings.TrimSpace(string(o.secret.Data["cluster.key"]))
	o.follow("Replace the cluster secret")
	o.requireOneCluster(3)
	for _, p := range o.pods {
		assert.NotContains(t, run(t, "cat", filepath.Join(o.dir, "secret-"+p.ip, "cluster.key")), old)
	}
}

func TestTheGuideRotatesTheEncryptionKey(t *testing.T) {
	o := installed(t, "encryption: true", "cluster.local")
	old := strings.TrimSpace(string(o.secret.Data["encryption.key"]))
	copySecret := o.blocks("Replace the cluster secret")[0]
	o.shell(copySecret)
	o.follow("Rotate the encryption key")
	o.requireOneCluster(3)
	for _, p := range o.pods {
		assert.NotContains(t, run(t, "cat", filepath.Join(o.dir, "secret-"+p.ip, "encryption.key")), old)
	}
}

func TestTheGuideEnlargesTheVolumes(t *testing.T) {
	o := installed(t, "", "cluster.local")
	before := maps.Clone(o.pods)
	o.follow("Enlarge the volumes")
	size := o.set.Spec.VolumeClaimTemplates[0].Spec.Resources.Requests.Storage().String()
	for i, p := range o.pods {
		assert.Same(t, before[i], p, "the pod was restarted")
		assert.Equal(t, size, o.sizes["data-"+p.name])
	}
}
