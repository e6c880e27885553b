package client_test

import (
	"os"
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
		ACL Admin Backups Changes Cluster Addresses CloseIdleConnections WithToken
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

// go doc does not show the fields of an alias.
func TestTheCommentOfErrorListsItsFields(t *testing.T) {
	source, err := os.ReadFile("errors.go")
	require.NoError(t, err)
	for field := range reflect.TypeFor[client.Error]().Fields() {
		if field.IsExported() {
			assert.Regexp(t, "//\t"+field.Name+" +"+field.Type.String(), string(source))
		}
	}
}
