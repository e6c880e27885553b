package client_test

import (
	"io"
	"os/exec"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
)

func TestClientHasOnlyTheCallsOfApplications(t *testing.T) {
	allowed := strings.Fields(`
		ACL Admin Backups Cluster Addresses CloseIdleConnections WithToken
		Get Put Add Delete DeletePrefix DeleteAll History Keys List ListEntries ListKeys
		BatchGet BatchSet BatchDelete Txn CommitJSON Watch WatchKey WatchPrefix WatchService
		Lock Acquire Release PutAndRelease CreateSession RenewSession DestroySession Session Sessions
		KeepAlive Register Heartbeat Deregister Service Services Instances ServiceChecks UpdateCheck
		RegisterNodeCheck UpdateNodeCheck DeregisterNodeCheck NodeChecks`)
	for method := range reflect.TypeFor[*client.Client]().Methods() {
		assert.Contains(t, allowed, method.Name, `see "Where a call belongs" in DESIGN.md`)
	}
}

func TestClientDependsOnNoOtherModule(t *testing.T) {
	const foreign = "{{if and .Module (not .Module.Main)}}{{.ImportPath}}{{end}}"
	out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", "-f", foreign, ".").Output()
	require.NoError(t, err)
	assert.Empty(t, string(out))
}

func TestEveryKindOfCallReturnsThePublicError(t *testing.T) {
	var retried error
	d := newDouble(t, script(failure(503, "no_leader"), failure(403, "forbidden")))
	c := newClient(t, client.Config{Addresses: []string{d.URL}, OnRetry: func(err error) { retried = err }})
	_, call := c.Get(t.Context(), "k")
	_, text := c.Admin().Metrics(t.Context())
	_, download := c.Backups().Export(t.Context(), io.Discard, client.ExportOptions{})
	_, upload := c.Backups().Import(t.Context(), strings.NewReader("{}"), client.ImportOptions{})
	_, watch := collect(t.Context(), c, client.WatchOptions{}, 1)
	for i, err := range []error{retried, call, text, download, upload, watch} {
		assert.ErrorAs(t, err, new(*client.Error), "error %d", i)
	}
	assert.ErrorIs(t, &client.Error{Code: "no_leader"}, client.ErrNotApplied)
}
